package commands

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/cluster/invalidation"
	"kahuna/internal/op"
	"kahuna/internal/redis/auth"
	"kahuna/internal/redis/cursor"
	"kahuna/internal/redis/pubsub"
	"kahuna/internal/redis/resp"
	"kahuna/internal/redis/script"
	"kahuna/internal/redis/stats"
	"kahuna/internal/redis/tracking"
)

// Options are what a Handler needs. Backend, Now, Rand, After, Hub, Cluster and Auth.Store are required.
type Options struct {
	Backend  Backend
	History  History // of SNAPSHOT; nil only where no client uses it
	Feed     Feed    // of KCHANGES; nil only where no client uses it
	Limits   Limits
	Now      func() time.Time                     // wall time: TIME, the age of connections, the overflow check of expiries
	Rand     func() uint64                        // SCAN cursors, RANDOMKEY
	Settings func() []Setting                     // of CONFIG GET; nil only where no client uses it
	Tunables []Tunable                            // of CONFIG SET, beside those that the package has itself
	After    func(time.Duration) <-chan time.Time // as time.After
	Events   string                               // the setting notify-keyspace-events; one that is not valid is as none
	Hub      *pubsub.Hub                          // of this node
	// Follow has CLIENT TRACKING told which keys change anywhere, until stop is called. nil only where no client uses it.
	Follow  func(l invalidation.Listener) (stop func())
	Scripts ScriptOptions
	Auth    auth.Options

	Cluster   Cluster
	Operators Operators // of NODE and PARTITION; nil only where no client uses them
	Backups   Backups   // of BACKUP; nil only where no client uses it
}

// Handler makes sessions and holds what they share: the command table, the cursors of SCAN, and the list of clients. It is
// safe for concurrent use.
type Handler struct {
	backend  Backend
	history  History
	feed     Feed
	limits   Limits
	now      func() time.Time
	rand     func() uint64
	settings func() []Setting
	tunables []Tunable
	after    func(time.Duration) <-chan time.Time

	cluster   Cluster
	operators Operators
	backups   Backups

	table    *table
	clients  clientList
	auth     *auth.Service
	stats    *stats.Stats
	cursors  *cursor.Table
	hub      *pubsub.Hub
	tracking *tracking.Table
	lua      *script.Engine
	scripts  *script.Cache
	events   notifications
	pause    pause

	scriptLog   func(level int, line string)
	recordError func(text string) // stats.Errors.Record, bound once so that Serve does not allocate
}

// NewHandler returns a Handler. It starts no goroutines and needs no closing.
func NewHandler(o Options) *Handler {
	h := &Handler{
		backend: o.Backend, history: o.History, feed: o.Feed, hub: o.Hub,
		cluster: o.Cluster, operators: o.Operators, backups: o.Backups,
		now: o.Now, rand: o.Rand, after: o.After,
		limits: o.Limits.withDefaults(), settings: o.Settings, scriptLog: o.Scripts.Log,
		table: newTable(), stats: stats.New(), clients: clientList{byID: map[int64]*Session{}},
	}
	h.table.each(func(row *Command) { row.stats = h.stats.Register(row.fullName()) })
	h.recordError = h.stats.Errors.Record
	h.auth = auth.New(o.Auth, auth.Deps{Catalog: h.table.catalog(), Now: o.Now, After: o.After, Rand: o.Rand, OnLoad: h.closeUnauthorized})
	h.cursors = cursor.New(h.limits.ScanPositions, o.Rand)
	h.tracking = h.newTracking(o.Follow)
	h.lua = script.New(script.Options{Limits: o.Scripts.Limits, Now: o.Now, Rand: o.Rand, Version: o.Scripts.Version})
	h.scripts = script.NewCache(h.lua, o.Scripts.Store, o.Scripts.CacheBytes)
	h.tunables = append(builtinTunables(h), o.Tunables...)
	classes, _ := parseEvents(o.Events)
	h.events.classes.Store(classes)
	return h
}

// Auth returns the service that holds the users.
func (h *Handler) Auth() *auth.Service { return h.auth }

// Stats returns the command statistics of this node.
func (h *Handler) Stats() *stats.Stats { return h.stats }

