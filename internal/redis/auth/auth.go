// Package auth authenticates clients and manages the cluster's users. It stores users in the meta
// store, throttles failed logins, keeps the ACL log and implements protected mode. Package acl
// defines what a user's rules mean.
package auth

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"kahuna/internal/cluster/meta"
	"kahuna/internal/redis/acl"
	"kahuna/internal/redis/resp"
)

// Store is the part of the meta store that holds the users. *meta.Store implements it.
type Store interface {
	Get(ctx context.Context, key string) (entry meta.Entry, found bool, err error)
	Put(ctx context.Context, key string, value []byte, ifVersion uint64) (version uint64, err error)
	Delete(ctx context.Context, key string, ifVersion uint64) error
	Local(prefix string) ([]meta.Entry, error)
	LocalDurable(prefix string) ([]meta.Entry, error)
	Changed() <-chan struct{}
}

const (
	// KeyPrefix precedes a user's name in its meta store key. Options.Member depends on its sort
	// order.
	KeyPrefix         = meta.UsersPrefix
	userFormat        = 1 // first byte of a stored user; then an 8-byte ID and the rules as text
	maxUsers          = 10_000
	MaxNameBytes      = 512
	localApplyTimeout = 2 * time.Second
)

// ErrCorruptUser is wrapped by the error for a stored user that cannot be decoded.
var ErrCorruptUser = errors.New("the stored user is corrupt or was written by a newer version")

// Options configures a Service. Only Store is required.
type Options struct {
	Store Store
	// Secret fills a slice with unpredictable bytes. If it is nil, Deps.Rand is used.
	Secret func([]byte)
	// Password is the default user's password until that user is stored; see Adopt. Empty means none.
	Password string
	// Protected enables protected mode; see Refusal.
	Protected bool
	// Member reports whether this node has the cluster state. It then has the users too, because
	// their keys sort before the state's key and a snapshot is applied in key order. Until then no
	// client is served. A nil Member is always true.
	Member func() bool
	// AwaitPeers, if not nil, waits for the other nodes to apply a change of the user with this key.
	AwaitPeers func(ctx context.Context, key string)
	// BeforeLoad, if not nil, is called with the default user before each load puts it into effect. stored is false
	// if the cluster has not stored that user.
	BeforeLoad func(defaultUser *acl.User, stored bool)
}

// Deps is what a Service needs from the command layer.
type Deps struct {
	Catalog *acl.Catalog
	Now     func() time.Time
	After   func(time.Duration) <-chan time.Time
	Rand    func() uint64
	// OnLoad is called after each load of the users. deleted is true if a user was removed.
	OnLoad func(deleted bool)
}

// Service holds the users as this node knows them. It is safe for concurrent use.
type Service struct {
	Users   *acl.Users
	Catalog *acl.Catalog
	Log     Log
	// Protected is the setting protected-mode.
	Protected atomic.Bool

	opts     Options
	deps     Deps
	fallback fallback
	throttle throttle
	limits   atomic.Pointer[map[string]limits] // by user name
	loading  chan struct{}                     // full during Load, which must not replace newer users with older ones
	loaded   atomic.Bool                       // Options.Member has returned true, and the users were loaded
}

// New returns a Service that knows only the default user. Call Load and then Follow.
func New(opts Options, deps Deps) *Service {
	s := &Service{Catalog: deps.Catalog, opts: opts, deps: deps, loading: make(chan struct{}, 1)}
	s.Users = acl.NewUsers(acl.NewUnrestricted(deps.Catalog, acl.Default))
	s.limits.Store(&map[string]limits{})
	s.Configure(opts.Password)
	s.Protected.Store(opts.Protected)
	s.Log.SetMaxLen(defaultLogLen)
	return s
}

// Errors of Authenticate.
const (
	ErrWrongPass = resp.Error("WRONGPASS invalid username-password pair or user is disabled.")
	ErrThrottled = resp.Error("ERR too many failed authentication attempts; wait a few seconds and try again")
)

// Authenticate returns the named user if password is correct. After repeated failures from the
// address remote or for this user, it waits before it checks the password. If needsPassword is set, it
// refuses a user that has none.
func (s *Service) Authenticate(ctx context.Context, remote, user string, password []byte, needsPassword bool) (*acl.Entry, error) {
	a := newAttempt(remote, user, password)
	if !s.throttle.begin(&a, s.deps.Now()) {
		return nil, ErrThrottled
	}
	if a.wait > 0 {
		select {
		case <-s.deps.After(a.wait):
		case <-ctx.Done():
			s.throttle.end(&a, false, s.deps.Now())
			return nil, ctx.Err()
		}
	}
	e := s.Users.Get(user)
	rules := e.User()
	accepted := rules.Authenticate(password) // The check of an unknown user takes the same time.
	if accepted && needsPassword && rules.NoPassword() {
		accepted = false
	}
	s.throttle.end(&a, !accepted, s.deps.Now())
	if !accepted {
		return nil, ErrWrongPass
	}
	return e, nil
}

// GeneratePassword returns at least digits unpredictable hexadecimal digits.
func (s *Service) GeneratePassword(digits int) string {
	b := make([]byte, (digits+1)/2)
	if s.opts.Secret != nil {
		s.opts.Secret(b)
	} else {
		for i := range b {
			b[i] = byte(s.deps.Rand())
		}
	}
	return hex.EncodeToString(b)
}

func decodeUser(d meta.Entry) (acl.Record, error) {
	u := acl.Record{Name: d.Key[len(KeyPrefix):], Version: d.Version}
	if len(d.Value) < 9 || d.Value[0] != userFormat {
		return u, fmt.Errorf("user %q: %w", u.Name, ErrCorruptUser)
	}
	u.ID, u.Rules = binary.BigEndian.Uint64(d.Value[1:]), string(d.Value[9:])
	return u, nil
}

