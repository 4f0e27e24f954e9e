package guard

import (
	"crypto/sha256"
	"slices"
	"sync"

	"kahuna/internal/op"
)

// generationMax is the number of facts in each of the two generations of Facts, which take 8 MiB together.
const generationMax = 1 << 15

// Facts is a node's cache of preconditions that were true at some timestamp. A fact is about the past, so it never
// becomes wrong. The zero value is ready to use. It is safe for concurrent use.
type Facts struct {
	mu sync.Mutex
	// young has the facts that were learned or used since old was full.
	young, old map[factKey]fact
}

// factKey identifies a precondition. A collision would confirm the wrong one, so the hash is cryptographic.
type factKey [sha256.Size]byte

type fact struct {
	since, until op.Timestamp // as in op.Guard
	hold         op.Cell      // of the owner's hold, for a precondition on a lock
}

// Replaces reports whether a guard can take the place of an operation.
func Replaces(o op.Op) bool {
	kind := o.Kind()
	return kind == op.KindLockHeld || kind == op.KindLeaseAttach || kind == op.KindLeaseHeld
}

func keyOf(precondition op.Op) factKey {
	if held, ok := precondition.(*op.LockHeld); ok {
		precondition = &op.LockHeld{Name: held.Name, Token: held.Token}
	}
	return sha256.Sum256(op.Append(make([]byte, 0, 128), precondition))
}

// Probe returns the operation whose result proves a precondition. It differs only in its result.
func Probe(precondition op.Op) op.Op {
	if held, ok := precondition.(*op.LockHeld); ok {
		return &op.LockHeld{Name: held.Name, Token: held.Token, Asserted: true}
	}
	return precondition
}

// Learn keeps the facts that the result of an operation proves. The state machine marks such a result with its timestamp;
// see fsm/facts.go.
func (f *Facts) Learn(o op.Op, res *op.Result) {
	if !res.Done {
		return
	}
	if m, ok := o.(*op.Multi); ok && len(res.Sub) == len(m.Ops) {
		for i, sub := range m.Ops {
			f.Learn(sub, &res.Sub[i])
		}
		return
	}
	if res.TS == 0 {
		return
	}
	switch o := o.(type) {
	case *op.LockAcquire:
		f.learnHold(o.Name, o.Owner, res.Token(), res.TS, o.TTLMilli)
	case *op.LockRenew:
		f.learnHold(o.Name, o.Owner, res.Token(), res.TS, o.TTLMilli)
	case *op.LockExtend:
		f.learnHold(o.Name, o.Owner, res.Token(), res.TS, o.TTLMilli)
	case *op.LockHeld:
		f.learnHold(o.Name, res.Value, o.Token, res.TS, res.TTLMilli())
	case *op.LeaseAttach, *op.LeaseHeld:
		f.put(keyOf(o), fact{since: res.TS})
	}
}

// learnHold keeps a hold that has at least ttlMilli left at a timestamp, or no time limit if that is 0.
//
// A hold whose time has run out fails its preconditions even before its expiry is announced. That time is measured by the
// partition's lease clock. Cluster time may run at half its speed, so the fact lasts for half of the time.
func (f *Facts) learnHold(lock, owner []byte, token, at op.Timestamp, ttlMilli int64) {
	known := fact{since: at, hold: SubCell(lock, owner)}
	if ttlMilli > 0 {
		known.until = at.Add(ttlMilli / 2)
	}
	f.put(keyOf(&op.LockHeld{Name: lock, Token: token}), known)
}

// Substitute returns a copy of ops with a guard in the place of each precondition that is foreign to the partition of
// at. It also returns the indexes of those for which it lacks a fact. They stay in the copy.
func (f *Facts) Substitute(ops []op.Op, at op.Name, foreign func(op.Name) bool) (guarded []op.Op, unknown []int) {
	guarded = slices.Clone(ops)
	for i, o := range ops {
		if !Replaces(o) || !foreign(o.Target()) {
			continue
		}
		known, ok := f.get(keyOf(o))
		if !ok {
			unknown = append(unknown, i)
			continue
		}
		g := &op.Guard{At: at.Key, Since: known.since, Until: known.until, Cells: []op.Cell{CellOf(o.Target().Key)}}
		switch o := o.(type) {
		case *op.LockHeld:
			g.Cells = append(g.Cells, known.hold)
		case *op.LeaseAttach:
			attachment := o.ID.Attachment(o.Name)
			g.Cells = append(g.Cells, SubCell(attachment.Key, attachment.Sub))
		}
		guarded[i] = g
	}
	return guarded, unknown
}

// Forget drops the facts behind the guards of a refused result of Substitute, unless newer ones have replaced them.
func (f *Facts) Forget(ops, guarded []op.Op) {
	for i, o := range guarded {
		if g, ok := o.(*op.Guard); ok {
			f.forget(keyOf(ops[i]), g.Since)
		}
	}
}

func (f *Facts) forget(key factKey, since op.Timestamp) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.old, key)
	if f.young[key].since <= since {
		delete(f.young, key)
	}
}

func (f *Facts) get(key factKey) (fact, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if known, ok := f.young[key]; ok {
		return known, true
	}
	known, ok := f.old[key]
	if ok {
		f.putLocked(key, known)
	}
	return known, ok
}

func (f *Facts) put(key factKey, known fact) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.young[key].since < known.since {
		f.putLocked(key, known)
	}
}

func (f *Facts) putLocked(key factKey, known fact) {
	if f.young == nil || len(f.young) >= generationMax {
		f.old, f.young = f.young, map[factKey]fact{}
	}
	f.young[key] = known
}
