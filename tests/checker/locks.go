package checker

import (
	"bytes"
	"slices"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/checker/history"
)

// hold is everything that one owner did with one lock. An owner never reuses its name for a lock
// after releasing it.
type hold struct {
	owner    string
	shared   bool             // acquired in shared mode
	permits  uint32           // permits of a semaphore, or 0
	leases   []*history.Event // granted acquisitions and extensions
	maybe    []*history.Event // acquisitions and extensions with an unknown outcome
	refused  []*history.Event // extensions that found the lock not held
	releases []*history.Event // with any outcome
}

// Locks checks mutual exclusion (allowing for shared locks and permits), that no lease ends early,
// and that fencing tokens increase and have one owner. It assumes that an owner always uses one
// mode and that all owners of a lock give the same number of permits.
//
// A lease is guaranteed only until its TTL after the request was sent, so the checker assumes no
// more.
func Locks(events []*history.Event) (found []string) {
	owners := map[int64]*history.Event{}
	for _, of := range history.ByName(events) {
		holds := byOwner(of)
		found = append(found, tokens(of, holds, owners)...)
		found = append(found, exclusion(holds)...)
		found = append(found, permits(holds)...)
		found = append(found, keptAlive(holds)...)
		found = append(found, shown(of, holds)...)
	}
	return found
}

func byOwner(events []*history.Event) map[string]*hold {
	holds := map[string]*hold{}
	for _, e := range events {
		owner := ownerOf(e.Op)
		if owner == "" {
			continue
		}
		h := holds[owner]
		if h == nil {
			h = &hold{owner: owner}
			holds[owner] = h
		}
		if o, acquire := e.Op.(*op.LockAcquire); acquire {
			h.shared, h.permits = o.Shared, o.Permits
		}
		h.add(e)
	}
	return holds
}

func (h *hold) add(e *history.Event) {
	_, release := e.Op.(*op.LockRelease)
	_, extend := e.Op.(*op.LockExtend)
	switch {
	case release:
		h.releases = append(h.releases, e)
	case !e.Known():
		h.maybe = append(h.maybe, e)
	case e.Result.Done:
		h.leases = append(h.leases, e)
	case extend:
		h.refused = append(h.refused, e)
	}
}

func ownerOf(o op.Op) string {
	switch o := o.(type) {
	case *op.LockAcquire:
		return string(o.Owner)
	case *op.LockExtend:
		return string(o.Owner)
	case *op.LockRelease:
		return string(o.Owner)
	}
	return ""
}

func ttlOf(o op.Op) time.Duration {
	switch o := o.(type) {
	case *op.LockAcquire:
		return time.Duration(o.TTLMilli) * time.Millisecond
	case *op.LockExtend:
		return time.Duration(o.TTLMilli) * time.Millisecond
	}
	return 0
}

// certain returns the interval in which a lease guarantees that the owner held the lock: from the
// reply until the TTL after the call. An extension that may have been applied later can shorten it
// to the extension's TTL after the later of the two calls. A release that may have been applied
// later ends it at the release's call.
func (h *hold) certain(lease *history.Event) span {
	s := span{lease.Return, lease.Call + ttlOf(lease.Op)}
	for _, list := range [][]*history.Event{h.leases, h.maybe} {
		for _, e := range list {
			if _, extend := e.Op.(*op.LockExtend); extend && e != lease && !e.Before(lease) {
				s.to = min(s.to, max(lease.Call, e.Call)+ttlOf(e.Op))
			}
		}
	}
	for _, e := range h.releases {
		if !e.Before(lease) {
			s.to = min(s.to, e.Call)
		}
	}
	return s
}

// excludes reports whether the two owners can never hold the lock together.
func (h *hold) excludes(b *hold) bool {
	return !(h.shared && b.shared) && !(h.permits > 1 && b.permits > 1)
}

// permits checks that no permit was granted while all permits were certainly held.
func permits(holds map[string]*hold) (found []string) {
	for _, b := range holds {
		if b.permits < 2 {
			continue
		}
		for _, granted := range b.leases {
			if _, extend := granted.Op.(*op.LockExtend); extend {
				continue
			}
			concurrent := []*history.Event{granted}
			for _, a := range holds {
				if lease := a.during(granted); a != b && lease != nil {
					concurrent = append(concurrent, lease)
				}
			}
			if len(concurrent) > int(b.permits) {
				found = append(found, violation("locks", concurrent, "more owners than permits"))
			}
		}
	}
	return found
}

