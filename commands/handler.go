package commands

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"kahuna/commands/command"
	"kahuna/internal/base/cpugate"
	"kahuna/internal/cluster/feed/invalidation"
	"kahuna/internal/cluster/lessor"
	"kahuna/internal/op"
	"kahuna/internal/redis/acl"
	"kahuna/internal/redis/audit"
	"kahuna/internal/redis/auth"
	"kahuna/internal/redis/cursor"
	"kahuna/internal/redis/pubsub"
	"kahuna/internal/redis/script"
	"kahuna/internal/redis/stats"
	"kahuna/internal/redis/tracking"
)

// Options configures a Handler. Backend, Now, Rand, After, Hub, Cursors, Cluster and Auth.Store
// are required. History, Feed, KeyWaits, Leases, Settings, Share, Follow, Operators, Backups and Health may
// be nil only if no client sends the commands that use them.
type Options struct {
	Backend  command.Backend
	History  command.History  // for SNAPSHOT
	Feed     command.Feed     // for KCHANGES
	KeyWaits command.KeyWaits // for the blocking commands of lists, sorted sets and streams
	Leases   *lessor.Service
	Limits   command.Limits
	Now      func() time.Time                     // wall clock, for TIME, connection ages and expiry checks
	Rand     func() uint64                        // for RANDOMKEY and scripts
	Settings func() []command.Setting             // for CONFIG GET
	Tunables []Tunable                            // for CONFIG SET, in addition to the built-in ones
	After    func(time.Duration) <-chan time.Time // like time.After
	Hub      *pubsub.Hub
	Cursors  *cursor.Table
	// ClockAhead is command.Env.ClockAhead.
	ClockAhead func() (ahead time.Duration, wall time.Time)
	// Created is command.Env.Created.
	Created func() op.Timestamp
	// ReplyTimes, unless it is nil, returns the current estimates for HELLO.
	ReplyTimes func() ReplyTimes
	// Share changes a shared setting on all nodes, including this one; see Tunable.
	Share func(ctx context.Context, name, value string) error
	// Follow reports key changes on all nodes to l until stop is called. CLIENT TRACKING uses it.
	Follow  func(l invalidation.Listener) (stop func())
	Scripts ScriptOptions
	Auth    auth.Options
	Logger  zerolog.Logger
	Audit   *audit.Log    // nil disables the audit log
	Gate    *cpugate.Gate // admits long scripts; nil admits all
	// UsersTimeout, if not 0, makes sessions unconfirmed until ConfirmUsers. It limits their wait for that.
	UsersTimeout time.Duration
	// MayBeMaster is set if the node has a Sentinel port. PauseForSwitch requires it.
	MayBeMaster bool

	Cluster   command.Cluster
	Operators command.Operators // for NODE and PARTITION
	Backups   command.Backups   // for BACKUP
	Health    command.Health    // for CLUSTER STATUS
}

// Handler creates sessions and holds what they share: the command table, the client list and the
// services. It is safe for concurrent use.
type Handler struct {
	// firstInfo caches the result of identity.
	firstInfo atomic.Pointer[command.NodeInfo]

	*command.Env
	share    func(ctx context.Context, name, value string) error
	settings func() []command.Setting
	tunables []Tunable
	after    func(time.Duration) <-chan time.Time

	clients  clientList
	auth     *auth.Service
	audit    *audit.Log
	gate     *cpugate.Gate
	hub      *pubsub.Hub
	tracking *tracking.Table
	lua      *script.Engine
	scripts  *script.Cache
	events   notifications
	pause    pause

	// auditPrefixes has the words of audit-prefixes. It is nil if there are none.
	auditPrefixes atomic.Pointer[[]string]

	switchPause *switchPause // nil unless Options.MayBeMaster is set

	replyTimes func() ReplyTimes
	usersCheck usersCheck
	cutOff     atomic.Bool // see SetCutOff
	sentinel   bool        // the handler is that of a Sentinel

	log       zerolog.Logger
	scriptLog func(level int, line string)
}

// NewHandler returns a Handler. It starts no goroutines and needs no closing.
func NewHandler(o Options) *Handler { return newHandler(o, Rows()) }

func newHandler(o Options, rows []command.Row) *Handler {
	h := &Handler{
		Env: &command.Env{
			Backend: o.Backend, History: o.History, Feed: o.Feed, KeyWaits: o.KeyWaits, Lessor: o.Leases,
			Cluster: o.Cluster, Operators: o.Operators, Backups: o.Backups, Health: o.Health, ClockAhead: o.ClockAhead, Created: o.Created,
			Limits: o.Limits.WithDefaults(), Table: command.NewTable(rows), Stats: stats.New(), Cursors: o.Cursors, Now: o.Now, Rand: o.Rand,
		},
		share: o.Share, hub: o.Hub, after: o.After, audit: o.Audit, gate: o.Gate, settings: o.Settings, scriptLog: o.Scripts.Log,
		clients: clientList{byID: map[int64]*Session{}}, usersCheck: newUsersCheck(o.UsersTimeout), log: o.Logger, replyTimes: o.ReplyTimes,
	}
	if o.MayBeMaster {
		h.switchPause = new(switchPause)
	}
	h.Config = h.allSettings
	h.Table.Each(func(row *command.Row) { row.Stats = h.Stats.Register(row.FullName()) })
	h.auth = auth.New(o.Auth, auth.Deps{Catalog: h.Table.Catalog(), Now: o.Now, After: o.After, Rand: o.Rand, OnLoad: h.closeUnauthorized})
	h.tracking = h.newTracking(o.Follow)
	h.lua = script.New(script.Options{Limits: o.Scripts.Limits, Now: o.Now, Rand: o.Rand, Version: o.Scripts.Version, Gate: o.Gate})
	h.scripts = script.NewCache(h.lua, o.Scripts.Store, o.Scripts.CacheBytes)
	h.tunables = append(builtinTunables(h), o.Tunables...)
	return h
}

