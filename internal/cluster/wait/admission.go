package wait

import (
	"context"
	"slices"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// admit asks the leaders which keys have earlier waiters; see KeyTable.admit. It returns a read for
// each key whose leader has not answered before ctx ended. Such a key is free.
func (w *keyWait) admit(ctx context.Context) (flags []byte, unanswered []op.Op) {
	flags = w.askLeaders(ctx, w.Keys, 0)
	for i, flag := range flags {
		if flag == keyUnanswered {
			flags[i], unanswered = keyFree, append(unanswered, &op.GetRaw{Key: w.Keys[i]})
		}
	}
	return flags, unanswered
}

// admission is a call of admit that waits for the waiters with lower tickets.
type admission struct {
	ticket   op.Timestamp
	reserved chan bool // Buffered.
}

// admit waits until the waiters with lower tickets have been served or the key is empty, and returns
// one byte for each key. New commands do not join a queue while it is served, so the queue drains,
// and a backlog is then consumed concurrently.
func (t *KeyTable) admit(ctx context.Context, req keyRequest) (rpc.Raw, error) {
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
	switch {
	case req.typ == op.TypeStream: // A consumer must register itself.
	case !slices.Contains(flags, keyFree): // The command could only read the keys, which costs less here.
		return t.confirmAbsent(ctx, req, flags)
	case req.onlyKey && !t.probablyExists(req.keys[0]): // The command would write a pop to the log for nothing.
		return t.confirmAbsent(ctx, req, flags)
	}
	return flags, nil
}

// probablyExists looks for a key in the local record cache.
func (t *KeyTable) probablyExists(key string) bool {
	read := &op.GetRaw{Key: []byte(key)}
	replica := t.s.deps.Replica(t.s.router.Partition(read.Target()))
	if replica == nil {
		return false
	}
	results, _, cached := replica.Machine().ReadCached([]op.Op{read}, nil)
	return cached && results[0].Found
}

// confirmAbsent reads the keys of a request and updates their flags.
func (t *KeyTable) confirmAbsent(ctx context.Context, req keyRequest, flags []byte) (rpc.Raw, error) {
	for i, out := range t.s.router.ReadFor(ctx, req.confirmer, mvcc.Latest, readsOf(req.keys)) {
		switch {
		case out.Err != nil || out.Status != op.OK:
		case !out.Found:
			flags[i] = keyAbsent
		case flags[i] == keyReserved && out.Key().Type == req.typ: // Elements have arrived, so this key is admitted again.
			clock.Pause(ctx, time.Millisecond) // The queue may not have seen them yet.
			again, err := t.admit(ctx, keyRequest{typ: req.typ, keys: req.keys[i : i+1], ticket: req.ticket, confirmer: req.confirmer})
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
