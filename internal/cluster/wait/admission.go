package wait

import (
	"context"
	"maps"
	"slices"
	"time"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/base/clock"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// The values of the bytes that admit returns.
const (
	keyFree     = iota // The key has no waiter with a lower ticket.
	keyReserved        // It has one.
	keyAbsent          // It has one, and a read has confirmed that the key does not exist.
)

// admit asks the leaders which keys have earlier waiters; see KeyTable.admit. It returns a read for
// each key whose leader has not answered before ctx ended. Such a key is free.
func (w *keyWait) admit(ctx context.Context) (flags []byte, unanswered []op.Op) {
	byNode := map[string][]int{}
	for i, key := range w.Keys {
		node := w.s.keyNode(key)
		byNode[node] = append(byNode[node], i)
	}
	flags = make([]byte, len(w.Keys))
	nodes := slices.Collect(maps.Keys(byNode))
	answers := taskgroup.Map(nodes, func(node string) []byte { return w.admitAt(ctx, node, byNode[node]) })
	for n, got := range answers {
		for k, i := range byNode[nodes[n]] {
			if k < len(got) {
				flags[i] = got[k]
			} else {
				unanswered = append(unanswered, &op.GetRaw{Key: w.Keys[i]})
			}
		}
	}
	return flags, unanswered
}

// admitAt returns one node's flags for the keys with the given indexes, or nothing after an error.
func (w *keyWait) admitAt(ctx context.Context, node string, indexes []int) (flags []byte) {
	req := admitRequest{typ: w.Type, group: string(w.Group), ticket: w.ticket}
	for _, i := range indexes {
		req.keys = append(req.keys, string(w.Keys[i]))
	}
	switch {
	case node == "" || ctx.Err() != nil:
	case node == w.s.self:
		flags, _ = w.s.keys.admit(ctx, req)
	default:
		flags, _ = admitMethod.Call(ctx, w.s.deps.Endpoint, node, req)
	}
	return flags
}

// admission is a call of admit that waits for the waiters with lower tickets.
type admission struct {
	ticket   op.Timestamp
	reserved chan bool // Buffered.
}

// admit waits until the waiters with lower tickets have been served or the key is empty, and returns
// one byte for each key. New commands do not join a queue while it is served, so the queue drains,
// and a backlog is then consumed concurrently.
func (t *KeyTable) admit(ctx context.Context, req admitRequest) (rpc.Raw, error) {
	flags := make([]byte, len(req.keys))
	for i, key := range req.keys {
		t.mu.Lock()
		q := t.queues[queueID{key, req.typ, req.group}]
		if q == nil {
			t.mu.Unlock()
			continue
		}
		a := admission{req.ticket, make(chan bool, 1)}
		if !q.answer(a) {
			q.admissions = append(q.admissions, a)
		}
		t.mu.Unlock()
		select {
		case reserved := <-a.reserved:
			if reserved {
				flags[i] = keyReserved
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	if slices.Contains(flags, keyFree) || req.typ == op.TypeStream { // A consumer must register itself.
		return flags, nil
	}
	return t.confirmAbsent(ctx, req, flags)
}

// confirmAbsent reads the keys of a request, which are all reserved, and updates their flags. The command
// could only read them too, which costs less here.
func (t *KeyTable) confirmAbsent(ctx context.Context, req admitRequest, flags []byte) (rpc.Raw, error) {
	reads := make([]op.Op, len(req.keys))
	for i, key := range req.keys {
		reads[i] = &op.GetRaw{Key: []byte(key)}
	}
	for i, out := range t.s.router.Do(ctx, reads) {
		switch {
		case out.Err != nil || out.Status != op.OK:
		case !out.Found:
			flags[i] = keyAbsent
		case out.Key().Type == req.typ: // Elements have arrived, so this key is admitted again.
			clock.Pause(ctx, time.Millisecond) // The queue may not have seen them yet.
			again, err := t.admit(ctx, admitRequest{typ: req.typ, keys: req.keys[i : i+1], ticket: req.ticket})
			if err != nil {
				return nil, err
			}
			flags[i] = again[0]
		}
	}
	return flags, nil
}

// answer answers an admission if that is due, and reports whether it did.
func (q *keyQueue) answer(a admission) bool {
	reserved := len(q.waiters) > 0 && q.waiters[0].ticket < a.ticket
	if reserved && q.contents != empty {
		return false
	}
	a.reserved <- reserved
	return true
}
