package checker

import (
	"slices"

	"kahuna/internal/op"
	"kahuna/tests/checker/history"
)

// Refusals checks that an owner does not hold a lock if all its LOCK requests returned nil: no
// release or extension by that owner succeeds, and LOCKINFO never shows it.
func Refusals(events []*history.Event) (found []string) {
	for _, of := range history.ByName(events) {
		refused := refusedOwners(of)
		for _, e := range known(of) {
			for _, owner := range holdersIn(e) {
				if refusal := refused[owner]; refusal != nil {
					found = append(found, violation("locks", []*history.Event{refusal, e}, "an owner held a lock that it was refused"))
				}
			}
		}
	}
	return found
}

// refusedOwners returns a refused request of each owner that has no other kind of request for the
// lock.
func refusedOwners(events []*history.Event) map[string]*history.Event {
	requests := slices.DeleteFunc(slices.Clone(events), func(e *history.Event) bool { return e.Op.Kind() != op.KindLock })
	refused := map[string]*history.Event{}
	for _, e := range requests {
		refused[ownerOf(e.Op)] = e
	}
	for _, e := range requests {
		if !e.Known() || e.Result.Done {
			delete(refused, ownerOf(e.Op))
		}
	}
	return refused
}

// holdersIn returns the owners that a result shows to have held the lock.
func holdersIn(e *history.Event) (owners []string) {
	if e.Result.Lock != nil {
		for _, h := range e.Result.Lock.Holds {
			owners = append(owners, string(h.Owner))
		}
	}
	if owner := ownerOf(e.Op); owner != "" && e.Result.Done {
		owners = append(owners, owner)
	}
	return owners
}
