package commands

import (
	"fmt"
	"slices"
	"sync/atomic"

	"kahuna/internal/op"
	"kahuna/internal/redis/pubsub"
	"kahuna/internal/redis/resp"
	"kahuna/internal/redis/tracking"
)

// sessionTracking implements client-side caching (CLIENT TRACKING) for a session.
//
// Guarantee: if a client has received the reply to a read, and a write to that key which the reply
// does not reflect has been acknowledged on any node, then the client receives an invalidation for
// the key, or for all keys, within the bound that Options.Follow provides. Three rules ensure this:
//
//   - A key is registered before it is read (Table.Remember) and checked again after the reply is
//     written (Table.Confirm). Pushed data follows the replies that were written before it.
//   - A tracking session does not read from follower replicas, which may be older than an
//     invalidation that was already sent.
//   - Some reads are invalidated right after their reply: reads inside BEGIN, whose snapshot may
//     predate the registration; reads of locks and sequences, whose changes are not reported; and
//     reads in a MULTI that contains CLIENT TRACKING. Range reads have no key to invalidate.
type sessionTracking struct {
	s     *Session
	cache atomic.Pointer[cache] // nil while tracking is off
}

// trackingState is the state of CLIENT TRACKING ON. Once it is published, only broken and caching
// change.
type cache struct {
	tracking.Options
	client *tracking.Client
	// caching is 'y' or 'n' if CLIENT CACHING applies to the next command. Only the connection's
	// goroutine uses it.
	given byte
	// broken is set when the client named by Redirect has disconnected.
	broken atomic.Bool
}

// toCache is what a session that tracks is about to read.
type toCache struct {
	keys [][]byte
	late bool // it can't be noted before it is read, and is told behind the reply
}

// track begins, changes or ends the session's tracking.
func (t *sessionTracking) track(w *resp.Writer, on bool, want *cache) {
	if !on {
		t.untrack()
		w.SimpleString("OK")
		return
	}
	old := t.cache.Load()
	if old == want { // the transaction around it is run again
		w.SimpleString("OK")
		return
	}
	all := len(want.Prefixes)
	var current *tracking.Options
	if old != nil {
		current = &old.Options
		all += len(old.Prefixes)
	}
	if limit := t.s.h.limits.Subscriptions; all > limit {
		w.Error(fmt.Sprintf("ERR too many prefixes (limit %d)", limit))
		return
	}
	if reason := want.Conflict(current); reason != "" {
		w.Error(reason)
		return
	}
	t.turnTo(want)
	w.SimpleString("OK")
}

// turnTo puts a tracking in place of the one before. What was noted stays so, and nothing is missed between the two.
func (t *sessionTracking) turnTo(k *cache) {
	old := t.cache.Load()
	if k.Broadcast {
		if old != nil {
			k.Prefixes = append(slices.Clone(old.Prefixes), k.Prefixes...)
		} else if len(k.Prefixes) == 0 {
			k.Prefixes = []string{""}
		}
		k.client = tracking.NewBroadcast(t.tellChangesOf, k.Prefixes)
	} else if old != nil {
		k.client = old.client
	} else {
		k.client = tracking.NewClient(t.invalidate)
	}
	t.cache.Store(k)
	if old == nil || old.client != k.client {
		t.s.h.tracking.Add(k.client)
		if old != nil {
			t.s.h.tracking.Remove(old.client)
		}
	}
}

// untrack ends the session's tracking.
func (t *sessionTracking) untrack() {
	if k := t.cache.Load(); k != nil {
		t.s.h.tracking.Remove(k.client)
		t.cache.Store(nil)
	}
}

// redirectsTo is who is told instead of this client: 0 for nobody else, -1 when it does not track.
func (t *sessionTracking) redirectsTo() int64 {
	if k := t.cache.Load(); k != nil {
		return k.Redirect
	}
	return -1
}

