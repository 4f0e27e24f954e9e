package durability

import (
	"fmt"
	"slices"
	"sync"

	"kahuna/tests/framework/wire"
	"kahuna/tests/workload"
)

// leaseMilli is long enough that no lease expires during a test.
const leaseMilli = "86400000"

// holder is a possible state of a lock. An empty owner means that the lock is free.
type holder struct {
	owner string
	token int64 // 0 if unknown
}

// lock is acquired and released by one client, with a new owner name each time.
type lock struct {
	w          *Workload
	name       string
	candidates []holder
}

func newLock(w *Workload, name string) *lock { return &lock{w, name, []holder{{}}} }

// change releases the lock if it may be held, and else acquires it.
func (l *lock) change(stamp string) *step {
	i := slices.IndexFunc(l.candidates, func(h holder) bool { return h.owner != "" })
	if i < 0 {
		return l.acquire(stamp)
	}
	return l.release(l.candidates[i].owner)
}

func (l *lock) acquire(owner string) *step {
	call := l.w.now()
	return &step{[][]string{{"LOCK", l.name, owner, leaseMilli}}, func(end workload.Outcome, r *wire.Reply) {
		switch {
		case end == workload.Unknown:
			l.candidates = append(l.candidates, holder{owner: owner})
		case end == workload.Rejected:
		case r.Kind == ':':
			l.w.timestamps.issued(call, r.Int, 1)
			if !slices.Contains(l.candidates, holder{}) {
				l.w.violate("LOCK %s is granted to %s, though it was held by %v", l.name, owner, l.candidates)
			}
			l.candidates = []holder{{owner, r.Int}}
		default:
			if slices.Equal(l.candidates, []holder{{}}) {
				l.w.violate("LOCK %s is not granted to %s, though it was free", l.name, owner)
			}
		}
	}}
}

func (l *lock) release(owner string) *step {
	return &step{[][]string{{"UNLOCK", l.name, owner}}, func(end workload.Outcome, r *wire.Reply) {
		mine := func(h holder) bool { return h.owner == owner }
		switch {
		case end == workload.Unknown:
			l.candidates = append(l.candidates, holder{})
		case end == workload.Rejected:
		case r.Int == 1:
			if !slices.ContainsFunc(l.candidates, mine) {
				l.w.violate("UNLOCK %s %s returned 1, though the holder was %v", l.name, owner, l.candidates)
			}
			l.candidates = []holder{{}}
		default:
			if l.candidates = slices.DeleteFunc(l.candidates, mine); len(l.candidates) == 0 {
				l.w.violate("UNLOCK %s %s returned 0, though that owner held it", l.name, owner)
				l.candidates = []holder{{}}
			}
		}
	}}
}

func (l *lock) check(c *wire.Conn, fixed bool) error {
	found, err := readHolder(c, l.name)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(l.candidates, func(h holder) bool {
		return h.owner == found.owner && (h.token == 0 || h.token == found.token)
	}) {
		l.w.violate("lock %s is held by %v, which is none of %v", l.name, found, l.candidates)
	}
	if !fixed {
		l.candidates = []holder{found}
	}
	return nil
}

func readHolder(c *wire.Conn, name string) (holder, error) {
	r, err := c.Do("LOCKINFO", name)
	if err != nil || r.Nil() {
		return holder{}, err
	}
	all := r.Field("holders")
	if all == nil || len(all.Parts) != 1 || all.Parts[0].Field("owner") == nil || all.Parts[0].Field("token") == nil {
		return holder{}, fmt.Errorf("LOCKINFO %s returned %s", name, shown(r))
	}
	return holder{all.Parts[0].Field("owner").Text, all.Parts[0].Field("token").Int}, nil
}

// hotLock is contended by all clients. holder is the client that certainly holds it, from the reply
// to its LOCK until it sends UNLOCK.
type hotLock struct {
	name   string
	mu     sync.Mutex
	holder string
	maybe  map[string]bool // owners that may hold it
}

func (l *hotLock) change(w *Workload, client string) *step {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.maybe[client] || l.holder == client {
		return l.release(w, client)
	}
	return l.acquire(w, client)
}

func (l *hotLock) acquire(w *Workload, client string) *step {
	call := w.now()
	return &step{[][]string{{"LOCK", l.name, client, leaseMilli}}, func(end workload.Outcome, r *wire.Reply) {
		l.mu.Lock()
		defer l.mu.Unlock()
		switch {
		case end == workload.Unknown:
			l.maybe[client] = true
		case end == workload.Acked && r.Kind == ':':
			if l.holder != "" && l.holder != client {
				w.violate("LOCK %s is granted to %s while %s holds it", l.name, client, l.holder)
			}
			if l.holder != client && !l.maybe[client] {
				w.timestamps.issued(call, r.Int, 1)
			}
			l.holder, l.maybe[client] = client, true
		}
	}}
}

func (l *hotLock) release(w *Workload, client string) *step {
	if l.holder == client {
		l.holder = "" // another client may acquire it from now on
	}
	return &step{[][]string{{"UNLOCK", l.name, client}}, func(end workload.Outcome, r *wire.Reply) {
		l.mu.Lock()
		defer l.mu.Unlock()
		if end == workload.Acked {
			delete(l.maybe, client)
		}
	}}
}

func (l *hotLock) check(w *Workload, c *wire.Conn) error {
	found, err := readHolder(c, l.name)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.holder != "" && found.owner != l.holder:
		w.violate("lock %s is held by %q, though %s acquired it and did not release it", l.name, found.owner, l.holder)
	case found.owner != "" && !l.maybe[found.owner]:
		w.violate("lock %s is held by %q, which released it; possible owners: %v", l.name, found.owner, l.maybe)
	}
	return nil
}
