package commands

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	cluster "kahuna/internal/cluster/node"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/internal/redis/tracking"
)

// Client side caching (CLIENT TRACKING): a client is told when what it has read may have changed, whichever node it was changed through.
//
// What holds: when a client has the reply to a read, and a write of the key that the reply does not show was acknowledged anywhere, then an
// invalidation for the key, or for everything, follows within what cluster.FollowKeys promises. For that
//
//   - a key is noted before it is read (Table.Remember), and what has become of it is looked up after the reply was written
//     (Table.Confirm): data that is pushed follows the replies that were written before it;
//   - a session that tracks does not read from replicas, which may be behind what was told already;
//   - what is read from a state older than the note, inside BEGIN, is told right behind the reply, and so is what is not told when it changes:
//     locks and sequences. (Ranges of keys have no key that could be told.) So is what a MULTI reads that has a CLIENT TRACKING.

// cache is a session's tracking. It is never changed while others may see it, except for what is atomic; given belongs to the
// connection's goroutine.
type cache struct {
	client    *tracking.Client
	broadcast bool
	optIn     bool
	optOut    bool
	noLoop    bool
	redirect  int64    // the client that is told; 0: this one
	prefixes  []string // with broadcast
	given     byte     // CLIENT CACHING was said for the next command: 'y' or 'n'
	broken    atomic.Bool
}

// invalidations is the channel of those who are told in RESP2.
const invalidations = "__redis__:invalidate"

func trackingRows(flags string) []Command {
	return []Command{
		{Name: "tracking", Arity: -3, Flags: flags, Syntax: "ON | OFF [REDIRECT client-id] [PREFIX prefix [PREFIX prefix ...]] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]", Since: "6.0.0", Complexity: "O(1). Some options may introduce additional complexity.",
			Summary: "Tells this client, or another one of this node, which keys it has read may have changed, through whichever node.", direct: directClientTracking},
		{Name: "trackinginfo", Arity: 2, Flags: flags, Since: "6.2.0", Complexity: "O(1)", Summary: "How this client's reads are tracked.", parse: parseTrackingInfo},
		{Name: "caching", Arity: 3, Flags: flags, Syntax: "YES | NO", Since: "6.0.0", Complexity: "O(1)", Summary: "Whether the reads of the next command, or transaction, are tracked, for clients with OPTIN or OPTOUT.", direct: directClientCaching},
		{Name: "getredir", Arity: 2, Flags: flags, Since: "6.0.0", Complexity: "O(1)", Summary: "Which client is told of changes: 0 for this one, -1 when reads are not tracked.", parse: parseGetRedir},
	}
}

// now runs a command that acts on the session right away; inside MULTI it takes its turn.
func (s *Session) now(x *execution, run func(w *resp.Writer)) {
	if s.multi != nil {
		row, _, _ := s.h.table.resolve(x.args)
		s.enqueue(x, row, request{local: func(c *call) { run(c.w) }})
		return
	}
	run(x.w)
}

func directClientTracking(s *Session, x *execution) {
	p := parser{h: s.h, args: x.args[2:]}
	on := p.next()
	want := p.trackingOptions()
	switch {
	case p.err != "":
	case equalFold(on, "ON"), equalFold(on, "OFF"):
		if s.multi != nil {
			s.multi.tracking = true
		}
		s.now(x, func(w *resp.Writer) { s.track(w, equalFold(on, "ON"), want) })
		return
	default:
		p.fail(errSyntax)
	}
	s.now(x, func(w *resp.Writer) { w.Error(p.err) })
}

// trackingOptions takes what follows ON or OFF.
func (p *parser) trackingOptions() *cache {
	k := &cache{}
	for p.more() {
		switch {
		case len(p.args) > 1 && p.is("REDIRECT"):
			if k.redirect != 0 {
				p.fail(errManyRedirects)
			}
			if k.redirect = p.int(); p.err == "" && p.h.session(k.redirect) == nil {
				p.fail(errNoRedirect)
			}
		case len(p.args) > 1 && p.is("PREFIX"):
			k.prefixes = append(k.prefixes, string(p.anyName()))
		case p.is("BCAST"):
			k.broadcast = true
		case p.is("OPTIN"):
			k.optIn = true
		case p.is("OPTOUT"):
			k.optOut = true
		case p.is("NOLOOP"):
			k.noLoop = true
		default:
			p.fail(errSyntax)
		}
	}
	return k
}

