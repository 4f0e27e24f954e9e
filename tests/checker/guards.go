package checker

import (
	"fmt"
	"slices"
)

// GuardedEffect is the change by which a GuardedWrite shows in the history.
type GuardedEffect int

// The effects.
const (
	SetsKey      GuardedEffect = iota // Name gets the value ID, which no other write has.
	DeletesKey                        // Name is deleted, which nothing else does.
	GrantsHold                        // The owner ID gets a hold on Name, which no other write requests.
	ReleasesHold                      // The owner ID loses its hold on Name, which nothing else ends.
)

// GuardedWrite is a write with preconditions.
type GuardedWrite struct {
	Text     string // the node, the times and the command
	Effect   GuardedEffect
	Name, ID string
	// Lock and Token are the arguments of IFHELD or LOCKASSERT. Lock is empty without them.
	Lock  string
	Token int64
	// Lease is the argument of LEASE, or 0. Holder is that of HOLDER, if HasHolder is set.
	Lease, Holder int64
	HasHolder     bool
	// Done and Refused tell what the client was told. Neither is set after an unknown outcome.
	Done, Refused bool
}

// GuardedLease is a lease that has ended.
type GuardedLease struct {
	Ended int64 // the timestamp of its end
	// Holders has the results of the acknowledged adoptions. Each is the timestamp of its adoption.
	Holders []int64
}

// KeyVersion is a version of a key.
type KeyVersion struct {
	TS      int64
	Value   string
	Deleted bool
}

// GuardHistory has writes with preconditions, and all versions of their keys and locks, oldest first.
type GuardHistory struct {
	Writes []*GuardedWrite
	Keys   map[string][]KeyVersion
	Locks  map[string][]LockVersion
	Leases map[int64]*GuardedLease
}

// Guards checks that each write took effect at most once, as its client was told, and at a timestamp at which its
// preconditions were true. It also checks that no key or hold outlives its lease.
func Guards(h *GuardHistory) (found []string) {
	leaseOf := map[string]int64{} // by the value of a key
	for _, w := range h.Writes {
		if w.Effect == SetsKey {
			leaseOf[w.ID] = w.Lease
		}
		for _, problem := range h.checkWrite(w) {
			found = append(found, fmt.Sprintf("guards: a write %s: %s", problem, w.Text))
		}
	}
	for key, versions := range h.Keys {
		for i, v := range versions {
			l := h.Leases[leaseOf[v.Value]]
			if l != nil && (i+1 == len(versions) || versions[i+1].TS > l.Ended) {
				found = append(found, fmt.Sprintf("guards: key %s outlives lease %d, which ended at %d: %+v", key, leaseOf[v.Value], l.Ended, versions[i:]))
			}
		}
	}
	for lock, versions := range h.Locks {
		for i, v := range versions {
			for _, hold := range v.Holds {
				l := h.Leases[hold.Lease]
				if l != nil && (i+1 == len(versions) || versions[i+1].TS > l.Ended) {
					found = append(found, fmt.Sprintf("guards: lock %s outlives lease %d, which ended at %d: %+v", lock, hold.Lease, l.Ended, versions[i:]))
				}
			}
		}
	}
	return found
}

func (h *GuardHistory) checkWrite(w *GuardedWrite) (problems []string) {
	effects := h.effects(w)
	switch {
	case len(effects) > 1:
		problems = append(problems, fmt.Sprintf("took effect more than once, at %v", effects))
	case w.Refused && len(effects) > 0:
		problems = append(problems, fmt.Sprintf("was refused but took effect at %d", effects[0]))
	case w.Done && len(effects) == 0:
		problems = append(problems, "was acknowledged but has no version")
	}
	for _, at := range effects {
		if v := h.lockBefore(w.Lock, at); w.Lock != "" && !hasToken(v, w.Token) {
			problems = append(problems, fmt.Sprintf("at %d is outside its hold, after the version %+v", at, v))
		}
		l := h.Leases[w.Lease]
		if l == nil {
			continue
		}
		if at > l.Ended {
			problems = append(problems, fmt.Sprintf("at %d follows the end of its lease at %d", at, l.Ended))
		}
		replaced := slices.ContainsFunc(l.Holders, func(adopted int64) bool { return w.Holder < adopted && adopted < at })
		if w.HasHolder && replaced {
			problems = append(problems, fmt.Sprintf("at %d follows an adoption of its lease, one of %v", at, l.Holders))
		}
	}
	return problems
}

// effects returns the timestamps at which a write has taken effect.
func (h *GuardHistory) effects(w *GuardedWrite) (at []int64) {
	if w.Effect == SetsKey || w.Effect == DeletesKey {
		for _, v := range h.Keys[w.Name] {
			if w.Effect == SetsKey && v.Value == w.ID || w.Effect == DeletesKey && v.Deleted {
				at = append(at, v.TS)
			}
		}
		return at
	}
	var before int64
	for _, v := range h.Locks[w.Name] {
		token := v.Holds[w.ID].Token
		granted, released := token != 0 && token != before, token == 0 && before != 0
		if w.Effect == GrantsHold && granted || w.Effect == ReleasesHold && released {
			at = append(at, v.TS)
		}
		before = token
	}
	return at
}

// lockBefore returns the last version of a lock below a timestamp, or the zero value.
func (h *GuardHistory) lockBefore(lock string, at int64) (last LockVersion) {
	for _, v := range h.Locks[lock] {
		if v.TS < at {
			last = v
		}
	}
	return last
}

func hasToken(v LockVersion, token int64) bool {
	for _, hold := range v.Holds {
		if hold.Token == token {
			return true
		}
	}
	return false
}
