package checker

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"
)

// LockCommand is the command of a LockRequest.
type LockCommand string

// The commands that change locks.
const (
	Lock        LockCommand = "LOCK"
	LockExtend  LockCommand = "LOCKEXTEND"
	Unlock      LockCommand = "UNLOCK"
	LeaseRevoke LockCommand = "LEASE REVOKE"
)

// LockOutcome is what the client of a LockRequest has learned.
type LockOutcome string

// The outcomes.
const (
	Done      LockOutcome = "done"      // a token, or a release
	Refused   LockOutcome = "refused"   // nil, 0, or a refusal of its REPLACE or HOLDER
	Failed    LockOutcome = "failed"    // another error but UNCERTAIN, or the request was never sent
	Uncertain LockOutcome = "uncertain" // UNCERTAIN, or no reply
)

// LockRequest is a command that a client has sent. Fields that the command lacks are zero.
type LockRequest struct {
	Command     LockCommand
	Lock, Owner string
	TTLMilli    int64
	Lease       int64
	Holder      string
	Mode        string // as LOCKINFO names it
	Waits       bool
	Replace     bool
	Token       int64 // the argument of TOKEN or REPLACE

	Node, Text   string // for messages
	Call, Return time.Duration
	Outcome      LockOutcome
	Granted      int64 // the token in the reply
	// Abandoned is set if LOCKQUEUE has shown the wait, its client has then closed the connection, and
	// an UNLOCK without TOKEN has then had a reply. The owner must have sent no other LOCK.
	Abandoned bool
}

// LockVersion is an entry of KCHANGES ... LOCKS META.
type LockVersion struct {
	TS    int64
	Event string
	Holds map[string]LockHold // by owner
}

// LockHold is a hold in a LockVersion. It has either a TTL or a lease.
type LockHold struct {
	Mode                   string
	Token, TTLMilli, Lease int64
}

// LockChanges checks that a request, an expiry or the end of a lease explains every change of a lock.
// versions has all versions of each lock in order. clock has calls of TIMESTAMP, which relate the
// requests' times to the versions' timestamps.
//
// A request can take effect from its call until its reply, and at any later time if it is Uncertain.
// It may do so several times, for example by a grant and its renewal. One that is Refused or Failed
// has no effect. A LOCK may release its grant, unless a client has received the token.
//
// LockChanges also checks that each token in a reply was granted, and that the last version has no
// hold of an Abandoned wait.
func LockChanges(requests []LockRequest, versions map[string][]LockVersion, clock []Range) (found []string) {
	revoked, byLock := map[int64]bool{}, map[string][]timedRequest{}
	for _, r := range withTimestamps(requests, clock) {
		if r.Command != LeaseRevoke {
			byLock[r.Lock] = append(byLock[r.Lock], r)
		} else if r.Outcome != Refused { // The cluster finishes a revocation that has failed half way.
			revoked[r.Lease] = true
		}
	}
	all := map[string][]LockVersion{}
	for lock := range byLock {
		all[lock] = nil
	}
	maps.Copy(all, versions)
	for _, lock := range slices.Sorted(maps.Keys(all)) {
		h := lockHistory{lock: lock, requests: byLock[lock], revoked: revoked, grants: map[grantID]bool{}}
		var last LockVersion
		for _, v := range all[lock] {
			h.checkVersion(last, v)
			last = v
		}
		h.checkReplies(last)
		found = append(found, h.found...)
	}
	return found
}

// timedRequest is a request that can take effect only at timestamps between after and before.
type timedRequest struct {
	LockRequest
	after, before int64
}

// withTimestamps bounds each request by the last timestamp that was returned before its call, and the
// first that was requested after its reply.
func withTimestamps(requests []LockRequest, clock []Range) (timed []timedRequest) {
	clock = slices.SortedFunc(slices.Values(clock), func(a, b Range) int { return cmp.Compare(a.First, b.First) })
	// Both are ascending: the latest call up to an index, and the earliest return from an index on.
	calls, returns := make([]time.Duration, len(clock)), make([]time.Duration, len(clock))
	latest, earliest := time.Duration(math.MinInt64), time.Duration(math.MaxInt64)
	for i := range clock {
		k := len(clock) - 1 - i
		latest, earliest = max(latest, clock[i].Call), min(earliest, clock[k].Return)
		calls[i], returns[k] = latest, earliest
	}
	for _, r := range requests {
		t := timedRequest{r, 0, math.MaxInt64}
		if i, _ := slices.BinarySearch(returns, r.Call); i > 0 {
			t.after = clock[i-1].First
		}
		if i, _ := slices.BinarySearch(calls, r.Return+1); i < len(clock) && r.Outcome != Uncertain {
			t.before = clock[i].First
		}
		timed = append(timed, t)
	}
	return timed
}

// effectiveAt reports whether the request may have had an effect at a timestamp.
func (r *timedRequest) effectiveAt(ts int64) bool {
	return (r.Outcome == Done || r.Outcome == Uncertain) && r.after < ts && ts < r.before
}

