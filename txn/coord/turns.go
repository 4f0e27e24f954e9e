package coord

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition/keyqueue"
	"kahuna/internal/op"
)

// contend calls attempt until it does not conflict. An attempt that conflicts returns the keys that
// it has used, and the next one first waits for its turn on them at their leaders. So does the first
// if the keys are known to be contended. Turns cover neither ranges nor lock commands nor
// interactive transactions, so conflicts remain possible; they are retried for Options.Retry.
func (c *Coordinator) contend(ctx context.Context, keys [][]byte, contended bool, attempt func(*turns) (used [][]byte, err error)) error {
	contended = contended || c.waiting.any(keys)
	until := time.Now().Add(c.o.Retry)
	for wait := time.Millisecond; ; contended = true {
		var held *turns
		if contended && len(keys) > 0 {
			asked := time.Now()
			var err error
			if held, err = c.takeTurns(ctx, keys); err != nil {
				return err
			}
			until = until.Add(time.Since(asked))
		}
		used, err := attempt(held)
		held.end()
		if !errors.Is(err, ErrConflict) {
			return err
		}
		if keys = used; !contended && c.o.Retry > 0 {
			continue
		}
		if time.Now().After(until) || !clock.Pause(ctx, wait/2+time.Duration(c.o.Rand(int64(wait)))) {
			return ErrContended
		}
		if wait = min(2*wait, 100*time.Millisecond); held != nil {
			keys = append(keys, held.keys...)
		}
	}
}

// turns are the turns of one attempt in the key queues of several partitions. They are taken in the
// order of the key space, so transactions cannot wait for each other in a cycle.
type turns struct {
	c    *Coordinator
	id   op.TxnID // the attempt must use it as its transaction ID
	keys [][]byte

	mu      sync.Mutex
	taken   []op.Name // one key per partition
	idle    int       // how many of the first turns in taken are renewed with op.LatchIdle
	renewal *time.Timer
	ended   bool
}

const (
	// turnKeysMax and turnBytesMax limit the keys for which a transaction queues.
	turnKeysMax  = 16384
	turnBytesMax = 512 << 10
	turnRenewal  = keyqueue.RemoteTTL / 4
)

// queuedKeys returns distinct keys in the order of the key space, within the limits.
func queuedKeys(all [][]byte) (keys [][]byte) {
	seen, size := map[string]bool{}, 0
	for _, key := range all {
		if len(key) == 0 || seen[string(key)] {
			continue
		}
		if size += len(key); size > turnBytesMax || len(keys) == turnKeysMax {
			break
		}
		seen[string(key)], keys = true, append(keys, key)
	}
	slices.SortFunc(keys, func(a, b []byte) int { return cmp.Or(cmp.Compare(op.Slot(a), op.Slot(b)), bytes.Compare(a, b)) })
	return keys
}

func (c *Coordinator) takeTurns(ctx context.Context, keys [][]byte) (*turns, error) {
	id, err := c.router.Now(ctx, 1)
	if err != nil {
		return nil, err
	}
	u := &turns{c: c, id: id, keys: queuedKeys(keys)}
	c.waiting.add(u.keys, 1)
	u.mu.Lock()
	u.renewal = time.AfterFunc(turnRenewal, u.renew)
	u.mu.Unlock()
	names := make([]op.Name, len(u.keys))
	for i, key := range u.keys {
		names[i] = op.Key(key)
	}
	if err := u.takeAll(ctx, group(names, c.router.Partition)); err != nil {
		u.end()
		return nil, err
	}
	return u, nil
}

// takeAll takes the turn on each group of names. A wait has no limit, because every turn before it
// has one. During a long wait the earlier turns are idle, so that writes to their keys do not time out.
func (u *turns) takeAll(ctx context.Context, parts [][]op.Name) error {
	idle := 0
	for i, names := range parts {
		u.mu.Lock()
		u.taken = append(u.taken, names[0])
		u.mu.Unlock()
		for {
			out := u.poll(ctx, names)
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
			u.setIdle(idle)
		}
	}
	u.setIdle(0)
	for _, names := range parts[:idle] {
		// Poll only once. If the leader has lost the turn, a wait out of order could deadlock.
		if err := u.poll(ctx, names).Err; err != nil {
			return err
		}
	}
	return nil
}

// poll waits about a second for the turn on names of one partition.
func (u *turns) poll(ctx context.Context, names []op.Name) op.Outcome {
	return u.c.router.Do(ctx, []op.Op{&op.KeyLatch{Txn: u.id, Names: names}})[0]
}

func (u *turns) setIdle(n int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.idle = n
}

// send sends an action to the partitions of names in the background.
func (u *turns) send(act op.LatchAction, names []op.Name) {
	for _, n := range names {
		u.c.start(func(ctx context.Context) {
			u.c.router.Do(ctx, []op.Op{&op.KeyLatch{Act: act, Txn: u.id, Names: []op.Name{n}}})
		})
	}
}

func (u *turns) renew() {
	u.mu.Lock()
	defer u.mu.Unlock()
	if !u.ended {
		u.send(op.LatchIdle, u.taken[:u.idle])
		u.send(op.LatchRenew, u.taken[u.idle:])
		u.renewal.Reset(turnRenewal)
	}
}

// end passes the turns on. u may be nil.
func (u *turns) end() {
	if u == nil {
		return
	}
	u.c.waiting.add(u.keys, -1)
	u.mu.Lock()
	defer u.mu.Unlock()
	u.ended = true
	u.renewal.Stop()
	u.send(op.LatchRelease, u.taken)
}

// beginInTurn is begin for an attempt that has the given turns, which may be nil.
func (c *Coordinator) beginInTurn(ctx context.Context, u *turns) (*tx, error) {
	t, err := c.begin(ctx)
	if err == nil && u != nil {
		t.start, t.inTurn = u.id, true
	}
	return t, err
}

// keyCounts counts the transactions of this node that have or await a turn, by key. A transaction on
// such a key skips the attempt without a turn, which would fail.
type keyCounts struct {
	mu     sync.Mutex
	counts map[string]int
}

func (k *keyCounts) add(keys [][]byte, n int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.counts == nil {
		k.counts = map[string]int{}
	}
	for _, key := range keys {
		if k.counts[string(key)] += n; k.counts[string(key)] == 0 {
			delete(k.counts, string(key))
		}
	}
}

func (k *keyCounts) any(keys [][]byte) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.ContainsFunc(keys, func(key []byte) bool { return k.counts[string(key)] > 0 })
}
