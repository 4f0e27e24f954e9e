package coord

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"kahuna/internal/base/chunk"
	"kahuna/internal/cluster/partition/keyqueue"
	"kahuna/internal/op"
)

// latchSet holds the latches of one attempt, one in each partition of its keys. It acquires them in the
// order of the key space, so transactions cannot wait for each other in a cycle.
type latchSet struct {
	c           *Coordinator
	id          op.TxnID // the attempt must use it as its transaction ID
	keys        [][]byte
	stopRenewal func()

	mu    sync.Mutex // the renewal reads the fields below
	taken []op.Name  // one key per partition
	idle  int        // how many of the first latches in taken are renewed with op.LatchIdle
}

const (
	// latchKeysMax and latchBytesMax limit the keys for which a transaction queues.
	latchKeysMax  = 16384
	latchBytesMax = 512 << 10
	latchRenewal  = keyqueue.RemoteTTL / 4
)

// queuedKeys returns the distinct keys, within the limits.
func queuedKeys(all [][]byte) [][]byte {
	n, size := min(len(all), latchKeysMax), 0
	keys, seen := make([][]byte, 0, n), make(map[string]bool, n)
	for _, key := range all {
		if len(key) == 0 || seen[string(key)] {
			continue
		}
		size += len(key)
		if size > latchBytesMax || len(keys) == latchKeysMax {
			break
		}
		seen[string(key)] = true
		keys = append(keys, key)
	}
	return keys
}

// acquireLatches waits for the latches on keys. If impatient is set, it returns ErrContended once the wait
// is long enough to suspect an outage.
func (c *Coordinator) acquireLatches(ctx context.Context, keys [][]byte, impatient bool) (*latchSet, error) {
	id, err := c.router.Now(ctx, 1)
	if err != nil {
		return nil, err
	}
	l := &latchSet{c: c, id: id, keys: queuedKeys(keys)}
	slices.SortFunc(l.keys, func(a, b []byte) int { return cmp.Or(cmp.Compare(op.Slot(a), op.Slot(b)), bytes.Compare(a, b)) })
	// Jobs that queue for latches never conflict, and every later job of this node would queue behind them.
	// So the queue is their sign of contention, which makes the later jobs share commits.
	if met := c.latched.add(l.keys, 1); len(met) > 0 && c.crosses(l.keys) {
		c.contended.Add(met)
	}
	l.stopRenewal = c.every(latchRenewal, l.renew)
	if err := l.acquireAll(ctx, chunk.ByID(keyNames(l.keys), c.router.Partition), impatient); err != nil {
		l.release()
		return nil, err
	}
	return l, nil
}

// acquireAll acquires the latch on the names of each partition. A wait needs no limit, because every holder before it
// has one. During a long wait the earlier latches are idle, so that writes to their keys do not time out.
func (l *latchSet) acquireAll(ctx context.Context, parts [][]op.Name, impatient bool) error {
	idle, patience := 0, time.Now().Add(l.c.paced(outageDelay))
	for i, names := range parts {
		l.mu.Lock()
		l.taken = append(l.taken, names[0])
		l.mu.Unlock()
		for {
			out := l.c.do(ctx, &op.KeyLatch{Txn: l.id, Names: names}) // It waits about a second.
			if out.Err != nil {
				return out.Err
			}
			if out.Done {
				break
			}
			if impatient && time.Now().After(patience) || ctx.Err() != nil {
				return ErrContended
			}
			idle = i
			l.setIdle(idle)
		}
	}
	l.setIdle(0)
	for _, names := range parts[:idle] {
		// Ask only once. If the leader has lost the latch, a wait out of order could deadlock.
		if err := l.c.do(ctx, &op.KeyLatch{Txn: l.id, Names: names}).Err; err != nil {
			return err
		}
	}
	return nil
}

func keyNames(keys [][]byte) []op.Name {
	names := make([]op.Name, len(keys))
	for i, key := range keys {
		names[i] = op.Key(key)
	}
	return names
}

func nameKeys(names []op.Name) [][]byte {
	keys := make([][]byte, len(names))
	for i := range names {
		keys[i] = names[i].Key
	}
	return keys
}

func (l *latchSet) setIdle(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.idle = n
}

// send sends an action to the partitions of names in the background.
func (l *latchSet) send(act op.LatchAction, names []op.Name) {
	for _, n := range names {
		l.c.background(func(ctx context.Context) {
			l.c.do(ctx, &op.KeyLatch{Act: act, Txn: l.id, Names: []op.Name{n}})
		})
	}
}

func (l *latchSet) renew(ctx context.Context) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if ctx.Err() == nil {
		l.send(op.LatchIdle, l.taken[:l.idle])
		l.send(op.LatchRenew, l.taken[l.idle:])
	}
}

// release releases the latches.
func (l *latchSet) release() {
	l.c.latched.add(l.keys, -1)
	l.stopRenewal()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.send(op.LatchRelease, l.taken)
}

// keyCounts counts some transactions of this node by key.
type keyCounts struct {
	mu     sync.Mutex
	counts map[string]int
}

// add adds n to the counts of keys, and returns those that other transactions have too.
func (k *keyCounts) add(keys [][]byte, n int) (met [][]byte) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.counts == nil {
		k.counts = map[string]int{}
	}
	for _, key := range keys {
		k.counts[string(key)] += n
		if n > 0 && k.counts[string(key)] > n {
			met = append(met, key)
		}
		if k.counts[string(key)] == 0 {
			delete(k.counts, string(key))
		}
	}
	return met
}

func (k *keyCounts) any(keys [][]byte) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.ContainsFunc(keys, func(key []byte) bool { return k.counts[string(key)] > 0 })
}
