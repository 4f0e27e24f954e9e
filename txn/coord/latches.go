package coord

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition/keyqueue"
	"kahuna/internal/op"
)

// contend calls attempt until it does not conflict. An attempt that conflicts returns the keys that
// it has used, and the next one first waits for their latches at their leaders. So does the first
// if the keys are known to be contended. Latches cover neither ranges nor lock commands nor
// interactive transactions, so conflicts remain possible; they are retried for Options.Retry.
func (c *Coordinator) contend(ctx context.Context, keys [][]byte, contended bool, attempt func(*latchSet) (used [][]byte, err error)) error {
	contended = contended || c.latched.any(keys)
	until := time.Now().Add(c.o.Retry)
	for wait := time.Millisecond; ; contended = true {
		var held *latchSet
		if contended && len(keys) > 0 {
			asked := time.Now()
			var err error
			held, err = c.acquireLatches(ctx, keys)
			if err != nil {
				return err
			}
			until = until.Add(time.Since(asked))
		}
		used, err := attempt(held)
		held.release()
		if !errors.Is(err, ErrConflict) {
			return err
		}
		keys = used
		if !contended && c.o.Retry > 0 {
			continue
		}
		if time.Now().After(until) || !clock.Pause(ctx, wait/2+rand.N(wait)) {
			return ErrContended
		}
		wait = min(2*wait, 100*time.Millisecond)
		if held != nil {
			keys = append(keys, held.keys...)
		}
	}
}

// latchSet holds the latches of one attempt, one in each partition of its keys. It acquires them in the
// order of the key space, so transactions cannot wait for each other in a cycle.
type latchSet struct {
	c    *Coordinator
	id   op.TxnID // the attempt must use it as its transaction ID
	keys [][]byte

	mu      sync.Mutex
	taken   []op.Name // one key per partition
	idle    int       // how many of the first latches in taken are renewed with op.LatchIdle
	renewal *time.Timer
	ended   bool
}

const (
	// latchKeysMax and latchBytesMax limit the keys for which a transaction queues.
	latchKeysMax  = 16384
	latchBytesMax = 512 << 10
	latchRenewal  = keyqueue.RemoteTTL / 4
)

// queuedKeys returns distinct keys in the order of the key space, within the limits.
func queuedKeys(all [][]byte) (keys [][]byte) {
	seen, size := map[string]bool{}, 0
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
	slices.SortFunc(keys, func(a, b []byte) int { return cmp.Or(cmp.Compare(op.Slot(a), op.Slot(b)), bytes.Compare(a, b)) })
	return keys
}

func (c *Coordinator) acquireLatches(ctx context.Context, keys [][]byte) (*latchSet, error) {
	id, err := c.router.Now(ctx, 1)
	if err != nil {
		return nil, err
	}
	l := &latchSet{c: c, id: id, keys: queuedKeys(keys)}
	c.latched.add(l.keys, 1)
	l.mu.Lock()
	l.renewal = time.AfterFunc(latchRenewal, l.renew)
	l.mu.Unlock()
	if err := l.acquireAll(ctx, group(keyNames(l.keys), c.router.Partition)); err != nil {
		l.release()
		return nil, err
	}
	return l, nil
}

// acquireAll acquires the latch on each group of names. A wait has no limit, because every holder before it
// has one. During a long wait the earlier latches are idle, so that writes to their keys do not time out.
func (l *latchSet) acquireAll(ctx context.Context, parts [][]op.Name) error {
	idle := 0
	for i, names := range parts {
		l.mu.Lock()
		l.taken = append(l.taken, names[0])
		l.mu.Unlock()
		for {
			out := l.poll(ctx, names)
			if out.Err != nil {
				return out.Err
			}
			if out.Done {
				break
			}
			if ctx.Err() != nil {
				return ErrContended
			}
			idle = i
			l.setIdle(idle)
		}
	}
	l.setIdle(0)
	for _, names := range parts[:idle] {
		// Poll only once. If the leader has lost the latch, a wait out of order could deadlock.
		if err := l.poll(ctx, names).Err; err != nil {
			return err
		}
	}
	return nil
}

// prefetchKeysMax limits the keys that the holder of latches reads in advance. It may not need them all.
const prefetchKeysMax = 32

// namesToPrefetch returns the keys that an attempt should read together. A script would read them one
// by one, while every transaction in their queues waits.
func (l *latchSet) namesToPrefetch() []op.Name {
	if len(l.keys) > prefetchKeysMax {
		return nil
	}
	return keyNames(l.keys)
}

func keyNames(keys [][]byte) []op.Name {
	names := make([]op.Name, len(keys))
	for i, key := range keys {
		names[i] = op.Key(key)
	}
	return names
}

// poll waits about a second for the latch on names of one partition.
func (l *latchSet) poll(ctx context.Context, names []op.Name) op.Outcome {
	return l.c.do(ctx, &op.KeyLatch{Txn: l.id, Names: names})
}

func (l *latchSet) setIdle(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.idle = n
}

// send sends an action to the partitions of names in the background.
func (l *latchSet) send(act op.LatchAction, names []op.Name) {
	for _, n := range names {
		l.c.start(func(ctx context.Context) {
			l.c.do(ctx, &op.KeyLatch{Act: act, Txn: l.id, Names: []op.Name{n}})
		})
	}
}

func (l *latchSet) renew() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.ended {
		l.send(op.LatchIdle, l.taken[:l.idle])
		l.send(op.LatchRenew, l.taken[l.idle:])
		l.renewal.Reset(latchRenewal)
	}
}

// release releases the latches. l may be nil.
func (l *latchSet) release() {
	if l == nil {
		return
	}
	l.c.latched.add(l.keys, -1)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = true
	l.renewal.Stop()
	l.send(op.LatchRelease, l.taken)
}

// keyCounts counts some transactions of this node by key.
type keyCounts struct {
	mu     sync.Mutex
	counts map[string]int
}

// add adds n to the counts of keys, and returns the highest of them.
func (k *keyCounts) add(keys [][]byte, n int) (highest int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.counts == nil {
		k.counts = map[string]int{}
	}
	for _, key := range keys {
		k.counts[string(key)] += n
		highest = max(highest, k.counts[string(key)])
		if k.counts[string(key)] == 0 {
			delete(k.counts, string(key))
		}
	}
	return highest
}

func (k *keyCounts) any(keys [][]byte) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.ContainsFunc(keys, func(key []byte) bool { return k.counts[string(key)] > 0 })
}
