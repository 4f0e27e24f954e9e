package lessor

import (
	"context"
	"sync"

	"kahuna/internal/cluster/partition/locktable"
	"kahuna/internal/op"
)

// workersMax is the number of queued jobs that run concurrently. Their operations share log entries.
const workersMax = 128

// jobs runs the tasks FinishLease and PruneLease, each at most once at a time per lease.
type jobs struct {
	s *Service

	mu      sync.Mutex
	byKey   map[jobKey]*job // the queued and the running jobs
	queue   []*job
	workers int
}

type jobKey struct {
	id   op.LeaseID
	task locktable.LeaseTask
}

type job struct {
	jobKey
	started  bool
	done     chan struct{} // closed when the following fields are set
	released int64
	err      error
}

// get returns the job for a key, and whether it is new. The caller holds j.mu.
func (j *jobs) get(key jobKey) (_ *job, created bool) {
	if e := j.byKey[key]; e != nil {
		return e, false
	}
	e := &job{jobKey: key, done: make(chan struct{})}
	j.byKey[key] = e
	return e, true
}

// enqueue schedules a job for which no client waits.
func (j *jobs) enqueue(key jobKey) {
	j.mu.Lock()
	defer j.mu.Unlock()
	e, created := j.get(key)
	if !created {
		return
	}
	j.queue = append(j.queue, e)
	if j.workers < workersMax {
		j.workers++
		j.s.running.Go(func() {
			for e := j.next(); e != nil; e = j.next() {
				j.run(e)
			}
		})
	}
}

// next starts the oldest queued job. If there is none, it ends the calling worker and returns nil.
func (j *jobs) next() *job {
	j.mu.Lock()
	defer j.mu.Unlock()
	for len(j.queue) > 0 {
		e := j.queue[0]
		j.queue[0] = nil
		j.queue = j.queue[1:]
		if !e.started {
			e.started = true
			return e
		}
	}
	j.queue = nil
	j.workers--
	return nil
}

// await starts a job at once, unless it is running, and returns its result. The job continues if ctx
// ends.
func (j *jobs) await(ctx context.Context, key jobKey) (released int64, err error) {
	j.mu.Lock()
	e, _ := j.get(key)
	if !e.started {
		e.started = true
		j.s.running.Go(func() { j.run(e) })
	}
	j.mu.Unlock()
	select {
	case <-e.done:
		return e.released, e.err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

func (j *jobs) run(e *job) {
	switch ctx := j.s.ctx; {
	case ctx.Err() != nil:
		e.err = ctx.Err()
	case e.task == locktable.FinishLease:
		e.released, e.err = j.s.finish(ctx, e.id)
	default:
		e.err = j.s.prune(ctx, e.id)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	delete(j.byKey, e.jobKey)
	close(e.done)
}
