package acl

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"kahuna/internal/base/async/notify"
)

// Default is the name of the user of a new connection.
const Default = "default"

// Users is this node's table of the cluster's users. It always contains the default user. It is
// safe for concurrent use, and lookups take no lock.
type Users struct {
	catalog *Catalog
	byName  atomic.Pointer[map[string]*Entry]
	def     *Entry

	mu       sync.Mutex // serializes Replace and guards the fields below
	fallback *User      // the default user until one is stored
	changed  notify.Broadcast
}

// Entry refers to one user across changes of its rules. Once the user is deleted, the entry stays
// empty, even if a new user gets the same name.
type Entry struct {
	name    string
	id      uint64
	version uint64
	user    atomic.Pointer[User]
}

// User returns the current state of the user, or nil if it was deleted or e is nil.
func (e *Entry) User() *User {
	if e == nil {
		return nil
	}
	return e.user.Load()
}

// Name returns the user's name, even after deletion.
func (e *Entry) Name() string { return e.name }

// ID returns the Record.ID of the user, or 0 for the default user.
func (e *Entry) ID() uint64 { return e.id }

// Record is a stored user. Version changes with every update. ID differs between successive users
// of the same name, so a node that missed a deletion does not mistake the new user for the old one.
type Record struct {
	Name    string
	Rules   string
	ID      uint64
	Version uint64 // greater than 0
}

// NewUsers returns a table that contains only the default user.
func NewUsers(fallback *User) *Users {
	u := &Users{catalog: fallback.catalog, def: &Entry{name: Default}, fallback: fallback}
	u.def.user.Store(fallback)
	u.byName.Store(&map[string]*Entry{Default: u.def})
	return u
}

// Fallback returns the default user that applies until one is stored.
func (u *Users) Fallback() *User {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.fallback
}

// SetFallback replaces the result of Fallback.
func (u *Users) SetFallback(fallback *User) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.fallback = fallback
	if u.def.version == 0 {
		u.def.user.Store(fallback)
	}
}

// Default returns the entry of the default user, which is never empty.
func (u *Users) Default() *Entry { return u.def }

// Get returns the entry of a user, or nil.
func (u *Users) Get(name string) *Entry { return (*u.byName.Load())[name] }

// Names returns all user names, sorted.
func (u *Users) Names() []string { return slices.Sorted(maps.Keys(*u.byName.Load())) }

// Version returns the version of a user's record, or 0 if there is none. The next Replace closes
// changed.
func (u *Users) Version(name string) (version uint64, changed <-chan struct{}) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if e := u.Get(name); e != nil {
		version = e.version
	}
	return version, u.changed.Next()
}

// Replace makes the table match records. It returns the entries of deleted users and the errors of
// records that cannot be parsed. Such a user keeps its previous permissions, or gets none if it is
// new.
func (u *Users) Replace(records []Record) (deleted []*Entry, errs []error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	old, next := *u.byName.Load(), make(map[string]*Entry, len(records)+1)
	next[Default] = u.def
	hasDefault := false
	for i := range records {
		d := &records[i]
		hasDefault = hasDefault || d.Name == Default
		e, err := u.updateEntry(old[d.Name], d)
		if err != nil {
			errs = append(errs, err)
		}
		next[d.Name] = e
	}
	if !hasDefault && u.def.version != 0 {
		u.def.version = 0
		u.def.user.Store(u.fallback)
	}
	u.byName.Store(&next)
	for name, e := range old {
		if next[name] != e {
			e.user.Store(nil)
			deleted = append(deleted, e)
		}
	}
	u.changed.Notify()
	return deleted, errs
}

// updateEntry stores the user d in e, or in a new entry if d is a different user.
func (u *Users) updateEntry(e *Entry, d *Record) (*Entry, error) {
	if e == nil || e.id != d.ID && e != u.def {
		e = &Entry{name: d.Name, id: d.ID}
		e.user.Store(NewUser(u.catalog, d.Name))
	}
	if e.version == d.Version {
		return e, nil
	}
	user, err := Parse(u.catalog, d.Name, d.Rules)
	if err != nil {
		return e, err
	}
	e.version = d.Version
	e.user.Store(user)
	return e, nil
}
