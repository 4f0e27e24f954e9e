package checker

import (
	"testing"
	"time"
)

// lockCase is a valid history, whose times and timestamps are the same numbers. Owner a waits for a shared
// hold and releases it. It then acquires the lock exclusively and extends the hold.
type lockCase struct {
	requests []LockRequest
	versions []LockVersion
}

func newLockCase() *lockCase {
	c := &lockCase{}
	c.send(10, LockRequest{Command: Lock, Mode: "shared", TTLMilli: 700, Waits: true, Outcome: Done, Granted: 15})
	c.change(15, "grant", LockHold{Mode: "shared", Token: 15, TTLMilli: 700})
	c.send(30, LockRequest{Command: Unlock, Token: 15, Outcome: Done})
	c.change(35, "unlock", LockHold{})
	c.send(50, LockRequest{Command: Lock, Mode: "exclusive", Lease: 9, Outcome: Done, Granted: 55})
	c.change(55, "grant", LockHold{Mode: "exclusive", Token: 55, Lease: 9})
	c.send(70, LockRequest{Command: LockExtend, TTLMilli: 800, Outcome: Done, Granted: 55})
	c.change(75, "extend", extended)
	return c
}

// The last hold of a lockCase, and what a copy of its first request makes of it.
var (
	extended  = LockHold{Mode: "exclusive", Token: 55, TTLMilli: 800}
	converted = LockHold{Mode: "shared", Token: 105, TTLMilli: 800}
)

// send adds a request that is open for 10 units of time.
func (c *lockCase) send(call time.Duration, r LockRequest) {
	r.Lock, r.Owner, r.Call, r.Return = "l", "a", call, call+10
	c.requests = append(c.requests, r)
}

// change adds a version. The zero hold stands for a free lock.
func (c *lockCase) change(ts int64, event string, h LockHold) {
	v := LockVersion{TS: ts, Event: event}
	if h.Token != 0 {
		v.Holds = map[string]LockHold{"a": h}
	}
	c.versions = append(c.versions, v)
}

// grantAndRelease adds a wait with an outcome, and a hold that lasts only while the wait is open.
func (c *lockCase) grantAndRelease(outcome LockOutcome, ttl, lease int64) {
	c.change(90, "expiry", LockHold{})
	c.send(100, LockRequest{Command: Lock, Mode: "exclusive", TTLMilli: ttl, Lease: lease, Waits: true, Outcome: outcome})
	c.change(103, "grant", LockHold{Mode: "exclusive", Token: 103, TTLMilli: ttl, Lease: lease})
	c.change(106, "unlock", LockHold{})
}

func TestLockChanges(t *testing.T) {
	for name, test := range map[string]struct {
		plant func(c *lockCase)
		want  string
	}{
		"valid":           {func(*lockCase) {}, ""},
		"late conversion": {func(c *lockCase) { c.change(105, "grant", converted) }, "the grant at 105"},
		"uncertain conversion": {func(c *lockCase) {
			c.requests[0].Outcome = Uncertain
			c.change(105, "grant", converted)
		}, ""},
		"uncertain, but with REPLACE": {func(c *lockCase) {
			c.send(90, LockRequest{Command: Lock, Mode: "shared", TTLMilli: 700, Replace: true, Token: 15, Outcome: Uncertain})
			c.change(105, "grant", converted)
		}, "the grant at 105"},
		"late restart":    {func(c *lockCase) { c.change(105, "extend", extended) }, "the restart"},
		"late attachment": {func(c *lockCase) { c.change(105, "extend", c.versions[2].Holds["a"]) }, "the extend at 105"},
		"late release":    {func(c *lockCase) { c.change(105, "unlock", LockHold{}) }, "the unlock at 105"},
		"uncertain release of another token": {func(c *lockCase) {
			c.requests[1].Outcome = Uncertain
			c.change(105, "unlock", LockHold{})
		}, "the unlock at 105"},
		"release of a received token": {func(c *lockCase) {
			c.requests[2].Outcome = Uncertain
			c.change(105, "unlock", LockHold{})
		}, "the unlock at 105"},
		"before the call":       {func(c *lockCase) { c.requests[1].Call = 38 }, "the unlock at 35"},
		"another TTL":           {func(c *lockCase) { c.requests[0].TTLMilli = 701 }, "the grant at 15"},
		"another lease":         {func(c *lockCase) { c.requests[2].Lease = 8 }, "the grant at 55"},
		"token without a grant": {func(c *lockCase) { c.requests[3].Granted = 56 }, "which no version has"},
		"expiry":                {func(c *lockCase) { c.change(105, "expiry", LockHold{}) }, ""},
		"client has gone":       {func(c *lockCase) { c.grantAndRelease(Uncertain, 900, 0) }, ""},
		"held on a lease":       {func(c *lockCase) { c.grantAndRelease(Failed, 0, 8) }, "the grant at 103"},
		"held despite an error": {func(c *lockCase) { c.grantAndRelease(Failed, 900, 0) }, "the grant at 103"},
		"held despite nil":      {func(c *lockCase) { c.grantAndRelease(Refused, 0, 8) }, "the grant at 103"},
		"revoked": {func(c *lockCase) {
			c.requests[3] = LockRequest{Command: LeaseRevoke, Lease: 9, Outcome: Done}
			c.versions[3] = LockVersion{TS: 75, Event: "revoke"}
		}, ""},
		"revoked by a previous holder": {func(c *lockCase) {
			c.requests[3] = LockRequest{Command: LeaseRevoke, Lease: 9, Outcome: Refused}
			c.versions[3] = LockVersion{TS: 75, Event: "revoke"}
		}, "the revoke at 75"},
		"abandoned": {func(c *lockCase) {
			c.grantAndRelease(Uncertain, 0, 8)
			c.requests[4].Abandoned = true
			c.versions = c.versions[:len(c.versions)-1]
		}, "lasting hold"},
	} {
		t.Run(name, func(t *testing.T) {
			var clock []Range
			for at := range time.Duration(120) {
				clock = append(clock, Range{Call: at, Return: at, First: int64(at), N: 1})
			}
			c := newLockCase()
			test.plant(c)
			expectViolation(t, LockChanges(c.requests, map[string][]LockVersion{"l": c.versions}, clock), test.want)
		})
	}
}
