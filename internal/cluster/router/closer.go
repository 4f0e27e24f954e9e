package router

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
)

const (
	// catchUpMax is how long a scan waits for a local replica to apply what its leader has committed.
	catchUpMax = 20 * time.Millisecond
	// closeRetry is how long scans go to the leaders after one of their rounds has failed.
	closeRetry = time.Second
	// closeMax limits the partitions in one request.
	closeMax = 1024
)

// closer closes timestamps in local replicas, so that this node can serve reads from them. It works in rounds. A round
// sends one request to each leader, and serves all callers that have arrived during the round before it.
//
// A scan needs its own timestamp in all partitions, and waits for its round. That round fails if a replica lags or a leader
// changes. The leaders then serve the scans, which is always correct.
//
// Replica reads need any fresh timestamp in the partitions that they use, and do not wait. They have rounds of their own,
// in which a replica that lags delays no scan.
type closer struct {
	r            *Router
	scans, reads roundQueue
	failedAt     atomic.Pointer[time.Time] // when a round of scans last failed, or nil
}

// roundQueue runs one round at a time.
type roundQueue struct {
	r       *Router
	attempt func(*closeRound)

	mu      sync.Mutex
	next    *closeRound // nil if no caller has joined a round that has not begun
	running bool
}

// closeRound is one round of a closer.
type closeRound struct {
	at         op.Timestamp    // the timestamp to close; for scans, the highest of theirs
	asOf       time.Duration   // as in partition.Replica.AdvanceClosed
	catchUp    time.Duration   // how long a replica may take to apply what its leader has committed
	partitions map[uint32]bool // those that replica reads use
	done       chan struct{}
}

func newCloser(r *Router) *closer {
	c := &closer{r: r}
	c.scans = roundQueue{r: r, attempt: c.closeForScans}
	c.reads = roundQueue{r: r, attempt: c.closeForReads}
	return c
}

// close tries to close a timestamp that the oracle has allocated. The replicas tell whether it has succeeded.
func (c *closer) close(ctx context.Context, at op.Timestamp) {
	if c.failedRecently() {
		return
	}
	round := c.scans.join(func(round *closeRound) { round.at = max(round.at, at) })
	if round == nil {
		return
	}
	select {
	case <-round.done:
	case <-ctx.Done():
	}
}

// refresh closes a fresh timestamp in the local replica of a partition, in the background.
func (c *closer) refresh(id uint32) {
	c.reads.join(func(round *closeRound) { round.partitions[id] = true })
}

func (c *closer) failedRecently() bool {
	at := c.failedAt.Load()
	return at != nil && time.Since(*at) < closeRetry
}

// join calls add with the next round and returns that round. It returns nil if the node is stopping.
func (q *roundQueue) join(add func(*closeRound)) *closeRound {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.r.ctx.Err() != nil {
		return nil
	}
	if q.next == nil {
		q.next = &closeRound{partitions: map[uint32]bool{}, done: make(chan struct{})}
	}
	add(q.next)
	if !q.running {
		q.running = true
		q.r.running.Go(q.run)
	}
	return q.next
}

// run runs rounds until no caller has joined the next one.
func (q *roundQueue) run() {
	for round := q.take(); round != nil; round = q.take() {
		q.attempt(round)
		close(round.done)
	}
}

func (q *roundQueue) take() (round *closeRound) {
	q.mu.Lock()
	defer q.mu.Unlock()
	round, q.next = q.next, nil
	q.running = round != nil
	return round
}

// closeForScans runs a round of scans, unless an earlier one has just failed.
func (c *closer) closeForScans(round *closeRound) {
	round.asOf, round.catchUp = partition.UnknownTime, catchUpMax
	if !c.failedRecently() && !c.closeAll(round) {
		c.failedAt.Store(new(time.Now()))
	}
}

// closeAll reports whether it has closed the timestamp of a round in the local replicas of all partitions.
func (c *closer) closeAll(round *closeRound) bool {
	byLeader := map[string][]*partition.Replica{}
	for id := range c.r.Routes().ByID {
		replica, leader := c.r.replica(id), c.r.KnownLeader(id)
		if replica == nil || leader == "" {
			return false
		}
		if !replica.HasClosed(round.at) {
			byLeader[leader] = append(byLeader[leader], replica)
		}
	}
	ctx, cancel := context.WithTimeout(c.r.ctx, c.r.AttemptTimeout())
	defer cancel()
	var failed atomic.Bool
	var asking sync.WaitGroup
	for leader, replicas := range byLeader {
		asking.Go(func() {
			if c.closeAtLeader(ctx, leader, replicas, round) != nil {
				failed.Store(true)
				cancel()
			}
		})
	}
	asking.Wait()
	return !failed.Load()
}

// closeForReads runs a round of replica reads. The reads of a replica in which it fails go to the leader.
func (c *closer) closeForReads(round *closeRound) {
	ctx, cancel := context.WithTimeout(c.r.ctx, c.r.AttemptTimeout())
	defer cancel()
	asOf := c.r.mono()
	at, err := c.r.Now(ctx, 1)
	if err != nil {
		return
	}
	round.at, round.asOf, round.catchUp = at, asOf, c.r.AttemptTimeout()
	byLeader := map[string][]*partition.Replica{}
	for id := range round.partitions {
		replica, leader := c.r.replica(id), c.r.RemoteLeader(id)
		if replica != nil && leader != "" && len(byLeader[leader]) < closeMax {
			byLeader[leader] = append(byLeader[leader], replica)
		}
	}
	var asking sync.WaitGroup
	for leader, replicas := range byLeader {
		asking.Go(func() { _ = c.closeAtLeader(ctx, leader, replicas, round) })
	}
	asking.Wait()
}

var errNotClosed = errors.New("the leader has not closed the timestamp")

// closeAtLeader closes the timestamp of a round in replicas that have the same leader, which may be this node. A replica
// that fails or lags does not affect the others.
func (c *closer) closeAtLeader(ctx context.Context, leader string, replicas []*partition.Replica, round *closeRound) (err error) {
	req := closeAtRequest{at: round.at, follower: c.r.self}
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
	if len(resp.Items) != len(replicas) {
		return errNotClosed
	}
	ctx, cancel := context.WithTimeout(ctx, round.catchUp)
	defer cancel()
	errs := make([]error, len(replicas))
	var waiting sync.WaitGroup
	for i, replica := range replicas {
		waiting.Go(func() { errs[i] = round.advance(ctx, replica, leader, resp.Items[i]) })
	}
	waiting.Wait()
	return errors.Join(errs...)
}

// advance waits until a replica has applied the log up to an index, and records the closed timestamp in it.
func (round *closeRound) advance(ctx context.Context, replica *partition.Replica, leader string, index closedIndex) (err error) {
	if index == (closedIndex{}) {
		return errNotClosed
	}
	if replica.Machine().Applied() < index.Applied {
		err = replica.Group().LearnCommit(ctx, leader, index.Commit)
	}
	return errors.Join(err, replica.AdvanceClosed(ctx, round.at, index.Applied, round.asOf))
}

// request sends a request to another node, until that no longer leads the first of the partitions.
func (c *closer) request(ctx context.Context, leader string, req closeAtRequest) (closeAtResponse, error) {
	req.confirmer = c.r.Confirmer(req.partitions...) // The timestamp was allocated before this, so no later check is needed.
	ctx, stop := c.r.leaders.whileLeader(ctx, req.partitions[0], leader)
	defer stop()
	return closeAtMethod.Call(ctx, c.r.endpoint, leader, req)
}
