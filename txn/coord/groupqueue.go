package coord

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// groupQueue lets the small write groups of this node's connections share a commit. Their commands
// are concurrent, so they may form one pipeline. The groups then cannot conflict with each other,
// and they share the prepares, the record and the resolution.
//
// One shared commit runs at a time. It has many keys, so it is more likely than its groups to
// conflict with other nodes or to need an unavailable partition. After a failure the groups
// therefore commit separately for a while.
type groupQueue struct {
	c *Coordinator

	mu          sync.Mutex
	waiting     []*queuedGroup
	running     bool
	pausedUntil time.Time
}

type queuedGroup struct {
	ops     []op.Op
	results []op.Result
	err     error
	done    chan struct{}
}

const (
	// sharedOpsMax is the largest group that shares a commit. A larger one gains little.
	sharedOpsMax = op.PipelineOpsMax / 4
	// sharedPause is the pause after a failure, in multiples of the time that the failure took.
	sharedPause = 10
)

// errNotShared means that a group has changed nothing and must commit by itself.
var errNotShared = errors.New("coord: the group did not share a commit")

// commit commits a group together with those that wait at the same time.
func (q *groupQueue) commit(ops []op.Op) ([]op.Result, error) {
	g := &queuedGroup{ops: ops, done: make(chan struct{})}
	q.mu.Lock()
	queued := len(ops) <= sharedOpsMax && !time.Now().Before(q.pausedUntil) && (q.running || q.c.start(q.run))
	if queued {
		q.running = true
		q.waiting = append(q.waiting, g)
	}
	q.mu.Unlock()
	if !queued {
		return nil, errNotShared
	}
	timer := time.NewTimer(groupTimeout)
	defer timer.Stop()
	select {
	case <-g.done:
	case <-timer.C:
		q.withdraw(g)
		<-g.done
	}
	return g.results, g.err
}

// withdraw ends a group with errNotShared, unless its commit has begun.
func (q *groupQueue) withdraw(g *queuedGroup) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if i := slices.Index(q.waiting, g); i >= 0 {
		q.waiting = slices.Delete(q.waiting, i, i+1)
		g.finish(nil, errNotShared)
	}
}

func (g *queuedGroup) finish(results []op.Result, err error) {
	g.results, g.err = results, err
	close(g.done)
}

// run commits the waiting groups until there are none. Each step has its own timeout.
func (q *groupQueue) run(context.Context) {
	for groups, ops := q.take(); len(groups) > 0; groups, ops = q.take() {
		began := time.Now()
		results, err := q.c.commitPipelined(q.c.ctx, ops)
		if err != nil && len(groups) > 1 {
			q.pause(sharedPause * time.Since(began))
			if !errors.Is(err, router.ErrUncertain) {
				err = errNotShared
			}
		}
		for _, g := range groups {
			if err != nil {
				g.finish(nil, err)
				continue
			}
			g.finish(results[:len(g.ops)], nil)
			results = results[len(g.ops):]
		}
	}
}

// take removes the groups of the next commit from the queue, and returns them and their operations.
func (q *groupQueue) take() (groups []*queuedGroup, ops []op.Op) {
	q.mu.Lock()
	defer q.mu.Unlock()
	bytes := 0
	for _, g := range q.waiting {
		bytes += totalWeight(g.ops, op.Size)
		if len(groups) > 0 && (len(ops)+len(g.ops) > op.PipelineOpsMax || bytes > router.BatchBytesMax) {
			break
		}
		groups, ops = append(groups, g), append(ops, g.ops...)
	}
	q.waiting = slices.Delete(q.waiting, 0, len(groups))
	q.running = len(groups) > 0
	return groups, ops
}

// pause ends the waiting groups with errNotShared, and admits none for a while.
func (q *groupQueue) pause(d time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.pausedUntil = time.Now().Add(d)
	for _, g := range q.waiting {
		g.finish(nil, errNotShared)
	}
	q.waiting = nil
}
