package wait

import (
	"context"
	"errors"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/partition/locktable"
	"kahuna/internal/op"
	"kahuna/internal/state/streams"
	"kahuna/mvcc"
)

// This file holds the parts of KeyTable that concern streams. The consumers of a group wait in a
// keyQueue of their own. Readers without a group wait as one entryWaiter for each node.

// entryPosition is what some readers of a stream wait for: a version after seen with an ID of at
// least first.
type entryPosition struct {
	first op.StreamID
	seen  op.Timestamp
}

// reachedBy reports whether a version with a last ID may have entries for the readers.
func (p entryPosition) reachedBy(last op.StreamID, version op.Timestamp) bool {
	return version > p.seen && !last.Less(p.first)
}

// union returns a position that is reached whenever p or other is.
func (p entryPosition) union(other entryPosition) entryPosition {
	if other.first.Less(p.first) {
		p.first = other.first
	}
	p.seen = min(p.seen, other.seen)
	return p
}

// entryCondition is met by a version of a stream that reaches the position. The result has the
// version's timestamp in TS, and its last ID in Stream. The waiter keeps no position.
type entryCondition struct {
	key string
	entryPosition
}

func (c *entryCondition) name() op.Name                      { return op.Key([]byte(c.key)) }
func (c *entryCondition) leave(*Service, *partition.Replica) {}
func (c *entryCondition) release(*Service, *op.Result)       {}

// entryWaiter is an entryCondition at the leader.
type entryWaiter struct {
	*entryCondition
	replica *partition.Replica
	then    func(op.Result, error)
	cancel  context.CancelFunc // Stops the waiter's read.
}

// streamWaits holds everything that waits for one stream. It exists while it is not empty.
type streamWaits struct {
	readers map[*entryWaiter]struct{}
	groups  map[*keyQueue]struct{}
}

// waitsFor returns the entry of a key in t.streams, and creates it if necessary. It requires t.mu.
func (t *KeyTable) waitsFor(key string) *streamWaits {
	if t.streams[key] == nil {
		t.streams[key] = &streamWaits{map[*entryWaiter]struct{}{}, map[*keyQueue]struct{}{}}
		t.size.Add(1)
	}
	return t.streams[key]
}

// dropIfUnused removes an empty entry of t.streams. It requires t.mu.
func (t *KeyTable) dropIfUnused(key string) {
	if s := t.streams[key]; len(s.readers)+len(s.groups) == 0 {
		delete(t.streams, key)
		t.size.Add(-1)
	}
}

func (c *entryCondition) enter(ctx context.Context, s *Service, at *partition.Replica, _ time.Duration, then func(op.Result, error)) {
	t := s.keys
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case !at.Leads():
		then(op.Result{}, partition.ErrNotLeader)
		return
	case !at.Machine().Owns([]byte(c.key)):
		then(op.Result{Status: op.Moved}, nil)
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	w := &entryWaiter{c, at, then, cancel}
	t.waitsFor(c.key).readers[w] = struct{}{}
	context.AfterFunc(ctx, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if cause := context.Cause(ctx); errors.Is(cause, context.DeadlineExceeded) {
			t.endReader(w, op.Result{}, nil)
		} else {
			t.endReader(w, op.Result{Status: op.Again}, cause)
		}
	})
	s.running.Go(func() { t.readTail(ctx, w) })
}

// readTail offers a waiter the current version of its stream. Observe offers it all later ones.
func (t *KeyTable) readTail(ctx context.Context, w *entryWaiter) {
	for ctx.Err() == nil && t.s.ctx.Err() == nil {
		out := t.s.router.Do(ctx, []op.Op{&op.StreamRange{Key: []byte(w.key)}})[0]
		view, err := out.Stream()
		if out.Err != nil || err != nil || out.Status != op.OK && out.Status != op.WrongType {
			clock.Pause(ctx, readRetryInterval)
			continue
		}
		t.mu.Lock()
		if out.Found {
			t.offerVersion(w, view.ID, out.TS)
		}
		t.mu.Unlock()
		return
	}
}

// offerVersion wakes a waiter if a version reaches its position. This and the following methods
// require t.mu.
func (t *KeyTable) offerVersion(w *entryWaiter, last op.StreamID, version op.Timestamp) {
	if w.reachedBy(last, version) {
		res := locktable.WokenEarly.Result() // Only a read shows whether the entries are in range.
		res.TS = version
		res.SetStream(op.StreamResult{ID: last})
		t.endReader(w, res, nil)
	}
}

// endReader removes a waiter and ends its call, unless that has happened.
func (t *KeyTable) endReader(w *entryWaiter, res op.Result, err error) {
	then := w.then
	if then == nil {
		return
	}
	w.then = nil
	w.cancel()
	delete(t.streams[w.key].readers, w)
	t.dropIfUnused(w.key)
	then(res, err)
}

// observeStream handles a change of a key. A group's queue counts as filled after any change that
// can concern it. If that is wrong, its first waiter finds nothing and the queue reads the group.
func (t *KeyTable) observeStream(c *mvcc.Change) {
	s := t.streams[string(c.Name.Key)]
	if s == nil {
		return
	}
	isStream := c.Record.Type == op.TypeStream && !c.Record.Deleted
	tail, decoded := streams.TailOf(c.Record.Value)
	if !decoded {
		tail = streams.Tail{LastID: op.MaxStreamID}
	}
	if isStream {
		for w := range s.readers {
			t.offerVersion(w, tail.LastID, c.Record.TS)
		}
	}
	for q := range s.groups {
		if !isStream || !decoded || q.delivery != tail.Delivery {
			q.delivery = tail.Delivery
			t.update(q, true)
		}
	}
}

// evictReaders makes the readers of the keys that a local replica no longer serves look for the leader.
func (t *KeyTable) evictReaders(id uint32) {
	for key, s := range t.streams {
		for w := range s.readers {
			if r := w.replica; r.ID() == id && (!r.Leads() || !r.Machine().Owns([]byte(key))) {
				t.endReader(w, op.Result{Status: op.Again}, nil)
			}
		}
	}
}

// inspection is what a read has found out for a queue.
type inspection struct {
	filled   bool
	version  op.Timestamp
	delivery op.DeliveryState
}

// inspect reads whether the waiters of a queue can complete. A consumer also completes, with an
// error, if its stream or group is gone. ok is false if the read has failed.
func (t *KeyTable) inspect(q *keyQueue) (found inspection, ok bool) {
	key := []byte(q.id.key)
	if q.id.typ != op.TypeStream {
		out := t.s.router.Do(q.ctx, []op.Op{&op.GetRaw{Key: key}})[0]
		return inspection{filled: out.Found && out.Key().Type == q.id.typ, version: out.TS}, out.Err == nil && out.Status == op.OK
	}
	out := t.s.router.Do(q.ctx, []op.Op{&op.GroupProbe{Key: key, Group: []byte(q.id.group)}})[0]
	view, err := out.Stream()
	if err != nil || view.Delivery == nil {
		return inspection{filled: true}, out.Err == nil
	}
	return inspection{filled: out.Undelivered() > 0, delivery: *view.Delivery}, true
}
