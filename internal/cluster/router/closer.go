package router

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
)

const (
	// catchUpMax is how long a local replica may take to apply what its leader has committed.
	catchUpMax = 20 * time.Millisecond
	// closeRetry is how long scans go to the leaders after a round has failed.
	closeRetry = time.Second
)

// closer closes the timestamps of scans in all local replicas, so that this node can serve a scan of several partitions in
// one pass. A round sends one request to each leader. It serves all scans that have arrived during the round before it.
//
// A round fails if a replica lags or a leader changes. The leaders then serve the scans, which is always correct.
type closer struct {
	r *Router

	mu       sync.Mutex
	next     *closeRound // nil if no scan waits for a round that has not begun
	running  bool
	failedAt time.Time
}

// closeRound is one round of a closer.
type closeRound struct {
	at   op.Timestamp // the highest timestamp of its scans
	done chan struct{}
}

// close tries to close a timestamp that the oracle has allocated. The replicas tell whether it has succeeded.
func (c *closer) close(ctx context.Context, at op.Timestamp) {
	round := c.join(at)
	if round == nil {
		return
	}
	select {
	case <-round.done:
	case <-ctx.Done():
	}
}

// join adds a timestamp to the next round and returns that. It returns nil soon after a failure.
func (c *closer) join(at op.Timestamp) *closeRound {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.failedAt) < closeRetry || c.r.ctx.Err() != nil {
		return nil
	}
	if c.next == nil {
		c.next = &closeRound{done: make(chan struct{})}
	}
	c.next.at = max(c.next.at, at)
	if !c.running {
		c.running = true
		c.r.running.Go(c.run)
	}
	return c.next
}

// run runs rounds until no scan waits. After a failure, it ends the next round without an attempt.
func (c *closer) run() {
	ok := true
	for round := c.take(); round != nil; round = c.take() {
		if ok && !c.closeAll(round.at) {
			ok = false
			c.mu.Lock()
			c.failedAt = time.Now()
			c.mu.Unlock()
		}
		close(round.done)
	}
}

func (c *closer) take() (round *closeRound) {
	c.mu.Lock()
	defer c.mu.Unlock()
	round, c.next = c.next, nil
	c.running = round != nil
	return round
}

// closeAll reports whether it has closed a timestamp in the local replicas of all partitions.
func (c *closer) closeAll(at op.Timestamp) bool {
	byLeader := map[string][]*partition.Replica{}
	for id := range c.r.Routes().ByID {
		replica, leader := c.r.replica(id), c.r.KnownLeader(id)
		if replica == nil || leader == "" {
			return false
		}
		if !replica.HasClosed(at) {
			byLeader[leader] = append(byLeader[leader], replica)
		}
	}
	ctx, cancel := context.WithTimeout(c.r.ctx, c.r.AttemptTimeout())
	defer cancel()
	var failed atomic.Bool
	var asking sync.WaitGroup
	for leader, replicas := range byLeader {
		asking.Go(func() {
			if c.closeAtLeader(ctx, leader, replicas, at) != nil {
				failed.Store(true)
				cancel()
			}
		})
	}
	asking.Wait()
	return !failed.Load()
}

var errNotClosed = errors.New("the leader has not closed the timestamp")

// closeAtLeader closes a timestamp in replicas that have the same leader, which may be this node.
func (c *closer) closeAtLeader(ctx context.Context, leader string, replicas []*partition.Replica, at op.Timestamp) (err error) {
	req := closeAtRequest{at: at, follower: c.r.self}
	for _, replica := range replicas {
		req.partitions = append(req.partitions, replica.ID())
	}
	var resp closeAtResponse
	if leader == c.r.self {
		resp, err = server{c.r}.closeAt(ctx, req)
	} else {
		resp, err = c.request(ctx, leader, req)
	}
	if err != nil {
		return err
	}
	if len(resp.Items) != len(replicas) || slices.Contains(resp.Items, closedIndex{}) {
		return errNotClosed
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpMax)
	defer cancel()
	for i, replica := range replicas {
		if replica.Machine().Applied() < resp.Items[i].Applied {
			err = errors.Join(err, replica.Group().LearnCommit(ctx, leader, resp.Items[i].Commit))
		}
	}
	for i, replica := range replicas {
		err = errors.Join(err, replica.AdvanceClosed(ctx, at, resp.Items[i].Applied, partition.UnknownTime))
	}
	return err
}

// request sends a request to another node, until that no longer leads the first of the partitions.
func (c *closer) request(ctx context.Context, leader string, req closeAtRequest) (closeAtResponse, error) {
	req.confirmer = c.r.Confirmer(req.partitions...) // The timestamp was allocated before this, so no later check is needed.
	ctx, stop := c.r.leaders.whileLeader(ctx, req.partitions[0], leader)
	defer stop()
	return closeAtMethod.Call(ctx, c.r.endpoint, leader, req)
}
