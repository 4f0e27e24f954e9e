package wait

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/cluster/partition/locktable"
	"kahuna/internal/cluster/router"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// writeOnce makes the node busy, so that a wait can begin with a write.
func (l *scriptedLeader) writeOnce(t *testing.T, delay time.Duration) {
	script := l.acquire
	defer func() { l.acquire = script }()
	l.acquire = after(delay, op.Result{})
	if out := l.s.router.Do(t.Context(), []op.Op{wanted})[0]; out.Err != nil {
		t.Fatal(out.Err)
	}
	synctest.Wait() // A slow write starts the leader monitor, which knows no leader until its first probe returns.
}

// withFirstWrite runs a test in which the leader responds to a write with res after a delay, and grants every call.
func withFirstWrite(t *testing.T, delay time.Duration, res op.Result, test func(t *testing.T, l *scriptedLeader, writes *atomic.Int32)) {
	withScriptedLeader(t, func(t *testing.T, l *scriptedLeader) {
		var writes atomic.Int32
		l.attempt = func(context.Context, int) (rpc.Raw, error) { return respond(grant) }
		l.acquire = func() (rpc.Raw, error) {
			writes.Add(1)
			return after(delay, res)()
		}
		l.writeOnce(t, 0)
		test(t, l, &writes)
	})
}

func TestFirstAttempt(t *testing.T) {
	for name, test := range map[string]struct {
		options Lock
		// The last other write has taken so long, and has ended so long ago.
		took, idle    time.Duration
		writes, calls int32
	}{
		"a new wait":                  {took: recentWrite / 2, idle: recentWrite/2 - 1, writes: 1},
		"a later slice":               {options: Lock{Waited: time.Millisecond}, calls: 1},
		"a slow leader":               {took: recentWrite, calls: 1},
		"a leader that may have gone": {idle: recentWrite, calls: 1},
	} {
		withFirstWrite(t, 0, grant, func(t *testing.T, l *scriptedLeader, writes *atomic.Int32) {
			l.writeOnce(t, test.took)
			time.Sleep(test.idle)
			out := l.await(t.Context(), time.Minute, test.options)
			if !out.Done || writes.Load() != test.writes || l.attempts.Load() != test.calls {
				t.Errorf("%s: %d writes and %d calls ended with %+v", name, writes.Load(), l.attempts.Load(), out)
			}
		})
	}
}

func TestRefusedFirstWriteCountsForThePosition(t *testing.T) {
	const delay = 40 * time.Millisecond
	withFirstWrite(t, delay, op.Result{}, func(t *testing.T, l *scriptedLeader, _ *atomic.Int32) {
		if out := l.await(t.Context(), time.Minute, Lock{}); !out.Done || l.call.Load() == nil || l.call.Load().waited < delay {
			t.Errorf("the call %+v ended with %+v", l.call.Load(), out)
		}
	})
}

func TestContendedLockBeginsWithACall(t *testing.T) {
	withFirstWrite(t, 0, op.Result{}, func(t *testing.T, l *scriptedLeader, writes *atomic.Int32) {
		for i, want := range []int32{1, 1, 2} {
			if out := l.await(t.Context(), time.Minute, Lock{}); !out.Done || writes.Load() != want {
				t.Errorf("wait %d ended with %+v after %d writes in all, want %d", i, out, writes.Load(), want)
			}
			time.Sleep(contendedTime * 2 / 3)
			l.writeOnce(t, 0)
		}
	})
}