// track begins, changes or ends the session's tracking.
func (s *Session) track(w *resp.Writer, on bool, want *cache) {
	if !on {
		s.untrack()
		w.SimpleString("OK")
		return
	}
	old := s.cache.Load()
	if old == want { // the transaction around it is run again
		w.SimpleString("OK")
		return
	}
	all := len(want.prefixes)
	if old != nil {
		all += len(old.prefixes)
	}
	if limit := s.h.limits.Subscriptions; all > limit {
		w.Error(fmt.Sprintf("ERR too many prefixes (limit %d)", limit))
		return
	}
	if reason := want.refusal(old); reason != "" {
		w.Error(reason)
		return
	}
	s.turnTo(want)
	w.SimpleString("OK")
}

// refusal is why a session that has a tracking, or nil, can't have this one.
func (k *cache) refusal(old *cache) string {
	if old == nil {
		old = &cache{broadcast: k.broadcast}
	}
	switch {
	case !k.broadcast && len(k.prefixes) > 0:
		return errPrefixes
	case k.broadcast != old.broadcast:
		return errSwitchBroadcast
	case k.broadcast && (k.optIn || k.optOut):
		return errBroadcastOpt
	case k.optIn && k.optOut:
		return errOptBoth
	case k.optIn && old.optOut, k.optOut && old.optIn:
		return errSwitchOpt
	}
	for i, prefix := range k.prefixes {
		if other, does := overlaps(prefix, old.prefixes); does {
			return "ERR Prefix '" + prefix + "' overlaps with an existing prefix '" + other + "'. Prefixes for a single client must not overlap."
		}
		if other, does := overlaps(prefix, k.prefixes[i+1:]); does {
			return "ERR Prefix '" + prefix + "' overlaps with another provided prefix '" + other + "'. Prefixes for a single client must not overlap."
		}
	}
	return ""
}

func overlaps(prefix string, others []string) (which string, does bool) {
	i := slices.IndexFunc(others, func(o string) bool { return strings.HasPrefix(o, prefix) || strings.HasPrefix(prefix, o) })
	if i < 0 {
		return "", false
	}
	return others[i], true
}

// turnTo puts a tracking in place of the one before. What was noted stays so, and nothing is missed between the two.
func (s *Session) turnTo(k *cache) {
	old := s.cache.Load()
	if k.broadcast {
		if old != nil {
			k.prefixes = append(slices.Clone(old.prefixes), k.prefixes...)
		} else if len(k.prefixes) == 0 {
			k.prefixes = []string{""}
		}
		k.client = tracking.NewBroadcast(s.tellChangesOf, k.prefixes)
	} else if old != nil {
		k.client = old.client
	} else {
		k.client = tracking.NewClient(s.invalidate)
	}
	s.cache.Store(k)
	if old == nil || old.client != k.client {
		s.h.tracking.Add(k.client)
		if old != nil {
			s.h.tracking.Remove(old.client)
		}
	}
}

// untrack ends the session's tracking.
func (s *Session) untrack() {
	if k := s.cache.Load(); k != nil {
		s.h.tracking.Remove(k.client)
		s.cache.Store(nil)
	}
}

func directClientCaching(s *Session, x *execution) {
	yes, k, err := equalFold(x.args[2], "YES"), s.cache.Load(), ""
	switch {
	case k == nil:
		err = errNotTracking
	case yes && !k.optIn:
		err = errCachingYes
	case !yes && !equalFold(x.args[2], "NO"):
		err = errSyntax
	case !yes && !k.optOut:
		err = errCachingNo
	default:
		k.given = lower(x.args[2])[0]
	}
	s.now(x, func(w *resp.Writer) {
		if err != "" {
			w.Error(err)
			return
		}
		w.SimpleString("OK")
	})
}

// spent ends what CLIENT CACHING has said, when a command was it about.
func (k *cache) spent(s *Session, row *Command) {
	if s.multi == nil && row.parent != "client" {
		k.given = 0
	}
}

func parseTrackingInfo(*parser) request {
	return request{local: func(c *call) {
		k := c.s.cache.Load()
		flags, redirect := []string{"off"}, int64(-1)
		var prefixes []string
		if k != nil {
			flags, redirect, prefixes = k.flags(), k.redirect, k.prefixes
		}
		c.w.Map(3)
		c.w.BulkString("flags")
		c.w.Set(len(flags))
		for _, f := range flags {
			c.w.BulkString(f)
		}
		c.w.BulkString("redirect")
		c.w.Int(redirect)
		c.w.BulkString("prefixes")
		writeStrings(c.w, prefixes)
	}}
}

