package commands

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"kahuna/commands/command"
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
	state atomic.Pointer[trackingState] // nil while tracking is off
}

// trackingState is the state of CLIENT TRACKING ON. Once it is published, only broken and caching
// change.
type trackingState struct {
	tracking.Options
	client *tracking.Client
	// caching is 'y' or 'n' if CLIENT CACHING applies to the next command. Only the connection's
	// goroutine uses it.
	caching byte
	// broken is set when the client named by Redirect has disconnected.
	broken atomic.Bool
}

// configure turns tracking on or off or changes its options.
func (t *sessionTracking) configure(on bool, want *trackingState) error {
	if !on {
		t.disable()
		return nil
	}
	old := t.state.Load()
	if old == want { // the surrounding transaction is being retried
		return nil
	}
	all := len(want.Prefixes)
	var current *tracking.Options
	if old != nil {
		current = &old.Options
		all += len(old.Prefixes)
	}
	if limit := t.s.h.Limits.Subscriptions; all > limit {
		return resp.Error(fmt.Sprintf("ERR too many prefixes (limit %d)", limit))
	}
	if reason := want.Conflict(current); reason != "" {
		return resp.Error(reason)
	}
	t.switchTo(want)
	return nil
}

// switchTo replaces the tracking state with k. Registered keys stay registered, and no change is
// missed during the switch.
func (t *sessionTracking) switchTo(k *trackingState) {
	old := t.state.Load()
	if k.Broadcast {
		if old != nil {
			k.Prefixes = append(slices.Clone(old.Prefixes), k.Prefixes...)
		} else if len(k.Prefixes) == 0 {
			k.Prefixes = []string{""}
		}
		k.client = tracking.NewBroadcast(t.invalidatePermitted, k.Prefixes)
	} else if old != nil {
		k.client = old.client
	} else {
		k.client = tracking.NewClient(t.invalidate)
	}
	t.state.Store(k)
	if old == nil || old.client != k.client {
		t.s.h.tracking.Add(k.client)
		if old != nil {
			t.s.h.tracking.Remove(old.client)
		}
	}
}

// disable turns tracking off.
func (t *sessionTracking) disable() {
	if k := t.state.Load(); k != nil {
		t.s.h.tracking.Remove(k.client)
		t.state.Store(nil)
	}
}

// redirectID returns the reply of CLIENT GETREDIR.
func (t *sessionTracking) redirectID() int64 {
	if k := t.state.Load(); k != nil {
		return k.Redirect
	}
	return -1
}

// flags returns the tracking flags for CLIENT LIST.
func (t *sessionTracking) flags() (flags string) {
	k := t.state.Load()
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

// reads returns the keys of a command that the session must track.
func (t *sessionTracking) reads(row *command.Row, args [][]byte) (c command.TrackedReads) {
	k, inMulti := t.state.Load(), t.s.txn.multi != nil && t.s.txn.multi.tracking
	switch {
	case k == nil && !inMulti || !row.HasKeys || !row.Has("readonly") && row.Group != "scripting":
		return c
	case inMulti:
	case k.OptIn && k.caching != 'y', k.OptOut && k.caching == 'n':
		return c
	}
	c.InvalidateAfter = inMulti || t.s.txn.interactive != nil || row.KeySpace != 0 && row.KeySpace != op.SpaceKey
	if !c.InvalidateAfter && k.Broadcast {
		return command.TrackedReads{}
	}
	for _, at := range row.KeyIndexes(args) {
		if len(args[at]) <= t.s.h.Limits.NameBytes { // a longer key cannot exist
			c.Keys = append(c.Keys, args[at])
		}
	}
	return c
}

// remember registers the keys of requests before they execute. Call confirm after their replies are
// written.
func (t *sessionTracking) remember(requests ...command.Request) {
	k := t.state.Load()
	if k == nil {
		return
	}
	for i := range requests {
		if c := &requests[i].Reads; len(c.Keys) > 0 && !c.InvalidateAfter && !k.Broadcast {
			t.s.h.tracking.Remember(k.client, c.Keys)
		}
	}
}

func (t *sessionTracking) confirm(requests ...command.Request) {
	k := t.state.Load()
	if k == nil {
		return
	}
	for i := range requests {
		switch c := &requests[i].Reads; {
		case len(c.Keys) == 0:
		case c.InvalidateAfter || k.Broadcast:
			keys := make([]string, len(c.Keys))
			for i, key := range c.Keys {
				keys[i] = string(key)
			}
			t.invalidate(keys)
		default:
			t.s.h.tracking.Confirm(k.client, c.Keys)
		}
	}
}

// confirmBlocked follows the reply of a command that has blocked. In broadcast mode, a change that
// the reply does not reflect may have been reported during the wait, so its keys are reported again.
func (t *sessionTracking) confirmBlocked(row *command.Row, args [][]byte) {
	k := t.state.Load()
	if k == nil || !k.Broadcast || !row.Has("readonly") {
		return
	}
	for _, at := range row.KeyIndexes(args) {
		key := string(args[at])
		if slices.ContainsFunc(k.Prefixes, func(prefix string) bool { return strings.HasPrefix(key, prefix) }) {
			t.invalidate([]string{key})
		}
	}
}

// invalidate sends an invalidation for keys, or for all keys if keys is empty, to the client or its
// redirect target. Any goroutine may call it.
func (t *sessionTracking) invalidate(keys []string) {
	k := t.state.Load()
	if k == nil {
		return
	}
	to := t.s
	if k.Redirect != 0 {
		if to = t.s.h.clients.get(k.Redirect); to == nil {
			t.reportBrokenRedirect(k)
			return
		}
	}
	if to.Conn.Push == nil {
		return
	}
	to.Conn.Push(func(w *resp.Writer) {
		// checked here because it may just have unsubscribed; see drainPushes
		listens := to.pubsub.count(pubsub.Channel) > 0
		switch {
		case w.Proto() == resp.RESP3:
			w.Push(2)
			w.BulkString("invalidate")
		case k.Redirect != 0 && listens:
			w.Push(3)
			w.BulkString("message")
			w.BulkString(invalidationChannel)
		default:
			return // a RESP2 client would mistake it for a reply
		}
		command.Write(w, command.OrNil(keys, len(keys) > 0))
	})
}

// invalidatePermitted is invalidate for broadcast mode. It omits keys for which the user has no
// permission.
func (t *sessionTracking) invalidatePermitted(keys []string) {
	if len(keys) == 0 {
		t.invalidate(nil)
		return
	}
	if keys = t.s.auth.permittedKeys(keys); len(keys) > 0 {
		t.invalidate(keys)
	}
}

func (t *sessionTracking) reportBrokenRedirect(k *trackingState) {
	k.broken.Store(true)
	if t.s.Conn.Push == nil {
		return
	}
	t.s.Conn.Push(func(w *resp.Writer) {
		if w.Proto() == resp.RESP3 {
			w.Push(2)
			w.BulkString("tracking-redir-broken")
			w.Int(k.Redirect)
		}
	})
}