// closeUnauthorized runs after the users have changed. It closes the connections of deleted users,
// and of subscribers that have lost permission for one of their channels.
func (h *Handler) closeUnauthorized(deleted bool) {
	if deleted {
		for _, s := range h.clients.all() {
			if !s.auth.dismissing.Load() && s.auth.entry.Load().User() == nil {
				s.cut()
			}
		}
	}
	h.hub.Each(func(sub *pubsub.Subscriber, kind pubsub.Kind, name string) {
		if s, ok := sub.Owner.(*Session); ok && !s.auth.dismissing.Load() && !s.auth.mayHear([]byte(name), kind == pubsub.Pattern) {
			s.cut()
		}
	})
}

// Conn is what a session knows of its connection.
type Conn struct {
	ID     int64  // unique on this node, from 1, rising
	Remote string // address and port
	Local  string
	// Cluster tells that the client came by the port for cluster-aware clients, which may be told to go elsewhere.
	Cluster bool
	Kill    func() // closes the connection from outside; it must not wait. May be nil
	// Flush sends the replies that Serve has written so far and empties its Writer. Serve calls it between replies when
	// many bytes have gathered. May be nil.
	Flush func() error
	// Push sends data beside the replies, from any goroutine, and does not wait; nil: nothing is pushed. Collect moves what
	// was pushed and not sent yet into the Writer of the Serve that runs. See server.ConnInfo.
	Push    func(fn func(w *resp.Writer))
	Collect func()
	// Suspend is for a command that blocks: Serve returns right after, and the server calls Resume once resume was called. interrupt is
	// called when the client goes. nil: such a command waits inside Serve. See server.ConnInfo.
	Suspend func(interrupt func(cause error)) (resume func())
}

// Open makes the session of a new connection. Close it.
func (h *Handler) Open(conn Conn) *Session {
	s := &Session{h: h, conn: conn}
	s.auth.s, s.txn.s, s.pubsub.s, s.tracking.s, s.info.s = s, s, s, s, s
	s.info.since = h.now()
	s.info.seen.Store(s.info.since.UnixMilli())
	s.info.queued.Store(-1)
	s.auth.becomeDefault()
	h.clients.add(s)
	return s
}

// clientList is the set of open sessions.
type clientList struct {
	opened atomic.Int64 // sessions opened since the start or CONFIG RESETSTAT

	mu   sync.Mutex // guards byID
	byID map[int64]*Session
}

func (l *clientList) add(s *Session) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.byID[s.conn.ID] = s
	l.opened.Add(1)
}

func (l *clientList) remove(s *Session) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byID[s.conn.ID] == s {
		delete(l.byID, s.conn.ID)
	}
}

// get returns the session with the given connection ID, or nil.
func (l *clientList) get(id int64) *Session {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.byID[id]
}

// all returns the sessions that have not been killed, ordered by ID.
func (l *clientList) all() []*Session {
	l.mu.Lock()
	all := make([]*Session, 0, len(l.byID))
	for _, s := range l.byID {
		if !s.wasCut.Load() {
			all = append(all, s)
		}
	}
	l.mu.Unlock()
	slices.SortFunc(all, func(a, b *Session) int { return int(a.conn.ID - b.conn.ID) })
	return all
}

// resolveAsOf turns an ASOF to a timestamp, at least 1.
func (h *Handler) resolveAsOf(ctx context.Context, a asof) (op.Timestamp, error) {
	if a.beforeNow == 0 {
		return a.at, nil
	}
	now, err := h.backend.Timestamps(ctx, 1)
	if err != nil {
		return 0, err
	}
	if a.beforeNow < -int64(op.MaxTimestamp) {
		return 1, nil
	}
	return max(now.Add(a.beforeNow), 1), nil
}

// newTracking makes the table of who has cached what, which is told of changes when there is anybody.
func (h *Handler) newTracking(follow func(invalidation.Listener) (stop func())) *tracking.Table {
	var table *tracking.Table
	begin := func() func() { return follow(table) }
	if follow == nil {
		begin = nil
	}
	table = tracking.New(h.limits.TrackedKeys, begin)
	return table
}
