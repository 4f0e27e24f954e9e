// Package settings keeps the settings that must be the same on all nodes.
//
// Every node declares its configured values in one entry of the meta store. The value of a shared
// setting is the first of these that exists:
//
//  1. the value of the last Set, which is what CONFIG SET calls;
//  2. the last value on which the declarations of all members agreed;
//  3. this node's configured value.
//
// So one node with another value changes nothing, and a change on all nodes takes effect with the
// last of them. Because each node has all declarations, it reports differences without a majority.
package settings

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/async/notify"
	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/net/rpc"
)

// Values holds the text of settings by name.
type Values map[string]string

// Setting describes a setting that must be the same on all nodes.
type Setting struct {
	Name string
	// Default is the value of a node that declares none.
	Default string
	// Local means that declarations never become the value of the cluster. They are only compared.
	// The comparison omits a node that does not declare the setting, such as one of an older release.
	Local bool
	// PresenceMatters means that giving the setting has an effect even with its default value. A node
	// without it declares an empty value.
	PresenceMatters bool
	// Redundant means that the values may differ, but that the cluster must not depend on one node for the
	// setting. A node without it declares an empty value.
	Redundant bool
	// Storage is nil unless Set must store the value together with the state that it governs.
	Storage *Storage
	// Apply, if not nil, is called with the first value and with each change. It must not block.
	Apply func(value string)
}

// Storage is another entry of the meta store that holds the value of a setting.
type Storage struct {
	Key string
	// Load returns the value in the local replica, if there is one. It must not block.
	Load  func() (value string, found bool)
	Store func(ctx context.Context, value string) error
}

// Deps is what a Service needs from the rest of the node.
type Deps struct {
	NodeID   string
	Meta     *meta.Store
	Settings []Setting
	// Serving returns an error while the node must not write to the cluster.
	Serving func() error
	// Founding reports whether this process is creating its cluster, alone or with others.
	Founding func() bool
	// Leads reports whether a node is known to lead a partition, and Unreachable whether it has
	// stopped responding.
	Leads, Unreachable func(node string) bool
	// PushCommit makes the local meta replica, if it leads, send its commit index at once.
	PushCommit func()
	// UsersPrefix starts the keys of the users in the meta store. LoadUsers applies those of the local
	// replica.
	UsersPrefix string
	LoadUsers   func()
	// RequirePassword is called with whether this node must have a password to serve clients.
	RequirePassword func(required bool)
	// AdoptPassword applies this node's password to the stored default user. isNew means that the password has not been
	// declared, and newcomer that the node has only just joined.
	AdoptPassword func(ctx context.Context, isNew, newcomer bool) error
	// Timeout bounds the wait of Set for the other nodes.
	Timeout time.Duration
	Logger  zerolog.Logger
}

// Service is one node's part of the cluster's settings. It is safe for concurrent use.
type Service struct {
	peers    rpc.Peers
	outdated chan struct{} // signals that the local replica's record differs from view

	mu          sync.Mutex
	deps        *Deps  // nil until Start
	own         Values // what this node declares
	view        record // the local replica's record, with own declared
	values      Values // the current value of each setting
	differences []Difference
	logged      []Difference // since the last Configure
}

// New returns a Service and registers its RPC handler, which must happen before the node serves.
// Only Start may be called next.
func New(peers rpc.Peers) *Service {
	s := &Service{peers: peers, outdated: make(chan struct{}, 1), values: Values{}}
	awaitRPC.Handle(peers.Endpoint, s.handleAwait)
	return s
}

// Start applies the settings for a node with the configured values own. The caller must call Run.
func (s *Service) Start(deps Deps, own Values) {
	s.mu.Lock()
	s.deps = &deps
	s.mu.Unlock()
	s.Configure(own)
}

// Configure replaces this node's configured values, and logs the differences again.
func (s *Service) Configure(own Values) {
	s.mu.Lock()
	s.own, s.logged = own, nil
	s.mu.Unlock()
	_ = s.Refresh() // Run repeats it after the next change.
}

func (s *Service) configured() Values {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.own
}

