package router

import (
	"context"
	"errors"
	"time"

	"kahuna/internal/cluster/pace"
)

// The request timeout detects an unavailable partition, and a busy one is available. The context of a pass is therefore
// a pace.Context. Its deadline moves for the time that a leader spends on a long read or at the CPU gate, and for the
// commits of others on a slow cluster.

// timeLeft is the time that a pass had left at some moment.
type timeLeft struct {
	pass *pace.Context // nil if the context belongs to no pass
	left time.Duration
}

// noteTimeLeft returns the time that the context's pass has left now.
func noteTimeLeft(ctx context.Context) timeLeft {
	if pass := pace.ContextOf(ctx); pass != nil {
		return timeLeft{pass, pass.Left()}
	}
	return timeLeft{}
}

// restore gives the pass as much time as it had left then, unless it has ended.
func (t timeLeft) restore() {
	if t.pass != nil {
		t.pass.Extend(t.left)
	}
}

// allowRetry extends the pass after a rejection, so that there is time to resolve an intent or to write again. The
// request timeout covers only one write of a slow cluster.
func (t *task) allowRetry() {
	if t.rejected.IsZero() {
		t.rejected = time.Now()
	}
	if pass := pace.ContextOf(t.ctx); pass != nil && time.Since(t.rejected) < t.r.pace.Contention() {
		pass.Allow(t.r.pace.Commit)
	}
}

// metOutage reports whether the pass runs only by allowRetry, and an intent depends on a partition that is unavailable.
func (t *task) metOutage() bool {
	return errors.Is(t.cause, ErrClusterDown) && !t.rejected.IsZero() && time.Since(t.rejected) >= t.r.timeout
}

// GateWait returns how long a leader lets a read wait at the CPU gate before it responds with op.Again.
// The response must arrive well within the time limit of the call.
func (r *Router) GateWait() time.Duration { return r.timeout / 8 }

// Waited returns the time since began, rounded for an error. It can differ from the request timeout in both directions,
// because deadlines move and callers have their own.
func Waited(began time.Time) time.Duration {
	waited := time.Since(began)
	if waited < time.Second {
		return waited.Round(time.Millisecond)
	}
	return waited.Round(100 * time.Millisecond)
}