func (k *cache) flags() []string {
	flags := []string{"on"}
	add := func(is bool, name string) {
		if is {
			flags = append(flags, name)
		}
	}
	add(k.broadcast, "bcast")
	add(k.optIn, "optin")
	add(k.optIn && k.given == 'y', "caching-yes")
	add(k.optOut, "optout")
	add(k.optOut && k.given == 'n', "caching-no")
	add(k.noLoop, "noloop")
	add(k.broken.Load(), "broken_redirect")
	return flags
}

func parseGetRedir(*parser) request {
	return request{local: func(c *call) { c.w.Int(c.s.redirectsTo()) }}
}

// redirectsTo is who is told instead of this client: 0 for nobody else, -1 when it does not track.
func (s *Session) redirectsTo() int64 {
	if k := s.cache.Load(); k != nil {
		return k.redirect
	}
	return -1
}

// trackingFlags are those of CLIENT LIST.
func (s *Session) trackingFlags() (flags string) {
	k := s.cache.Load()
	if k == nil {
		return ""
	}
	flags = "t"
	if k.broken.Load() {
		flags += "R"
	}
	if k.broadcast {
		flags += "B"
	}
	return flags
}

// toCache is what a session that tracks is about to read.
type toCache struct {
	keys [][]byte
	late bool // it can't be noted before it is read, and is told behind the reply
}

// reads are the keys that a command reads, as far as the session wants to hear of them.
func (s *Session) reads(row *Command, args [][]byte) (c toCache) {
	k, turns := s.cache.Load(), s.multi != nil && s.multi.tracking
	switch {
	case k == nil && !turns || !row.routed || !row.has("readonly") && row.NumKeysAt == 0:
		return c
	case turns:
	case k.optIn && k.given != 'y', k.optOut && k.given == 'n':
		return c
	}
	c.late = turns || s.txn != nil || row.KeySpace != 0 && row.KeySpace != op.SpaceKey
	if !c.late && k.broadcast {
		return toCache{}
	}
	for _, at := range row.names(args) {
		if len(args[at]) <= s.h.limits.NameBytes { // no key has a longer name
			c.keys = append(c.keys, args[at])
		}
	}
	return c
}

// note is called before requests are executed, confirm when their replies are written.
func (s *Session) note(requests ...request) {
	k := s.cache.Load()
	if k == nil {
		return
	}
	for i := range requests {
		if c := &requests[i].reads; len(c.keys) > 0 && !c.late && !k.broadcast {
			s.h.tracking.Remember(k.client, c.keys)
		}
	}
}

func (s *Session) confirm(requests ...request) {
	k := s.cache.Load()
	if k == nil {
		return
	}
	for i := range requests {
		switch c := &requests[i].reads; {
		case len(c.keys) == 0:
		case c.late || k.broadcast:
			keys := make([]string, len(c.keys))
			for i, key := range c.keys {
				keys[i] = string(key)
			}
			s.invalidate(keys)
		default:
			s.h.tracking.Confirm(k.client, c.keys)
		}
	}
}

// invalidate tells the client, or whom it has named, that keys may have changed; none: all may have. Any goroutine may call it.
func (s *Session) invalidate(keys []string) {
	k := s.cache.Load()
	if k == nil {
		return
	}
	to := s
	if k.redirect != 0 {
		if to = s.h.session(k.redirect); to == nil {
			s.redirectionIsBroken(k)
			return
		}
	}
	if to.conn.Push == nil {
		return
	}
	to.conn.Push(func(w *resp.Writer) {
		listens := to.subs[0].Load()+to.subs[1].Load() > 0 // asked here, for it may just have stopped: see Session.collect
		switch {
		case w.Proto() == resp.RESP3:
			w.Push(2)
			w.BulkString("invalidate")
		case k.redirect != 0 && listens:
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
func (s *Session) tellChangesOf(keys []string) {
	if len(keys) == 0 {
		s.invalidate(nil)
		return
	}
	if keys = s.mayTouch(keys); len(keys) > 0 {
		s.invalidate(keys)
	}
}

func (s *Session) redirectionIsBroken(k *cache) {
	k.broken.Store(true)
	if s.conn.Push == nil {
		return
	}
	s.conn.Push(func(w *resp.Writer) {
		if w.Proto() == resp.RESP3 {
			w.Push(2)
			w.BulkString("tracking-redir-broken")
			w.Int(k.redirect)
		}
	})
}

// newTracking makes the table of who has cached what, which is told of changes when there is anybody.
func (h *Handler) newTracking(follow func(cluster.KeyListener) (stop func())) *tracking.Table {
	var table *tracking.Table
	begin := func() func() { return follow(table) }
	if follow == nil {
		begin = nil
	}
	table = tracking.New(h.limits.TrackedKeys, begin)
	return table
}