// Run follows the local meta replica and keeps this node's declaration current until ctx is done.
func (s *Service) Run(ctx context.Context) {
	var declaring sync.WaitGroup
	defer declaring.Wait()
	declaring.Go(func() { s.keepDeclared(ctx) })
	for {
		changed := s.deps.Meta.Changed()
		// The next change repeats both steps. The record says whether the cluster has a password, which a crash must not undo.
		_ = s.Refresh()
		_, _ = s.deps.Meta.LocalDurable(RecordKey)
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// retryInterval is the pause after a failed declaration.
const retryInterval = time.Second

// keepDeclared writes this node's declaration after each signal. It has its own goroutine, because a
// write blocks while the cluster has no majority.
func (s *Service) keepDeclared(ctx context.Context) {
	for {
		select {
		case <-s.outdated:
		case <-ctx.Done():
			return
		}
		for s.update(ctx, func(*record) {}) != nil && clock.Pause(ctx, retryInterval) {
		}
	}
}

var errNotMember = errors.New("the node has not joined a cluster yet")

// update writes this node's declaration and the effect of change to the meta store.
func (s *Service) update(ctx context.Context, change func(*record)) error {
	if err := s.deps.Serving(); err != nil {
		return err
	}
	own := s.configured()
	if own[Password] != "" { // Once it is declared, a password is no longer new.
		if err := s.adopt(ctx, own); err != nil {
			return err
		}
	}
	err := s.deps.Meta.Change(ctx, RecordKey, func(value []byte) ([]byte, error) {
		state, _, err := s.deps.Meta.State(ctx)
		if err != nil {
			return nil, err
		}
		r, err := s.withDeclaration(value, state, own)
		if err != nil {
			return nil, err
		}
		change(&r)
		if slices.Equal(r.encode(), value) {
			return nil, meta.ErrNoChange
		}
		return r.encode(), nil
	})
	if errors.Is(err, meta.ErrNoChange) {
		return nil
	}
	return err
}

// withDeclaration decodes a record and adds this node's declaration.
func (s *Service) withDeclaration(value []byte, state *placement.State, own Values) (record, error) {
	if state == nil || state.Node(s.deps.NodeID) == nil {
		return record{}, errNotMember
	}
	r, err := decodeRecord(value)
	if err == nil {
		r.declare(declaration{s.deps.NodeID, own, s.deps.Founding()}, state, s.deps.Settings)
	}
	return r, err
}

// Refresh applies what the local meta replica holds. After an error, the previous values stay in
// effect.
func (s *Service) Refresh() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	state, err := s.readLocal()
	for _, setting := range s.deps.Settings {
		old, known := s.values[setting.Name]
		if known && err != nil {
			continue
		}
		value, _ := s.resolve(&setting)
		s.values[setting.Name] = value
		if setting.Apply != nil && (!known || value != old) {
			setting.Apply(value)
		}
	}
	if err != nil {
		return err
	}
	s.deps.RequirePassword(s.view.requiresPassword(s.deps.NodeID))
	found := s.compare(state)
	for _, d := range found {
		if !slices.Contains(s.logged, d) {
			s.deps.Logger.Warn().Str("setting", d.Setting).Msg(d.Text)
		}
	}
	s.differences, s.logged = found, found
	return nil
}

// readLocal updates s.view and returns the cluster state. It requires s.mu.
func (s *Service) readLocal() (*placement.State, error) {
	// A record that is read after the state has every declaration from before this node's join.
	state, _, err := s.deps.Meta.LocalState()
	if err != nil {
		return nil, err
	}
	entry, _, err := s.deps.Meta.LocalGet(RecordKey)
	if err != nil {
		return nil, err
	}
	view, err := s.withDeclaration(entry.Value, state, s.own)
	if err != nil {
		return nil, err
	}
	s.view = view
	if !slices.Equal(view.encode(), entry.Value) {
		notify.Send(s.outdated)
	}
	return state, nil
}

// source is where the value of a setting comes from.
type source int

const (
	fromNode source = iota
	fromAgreement
	fromSet
)

// resolve returns the value of a setting. It requires s.mu.
func (s *Service) resolve(setting *Setting) (string, source) {
	value, found := s.view.Set[setting.Name]
	if setting.Storage != nil {
		value, found = setting.Storage.Load()
	}
	if found {
		return value, fromSet
	}
	if agreed, found := s.view.Agreed[setting.Name]; found {
		return agreed, fromAgreement
	}
	return setting.valueIn(s.own), fromNode
}

// valueIn returns the setting's value for a node with these declared values.
func (setting *Setting) valueIn(declared Values) string {
	if value, found := declared[setting.Name]; found {
		return value
	}
	return setting.Default
}

// Get returns the value of a setting that is in effect on this node.
func (s *Service) Get(name string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.values[name]
}

// Declared returns the declared values by node ID. The caller must not modify them.
func (s *Service) Declared() map[string]Values {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.view.Nodes)
}

// Set changes a setting for the whole cluster. The value must be valid. When Set returns nil, the
// value is in effect on every node that leads a partition and on every other that responds. After
// router.ErrUncertain, it may be stored. After any other error, nothing was changed.
func (s *Service) Set(ctx context.Context, name, value string) error {
	i := slices.IndexFunc(s.deps.Settings, func(setting Setting) bool { return setting.Name == name })
	if i < 0 {
		return fmt.Errorf("%s is not a setting of the cluster", name)
	}
	storage := s.deps.Settings[i].Storage
	if storage == nil {
		storage = &Storage{Key: RecordKey, Store: func(ctx context.Context, value string) error {
			return s.update(ctx, func(r *record) { r.Set[name] = value })
		}}
	}
	if err := storage.Store(ctx, value); err != nil {
		return err
	}
	return s.awaitAll(ctx, name, storage.Key)
}