func TestFirstWriteOfACancelledWait(t *testing.T) {
	for name, test := range map[string]struct {
		res      op.Result
		releases int32
		err      error
	}{
		"no grant":                  {err: router.ErrTryAgain},
		"an error status":           {res: op.Result{Status: op.WrongType}, err: router.ErrTryAgain},
		"a grant":                   {res: grant, releases: 1, err: router.ErrUncertain},
		"a hold that the owner had": {res: op.Result{Done: true, Found: true, Int: grant.Int}, err: router.ErrUncertain},
	} {
		withFirstWrite(t, time.Second, test.res, func(t *testing.T, l *scriptedLeader, _ *atomic.Int32) {
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(time.Millisecond, cancel)
			out := l.await(ctx, time.Hour, Lock{})
			time.Sleep(time.Second)
			if !errors.Is(out.Err, test.err) || l.releases.Load() != test.releases || l.attempts.Load() > 0 {
				t.Errorf("%s: the wait ended with %v, %d releases and %d calls", name, out.Err, l.releases.Load(), l.attempts.Load())
			}
		})
	}
}

// The write of a short wait outlasts an outage of less than the request timeout, so that its grant can be released.
func TestFirstWriteOfAGoneClientOutlastsAShortOutage(t *testing.T) {
	withFirstWrite(t, router.DefaultTimeout-time.Second/10, grant, func(t *testing.T, l *scriptedLeader, _ *atomic.Int32) {
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Millisecond, cancel)
		l.await(ctx, time.Second/10, Lock{})
		if time.Sleep(time.Second); l.releases.Load() != 1 {
			t.Errorf("the grant was released %d times", l.releases.Load())
		}
	})
}

// CLIENT UNBLOCK ends a wait like its deadline.
func TestFirstWriteInFlightAtTheDeadline(t *testing.T) {
	for name, test := range map[string]struct {
		res   op.Result
		keep  bool
		calls int32
	}{
		"a grant":             {res: grant},
		"a refusal":           {},
		"a refusal with KEEP": {keep: true, calls: 1},
	} {
		withFirstWrite(t, time.Second, test.res, func(t *testing.T, l *scriptedLeader, _ *atomic.Int32) {
			l.attempt = func(context.Context, int) (rpc.Raw, error) { return respond(locktable.TimedOut.Result()) }
			out := l.await(t.Context(), time.Millisecond, Lock{Keep: test.keep})
			if out.Err != nil || out.Int != test.res.Int || l.attempts.Load() != test.calls {
				t.Errorf("%s: the wait ended with %+v after %d calls", name, out, l.attempts.Load())
			}
		})
	}
}

// Such a write may still take effect, so no other attempt may follow.
func TestUnansweredFirstWriteIsUncertain(t *testing.T) {
	withFirstWrite(t, 0, grant, func(t *testing.T, l *scriptedLeader, _ *atomic.Int32) {
		l.acquire = func() (rpc.Raw, error) { return nil, errResponseLost }
		if out := l.await(t.Context(), time.Minute, Lock{}); out.Err != errMayHold || l.attempts.Load() > 0 {
			t.Errorf("the wait ended with %v after %d calls", out.Err, l.attempts.Load())
		}
	})
}

func TestFirstWriteWithoutALeaderTakesOneTimeout(t *testing.T) {
	withFirstWrite(t, 0, grant, func(t *testing.T, l *scriptedLeader, _ *atomic.Int32) {
		l.unreachable.Store(true)
		began := time.Now()
		out := l.await(t.Context(), time.Minute, Lock{})
		if took := time.Since(began); !errors.Is(out.Err, router.ErrClusterDown) || took > router.DefaultTimeout+time.Second {
			t.Errorf("the wait ended with %v after %v", out.Err, took)
		}
	})
}

// A write without the lease's preconditions would grant a hold that nothing ends.
func TestWaitOnALeaseMakesNoFirstWrite(t *testing.T) {
	withFirstWrite(t, 0, grant, func(t *testing.T, l *scriptedLeader, _ *atomic.Int32) {
		leased := &op.LockAcquire{Name: wanted.Name, Owner: wanted.Owner, Lease: 1}
		if w := (&lockWait{Acquire: leased, s: l.s}); w.beginsWithWrite() {
			t.Error("a wait on a lease begins with a write")
		}
	})
}