// trackingFlags are those of CLIENT LIST.
func (t *sessionTracking) trackingFlags() (flags string) {
	k := t.cache.Load()
	if k == nil {
		return ""
	}
	flags = "t"
	if k.broken.Load() {
		flags += "R"
	}
	if k.Broadcast {
		flags += "B"
	}
	return flags
}

// reads are the keys that a command reads, as far as the session wants to hear of them.
func (t *sessionTracking) reads(row *Command, args [][]byte) (c toCache) {
	k, turns := t.cache.Load(), t.s.txn.multi != nil && t.s.txn.multi.tracking
	switch {
	case k == nil && !turns || !row.routed || !row.has("readonly") && row.NumKeysAt == 0:
		return c
	case turns:
	case k.OptIn && k.given != 'y', k.OptOut && k.given == 'n':
		return c
	}
	c.late = turns || t.s.txn.interactive != nil || row.KeySpace != 0 && row.KeySpace != op.SpaceKey
	if !c.late && k.Broadcast {
		return toCache{}
	}
	for _, at := range row.names(args) {
		if len(args[at]) <= t.s.h.limits.NameBytes { // no key has a longer name
			c.keys = append(c.keys, args[at])
		}
	}
	return c
}

// note is called before requests are executed, confirm when their replies are written.
func (t *sessionTracking) note(requests ...request) {
	k := t.cache.Load()
	if k == nil {
		return
	}
	for i := range requests {
		if c := &requests[i].reads; len(c.keys) > 0 && !c.late && !k.Broadcast {
			t.s.h.tracking.Remember(k.client, c.keys)
		}
	}
}

func (t *sessionTracking) confirm(requests ...request) {
	k := t.cache.Load()
	if k == nil {
		return
	}
	for i := range requests {
		switch c := &requests[i].reads; {
		case len(c.keys) == 0:
		case c.late || k.Broadcast:
			keys := make([]string, len(c.keys))
			for i, key := range c.keys {
				keys[i] = string(key)
			}
			t.invalidate(keys)
		default:
			t.s.h.tracking.Confirm(k.client, c.keys)
		}
	}
}

// invalidate tells the client, or whom it has named, that keys may have changed; none: all may have. Any goroutine may call it.
func (t *sessionTracking) invalidate(keys []string) {
	k := t.cache.Load()
	if k == nil {
		return
	}
	to := t.s
	if k.Redirect != 0 {
		if to = t.s.h.clients.get(k.Redirect); to == nil {
			t.redirectionIsBroken(k)
			return
		}
	}
	if to.conn.Push == nil {
		return
	}
	to.conn.Push(func(w *resp.Writer) {
		listens := to.pubsub.subs[pubsub.Channel].Load()+to.pubsub.subs[pubsub.Pattern].Load() > 0 // asked here, for it may just have stopped: see Session.collect
		switch {
		case w.Proto() == resp.RESP3:
			w.Push(2)
			w.BulkString("invalidate")
		case k.Redirect != 0 && listens:
			w.Push(3)
			w.BulkString("message")
			w.BulkString(invalidations)
		default:
			return // there is no way to tell it
		}
		if len(keys) == 0 {
			w.Null()
			return
		}
		writeStrings(w, keys)
	})
}

// tellChangesOf tells a client that hears of all keys with some prefix of those that its user has any right to.
func (t *sessionTracking) tellChangesOf(keys []string) {
	if len(keys) == 0 {
		t.invalidate(nil)
		return
	}
	if keys = t.s.auth.mayTouch(keys); len(keys) > 0 {
		t.invalidate(keys)
	}
}

func (t *sessionTracking) redirectionIsBroken(k *cache) {
	k.broken.Store(true)
	if t.s.conn.Push == nil {
		return
	}
	t.s.conn.Push(func(w *resp.Writer) {
		if w.Proto() == resp.RESP3 {
			w.Push(2)
			w.BulkString("tracking-redir-broken")
			w.Int(k.Redirect)
		}
	})
}
