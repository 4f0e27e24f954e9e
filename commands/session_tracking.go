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
//
// A session's own writes do not wait for Options.Follow. The session collects their keys in
// Client.Written, and invalidates them right behind the reply of the write, EXEC or COMMIT, as Redis does.
// It also invalidates them for the node's other clients, because a connection pool shares one cache.
// Options.Follow reports the same writes again later, which does no harm.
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
	if old == nil {
		t.s.Written = new(command.Written)
	}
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
		t.s.Written = nil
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

// noteBlocking notes the keys of a blocking write, whose operations run outside the session.
func (t *sessionTracking) noteBlocking(r *command.Request, args [][]byte) {
	if t.s.Written == nil || r.Block == nil || !r.Row.Has("write") {
		return
	}
	for _, key := range (&commandLine{r.Row, args, t.s.database()}).appendKeys(nil) {
		t.s.Written.NoteKey(key)
	}
}

// reportWrites invalidates the keys that the session has written. Call it after each reply. It does
// nothing for the elements of EXEC's reply, or before COMMIT.
func (t *sessionTracking) reportWrites(w *resp.Writer) {
	s := t.s
	if s.Written == nil || s.directExecution != nil || s.txn.interactive != nil {
		return
	}
	keys, all := s.Written.Take()
	if len(keys) == 0 && !all {
		return
	}
	k := t.state.Load()
	notify, inline := t.invalidate, false
	switch {
	case k.NoLoop:
		notify = nil
	case k.Redirect == 0 && w.Proto() == resp.RESP3 && s.replyMode == nil && !s.block.muted:
		// Pushed data would follow all replies of the pipeline, and the client may act on this one earlier.
		notify, inline = func(keys []string) { writeInvalidation(w, keys) }, true
	}
	if all {
		s.h.tracking.WroteAny(k.client, notify)
	} else {
		s.h.tracking.Wrote(k.client, keys, notify)
	}
	// If Options.Follow has reported the write first, the table no longer had the key, and its invalidation
	// is among the pushed data. That data may now precede the reply of a later read, which confirm allows
	// for. Broadcast mode has no such protection, and needs none, because the table keeps its prefixes.
	if inline && !k.Broadcast {
		s.drainPushes()
	}
}

// afterDirect follows the reply of a direct command, which may have ended a transaction.
func (t *sessionTracking) afterDirect(row *command.Row, w *resp.Writer) {
	if row.Name == "exec" || row.Name == "commit" {
		t.reportWrites(w)
	} else if t.s.txn.interactive == nil {
		t.s.Written.Take() // The writes were rolled back.
	}
}

// writeInvalidation writes the RESP3 invalidation for keys, or for all keys if there are none.
func writeInvalidation(w *resp.Writer, keys []string) {
	w.Push(2)
	w.BulkString("invalidate")
	command.Write(w, command.OrNil(keys, len(keys) > 0))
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
			writeInvalidation(w, keys)
		case k.Redirect != 0 && listens:
			w.Push(3)
			w.BulkString("message")
			w.BulkString(invalidationChannel)
			command.Write(w, command.OrNil(keys, len(keys) > 0))
		default: // a RESP2 client would mistake it for a reply
		}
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