// matches reports whether the request's TOKEN allows it to change a hold.
func (r *timedRequest) matches(h LockHold) bool { return r.Token == 0 || r.Token == h.Token }

// produces reports whether the request can turn its owner's hold was into now. was is zero for a new holder.
func (r *timedRequest) produces(was, now LockHold) bool {
	held, restart := was.Token != 0, was.Token == now.Token
	switch {
	case r.Command == LockExtend:
		return restart && r.matches(was) && now.TTLMilli == r.TTLMilli
	case r.Command != Lock || r.Mode != now.Mode:
		return false
	case held && r.Replace && was.Token != r.Token && was.Token < r.after: // A newer hold may be its own grant.
		return false
	case held && !restart && !r.Replace && was.Mode == now.Mode:
		return false
	case r.Lease != 0:
		return now.Lease == r.Lease
	}
	// An existing hold keeps a longer TTL.
	return now.TTLMilli == r.TTLMilli || now.TTLMilli > r.TTLMilli && now.TTLMilli == was.TTLMilli
}

type grantID struct {
	owner string
	token int64
}

// lockHistory checks one lock.
type lockHistory struct {
	lock     string
	requests []timedRequest
	revoked  map[int64]bool   // by lease
	grants   map[grantID]bool // in the versions so far
	found    []string
}

// has reports whether a request of an owner satisfies f.
func (h *lockHistory) has(owner string, f func(r *timedRequest) bool) bool {
	for i := range h.requests {
		if r := &h.requests[i]; r.Owner == owner && f(r) {
			return true
		}
	}
	return false
}

// checkVersion checks the changes from one version to the next.
func (h *lockHistory) checkVersion(last, v LockVersion) {
	changes := func(owner string) bool {
		return h.has(owner, func(r *timedRequest) bool {
			return r.effectiveAt(v.TS) && r.produces(last.Holds[owner], v.Holds[owner])
		})
	}
	holders := slices.Sorted(maps.Keys(v.Holds))
	// A restart that keeps the TTL does not show whose hold it was.
	if maps.Equal(last.Holds, v.Holds) && !slices.ContainsFunc(holders, changes) {
		h.reject(v.TS, holders, "no request explains the restart of a hold in %+v", v)
	}
	for _, owner := range holders {
		was, now := last.Holds[owner], v.Holds[owner]
		h.grants[grantID{owner, now.Token}] = true
		if was != now && !changes(owner) {
			h.reject(v.TS, []string{owner}, "no request explains the %s at %d, which changed the hold of %s from %+v to %+v", v.Event, v.TS, owner, was, now)
		}
	}
	for _, owner := range slices.Sorted(maps.Keys(last.Holds)) {
		if _, holds := v.Holds[owner]; !holds && !h.ends(owner, last.Holds[owner], v) {
			h.reject(v.TS, []string{owner}, "no request explains the %s at %d, which ended the hold %+v of %s", v.Event, v.TS, last.Holds[owner], owner)
		}
	}
}

// ends reports whether something explains that version v has ended an owner's hold.
func (h *lockHistory) ends(owner string, hold LockHold, v LockVersion) bool {
	switch v.Event {
	case "expiry":
		return true
	case "revoke":
		return h.revoked[hold.Lease]
	}
	if h.has(owner, func(r *timedRequest) bool { return r.Command == Unlock && r.effectiveAt(v.TS) && r.matches(hold) }) {
		return true
	}
	// The release of a grant that no client has received may follow the error that its client got instead.
	received := h.has(owner, func(r *timedRequest) bool { return r.Granted == hold.Token })
	return !received && h.has(owner, func(r *timedRequest) bool {
		return r.Command == Lock && r.effectiveAt(hold.Token) && r.Mode == hold.Mode
	})
}

// checkReplies compares the requests' outcomes with the grants and the last version.
func (h *lockHistory) checkReplies(last LockVersion) {
	for _, r := range h.requests {
		if r.Granted != 0 && !h.grants[grantID{r.Owner, r.Granted}] {
			h.reject(r.Granted, []string{r.Owner}, "%s received the token %d, which no version has", r.Owner, r.Granted)
		}
		if hold, holds := last.Holds[r.Owner]; r.Abandoned && holds {
			h.reject(hold.Token, []string{r.Owner}, "%s has given up its wait, but has the lasting hold %+v", r.Owner, hold)
		}
	}
}

// reject records a violation, with the owners' last requests before a timestamp.
func (h *lockHistory) reject(ts int64, owners []string, format string, args ...any) {
	const shown = 8
	var lines []string
	for _, r := range h.requests {
		if slices.Contains(owners, r.Owner) && r.after < ts {
			lines = append(lines, fmt.Sprintf("\n    %d to %d, at %v on %s: %q: %s %d", r.after, r.before, r.Call, r.Node, r.Text, r.Outcome, r.Granted))
		}
	}
	lines = lines[max(0, len(lines)-shown):]
	h.found = append(h.found, "lock changes: "+h.lock+": "+fmt.Sprintf(format, args...)+strings.Join(lines, ""))
}