// during returns a lease by which h certainly held the lock throughout the given grant, or nil.
func (h *hold) during(granted *history.Event) *history.Event {
	for _, lease := range h.leases {
		if h.certain(lease).holds(granted.Call, granted.Return) {
			return lease
		}
	}
	return nil
}

// exclusion checks that two owners never certainly held a lock together, and that the lock was
// never granted while another owner certainly held it.
func exclusion(holds map[string]*hold) (found []string) {
	for _, a := range holds {
		for _, lease := range a.leases {
			certain := a.certain(lease)
			for _, b := range holds {
				if b == a || !a.excludes(b) {
					continue
				}
				for _, other := range b.leases {
					if overlap(certain, b.certain(other)) || certain.holds(other.Call, other.Return) {
						found = append(found, violation("locks", []*history.Event{lease, other}, "two owners at a time"))
					}
				}
			}
		}
	}
	return found
}

func overlap(a, b span) bool { return max(a.from, b.from) < min(a.to, b.to) }

// keptAlive checks that an extension within the lease succeeded.
func keptAlive(holds map[string]*hold) (found []string) {
	for _, h := range holds {
		for _, late := range h.refused {
			for _, lease := range h.leases {
				if h.certain(lease).holds(late.Call, late.Return) {
					found = append(found, violation("locks", []*history.Event{lease, late}, "a lease ended early"))
				}
			}
		}
	}
	return found
}

// shown checks that LOCKINFO reported every owner that certainly held the lock.
func shown(events []*history.Event, holds map[string]*hold) (found []string) {
	for _, e := range known(events) {
		if _, info := e.Op.(*op.LockInfo); !info {
			continue
		}
		for _, h := range holds {
			for _, lease := range h.leases {
				if h.certain(lease).holds(e.Call, e.Return) && !sees(e, h, lease.Result.Int) {
					found = append(found, violation("locks", []*history.Event{lease, e}, "LOCKINFO did not see the owner of a held lock"))
				}
			}
		}
	}
	return found
}

func sees(e *history.Event, h *hold, token int64) bool {
	s := e.Result.Lock
	if s == nil || len(s.Holds) > 1 && h.excludes(h) {
		return false
	}
	for _, seen := range s.Holds {
		if string(seen.Owner) == h.owner && int64(seen.Token) == token {
			return true
		}
	}
	return false
}

// newest reports whether the reply must carry the lock's newest token. That is always so for an
// exclusive lock, and for the first request of an owner that shares it.
func (h *hold) newest(e *history.Event) bool {
	if h.excludes(h) {
		return true
	}
	for _, list := range [][]*history.Event{h.leases, h.maybe} {
		for _, other := range list {
			if other.Call < e.Call {
				return false
			}
		}
	}
	return true
}

// tokens checks that each token belongs to one owner of one lock, and that tokens do not decrease
// in real time. The owners map is shared by all locks.
func tokens(events []*history.Event, holds map[string]*hold, owners map[int64]*history.Event) (found []string) {
	var granted []*history.Event
	for _, e := range known(events) {
		if ttlOf(e.Op) > 0 && e.Result.Done {
			granted = append(granted, e)
		}
	}
	owned := granted
	granted = slices.DeleteFunc(slices.Clone(granted), func(e *history.Event) bool { return !holds[ownerOf(e.Op)].newest(e) })
	for _, e := range owned {
		first := owners[e.Result.Int]
		if first == nil {
			owners[e.Result.Int] = e
		} else if ownerOf(first.Op) != ownerOf(e.Op) || !bytes.Equal(first.Op.Target().Key, e.Op.Target().Key) {
			found = append(found, violation("locks", []*history.Event{first, e}, "two owners of one token"))
		}
	}
	var largest *history.Event
	inRealTime(granted, func(e *history.Event) span { return span{e.Call, e.Return} }, func(e *history.Event) {
		if largest == nil || e.Result.Int > largest.Result.Int {
			largest = e
		}
	}, func(e *history.Event) {
		if largest != nil && e.Result.Int < largest.Result.Int {
			found = append(found, violation("locks", []*history.Event{largest, e}, "a token went back"))
		}
	})
	return found
}
