package partition

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"kahuna/internal/base/async/workerpool"
	"kahuna/internal/base/round"
	"kahuna/internal/guard"
	"kahuna/internal/op"
)

const (
	// gatherYields is round.Config.Yields. It lowers the CPU cost per write, and costs nothing if no other goroutine is runnable.
	gatherYields = 4
	// requestsPerRoundTrip spaces the rounds if the oracle is distant. Closer ones would save little time and cost more CPU.
	requestsPerRoundTrip = 4
)

// Rounds drafts the log entries of the partitions that a node leads, as package round describes. Its replicas must have the
// same TimestampSource and Groups. The meta group has Rounds of its own, because the oracle writes to it while a round waits.
type Rounds struct {
	ctx       context.Context
	cancel    context.CancelFunc
	running   *workerpool.Pool[func()]
	scheduler *round.Scheduler[*proposer]
	// requestTook is the time.Duration of the last request to a distant oracle.
	requestTook atomic.Int64
}

// NewRounds returns Rounds without replicas.
func NewRounds() *Rounds {
	r := new(Rounds)
	r.ctx, r.cancel = context.WithCancel(context.Background())
	r.running = workerpool.NewFuncs(r.ctx)
	r.scheduler = round.New(round.Config[*proposer]{Go: r.running.Go, Start: r.start, Yields: gatherYields})
	return r
}

// Close ends the requests for timestamps and waits for all goroutines. The replicas must be closed.
func (r *Rounds) Close() {
	r.cancel()
	r.running.Wait()
}

// timestampRequest is the request of one round.
type timestampRequest struct {
	count  int
	notice guard.Notice
	// distant is set if the request takes a slow link. The next rounds then do not wait for it.
	distant bool
	// entries are the partitions with a draft that waits for done.
	entries []roundEntry

	// done is closed when the drafts may be proposed. The other fields are then set.
	done chan struct{}
	allocation
}

type roundEntry struct {
	*proposer
	// overlaps is set if the partition builds its next entry while this one is replicated, and so takes no turn.
	overlaps bool
}

// allocation is the outcome of a request for timestamps.
type allocation struct {
	// first is the first timestamp, which was allocated before received, or 0.
	first    op.Timestamp
	received time.Time
	answers  guard.Answers // that came with these timestamps
	err      error
}

func allocate(ctx context.Context, source TimestampSource, count int, notice *guard.Notice) allocation {
	first, answers, err := source.NextForEntry(ctx, count, notice)
	if err != nil {
		err = errors.Join(ErrNoTimestamp, err)
	}
	return allocation{first: first, received: time.Now(), answers: answers, err: err}
}

// start makes a draft for each partition, and lets their proposers continue when all have their timestamps.
func (r *Rounds) start(members []*proposer) (requests int) {
	req := &timestampRequest{entries: make([]roundEntry, 0, len(members)), done: make(chan struct{})}
	for _, pr := range members {
		requests += pr.draft(req)
	}
	cfg := &members[0].cfg
	if !req.distant {
		r.request(cfg, req)
		r.release(cfg, req, r.beginTurns(req))
		return requests
	}
	spacing := time.Duration(r.requestTook.Load()) / requestsPerRoundTrip
	r.running.Go(func() {
		began := time.Now()
		r.request(cfg, req)
		r.requestTook.Store(int64(time.Since(began)))
		r.release(cfg, req, nil)
	})
	select {
	case <-req.done:
	case <-time.After(spacing):
	}
	return requests
}

func (r *Rounds) request(cfg *Config, req *timestampRequest) {
	if req.count > 0 {
		req.allocation = allocate(r.ctx, cfg.Timestamps, req.count, &req.notice)
	}
}

// beginTurns returns the partitions that the round waits for.
func (r *Rounds) beginTurns(req *timestampRequest) (awaited []uint32) {
	for _, e := range req.entries {
		if e.overlaps || req.err != nil {
			continue
		}
		turn := r.scheduler.Begin(e.cfg.ID)
		e.turn.Swap(turn).End()
		if !turn.Straggling {
			awaited = append(awaited, e.cfg.ID)
		}
	}
	return awaited
}

func (r *Rounds) release(cfg *Config, req *timestampRequest, expected []uint32) {
	if len(expected) > 1 {
		cfg.Groups.Expect(expected)
	}
	close(req.done)
}