// Auth returns the service that holds the users.
func (h *Handler) Auth() *auth.Service { return h.auth }

// CloseClients closes all connections immediately.
func (h *Handler) CloseClients() {
	for _, s := range h.clients.all() {
		s.kill()
	}
}

// closeUnauthorized runs after the users have changed. It closes the connections of deleted users,
// and of subscribers that have lost permission for one of their channels.
func (h *Handler) closeUnauthorized(deleted bool) {
	if deleted {
		h.gate.Retain(h.userExists)
		h.Stats.Users.Retain(h.userExists)
		for _, s := range h.clients.all() {
			if !s.auth.deletingUsers.Load() && s.auth.entry.Load().User() == nil {
				s.kill()
			}
		}
	}
	h.hub.Each(func(sub *pubsub.Subscriber, kind pubsub.Kind, name string) {
		if s, ok := sub.Owner.(*Session); ok && !s.auth.deletingUsers.Load() && !s.auth.maySubscribe([]byte(name), kind == pubsub.Pattern) {
			s.kill()
		}
	})
}

// Open returns the session for a new connection. The caller must close it.
func (h *Handler) Open(conn command.Conn) *Session {
	s := h.newSession(conn)
	s.admission.open(s)
	h.clients.add(s)
	return s
}

// OpenLocal returns a session for a caller in this process, which is not listed as a client. If user
// is not nil, the session is logged in as that user. The caller must close the session.
func (h *Handler) OpenLocal(conn command.Conn, user *acl.Entry) *Session {
	s := h.newSession(conn)
	if user != nil {
		s.auth.setUser(user, true)
	}
	return s
}

// Permits reports whether a user's rules allow a command line. It does not log a denial.
func (h *Handler) Permits(entry *acl.Entry, line []string) bool {
	args := make([][]byte, len(line))
	for i, arg := range line {
		args[i] = []byte(arg)
	}
	row, _ := h.Table.Resolve(args)
	if row == nil {
		return false
	}
	request := row.ACLRequest(args, nil)
	return entry.User().Allows(&request)
}

func (h *Handler) newSession(conn command.Conn) *Session {
	s := &Session{h: h}
	s.onError = s.noteError
	s.Client = command.Client{Env: h.Env, Host: host{s}, Conn: conn}
	s.auth.s, s.txn.s, s.pubsub.s, s.tracking.s, s.info.s = s, s, s, s, s
	s.audit.s, s.block.s = s, s
	s.Memory.Account, s.Work.Owner = conn.Memory, gateOwner{s}
	s.info.since = h.Now()
	s.info.seen.Store(s.info.since.UnixMilli())
	s.info.queued.Store(-1)
	s.auth.unconfirmed = h.usersCheck.pending()
	s.auth.resetUser()
	return s
}

// gateOwner is the cpugate.Owner of a Session.
type gateOwner struct{ s *Session }

func (o gateOwner) UserName() string { return o.s.auth.userName() }
func (o gateOwner) Gone() bool       { return o.s.Conn.Gone != nil && o.s.Conn.Gone() }

// clientList is the set of open sessions.
type clientList struct {
	opened atomic.Int64 // sessions opened since the start or CONFIG RESETSTAT

	mu   sync.Mutex // guards the fields below
	byID map[int64]*Session
	// delays is the result of longestDelay for each user, as of delaysRead.
	delays     map[*acl.Entry]time.Duration
	delaysRead time.Time
}

func (l *clientList) add(s *Session) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.byID[s.Conn.ID] = s
	l.opened.Add(1)
}

func (l *clientList) remove(s *Session) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byID[s.Conn.ID] == s {
		delete(l.byID, s.Conn.ID)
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
		if !s.killed.Load() {
			all = append(all, s)
		}
	}
	l.mu.Unlock()
	slices.SortFunc(all, func(a, b *Session) int { return int(a.Conn.ID - b.Conn.ID) })
	return all
}

// newTracking returns the tracking table. It follows key changes only while it has clients.
func (h *Handler) newTracking(follow func(invalidation.Listener) (stop func())) *tracking.Table {
	var table *tracking.Table
	begin := func() func() { return follow(table) }
	if follow == nil {
		begin = nil
	}
	table = tracking.New(h.Limits.TrackedKeys, begin)
	return table
}