func encodeUser(id uint64, rules string) []byte {
	return append(binary.BigEndian.AppendUint64([]byte{userFormat}, id), rules...)
}

// Load reads the users and their limits from this node's copy of the meta store. A change of the users is durable
// before it takes effect. The error reports a user with a corrupt entry, which loses its permissions, and one with
// invalid rules, which keeps its previous ones.
func (s *Service) Load() error {
	s.loading <- struct{}{}
	defer func() { <-s.loading }()
	found, err := s.opts.Store.LocalDurable(KeyPrefix)
	if err != nil {
		return err
	}
	list := make([]acl.Record, len(found))
	errs := []error{s.loadLimits()}
	for i := range found {
		if list[i], err = decodeUser(found[i]); err != nil {
			errs = append(errs, err)
		}
	}
	s.announceDefault(list)
	deleted, more := s.Users.Replace(list)
	s.deps.OnLoad(len(deleted) > 0)
	return errors.Join(append(errs, more...)...)
}

// announceDefault calls Options.BeforeLoad, unless the rules of the default user are invalid and so take no effect.
func (s *Service) announceDefault(list []acl.Record) {
	if s.opts.BeforeLoad == nil {
		return
	}
	i := slices.IndexFunc(list, func(r acl.Record) bool { return r.Name == acl.Default })
	if i < 0 {
		s.opts.BeforeLoad(s.Users.Fallback(), false)
	} else if user, err := acl.Parse(s.Catalog, acl.Default, list[i].Rules); err == nil {
		s.opts.BeforeLoad(user, true)
	}
}

// Follow calls Load after every change of the store until ctx ends, and passes errors to report.
func (s *Service) Follow(ctx context.Context, report func(error)) {
	for {
		changed := s.opts.Store.Changed()
		if err := s.Load(); err != nil && ctx.Err() == nil {
			report(err)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// SetUser applies rules to a user, creating it if necessary. It returns once the change is visible
// on this node and on the others that respond.
func (s *Service) SetUser(ctx context.Context, name string, rules []string) error {
	for {
		entry, found, err := s.opts.Store.Get(ctx, KeyPrefix+name)
		if err != nil {
			return err
		}
		before, id, err := s.stored(name, entry, found)
		if err != nil {
			return err
		}
		user, err := before.Apply(rules)
		if err != nil {
			return resp.Error("ERR " + err.Error())
		}
		if name == acl.Default {
			if err := s.recordReplaced(ctx, before, user); err != nil {
				return err
			}
		}
		version, err := s.opts.Store.Put(ctx, KeyPrefix+name, encodeUser(id, user.Rules()), entry.Version)
		switch {
		case errors.Is(err, meta.ErrVersion):
			continue
		case err != nil:
			return err
		}
		s.awaitUser(ctx, KeyPrefix, name, func(present uint64) bool { return present >= version })
		return nil
	}
}

// SetPassword replaces the default user's passwords with password, or removes them if it is empty.
func (s *Service) SetPassword(ctx context.Context, password string) error {
	rules := []string{"resetpass", "nopass"}
	if password != "" {
		rules[1] = acl.HashPassword(password)
	}
	return s.SetUser(ctx, acl.Default, rules)
}

// stored returns a stored user and its ID, or a new user with a new ID if found is false.
func (s *Service) stored(name string, entry meta.Entry, found bool) (user *acl.User, id uint64, err error) {
	switch {
	case found:
		entry.Key = KeyPrefix + name
		d, err := decodeUser(entry)
		if err != nil {
			return nil, 0, resp.Error("ERR " + err.Error())
		}
		user, err = acl.Parse(s.Catalog, name, d.Rules)
		return user, d.ID, err
	case name == acl.Default:
		return s.Users.Fallback(), s.deps.Rand(), nil
	case len(s.Users.Names()) >= maxUsers:
		return nil, 0, resp.Error(fmt.Sprintf("ERR too many users (limit %d)", maxUsers))
	}
	return acl.NewUser(s.Catalog, name), s.deps.Rand(), nil
}

// DeleteUser deletes a user and reports whether it existed.
func (s *Service) DeleteUser(ctx context.Context, name string) (bool, error) {
	for {
		entry, found, err := s.opts.Store.Get(ctx, KeyPrefix+name)
		if err != nil || !found {
			return false, err
		}
		err = s.opts.Store.Delete(ctx, KeyPrefix+name, entry.Version)
		switch {
		case errors.Is(err, meta.ErrVersion):
			continue
		case err != nil:
			return false, err
		}
		s.discardLimits(ctx, name)
		s.awaitUser(ctx, KeyPrefix, name, func(present uint64) bool { return present != entry.Version })
		return true, nil
	}
}

// awaitUser waits until the other nodes and this one have loaded a committed change of a user's entry
// under a prefix. It gives up on this one after localApplyTimeout, because the node may be partitioned from the others.
// It keeps waiting while a load is storing a change.
func (s *Service) awaitUser(ctx context.Context, prefix, name string, applied func(version uint64) bool) {
	if s.opts.AwaitPeers != nil {
		s.opts.AwaitPeers(ctx, prefix+name)
	}
	timeout := s.deps.After(localApplyTimeout)
	for {
		version, changed := s.Users.Version(name)
		if applied(version) {
			return
		}
		select {
		case <-changed:
		case <-timeout:
			if len(s.loading) == 0 {
				return
			}
			timeout = s.deps.After(localApplyTimeout)
		case <-ctx.Done():
			return
		}
	}
}
