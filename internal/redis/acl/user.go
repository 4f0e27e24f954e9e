package acl

import (
	"bytes"
	"maps"
	"slices"
)

// User is a name with passwords and permissions. It is immutable and safe for concurrent use.
type User struct {
	name    string
	enabled bool
	nopass  bool // any password is accepted
	// sanitize is Redis's payload flag for RESTORE, or "". It is kept only so that a user is shown as it
	// was defined.
	sanitize  string
	passwords []digest // in the order added
	root      selector
	selectors []selector // additional selectors, each checked on its own
	catalog   *Catalog
	rules     string // the result of Rules
}

// selector is a set of permissions: the commands allowed, and the keys and channels they may use.
type selector struct {
	allCommands bool // every command is allowed, without exceptions
	allKeys     bool
	allChannels bool
	fromAll     bool             // the rules start from +@all instead of -@all
	rules       []string         // command rules, in lower case with their sign, in the order given
	commands    []bool           // whether each command of the catalog is allowed
	firstArgs   map[int][]string // commands allowed only with these first arguments
	implied     []int            // commands allowed through Command.ImpliedBy
	keys        []keyPattern
	channels    [][]byte
}

// keyPattern is a glob pattern with the permission for the keys that match it.
type keyPattern struct {
	glob []byte
	perm Permission
}

// Permission is a set of ways to access a key's value.
type Permission uint8

const (
	Read  Permission = 1 << iota // return or copy any part of the value
	Write                        // create, change or delete the value
)

// NewUser returns a disabled user without passwords or permissions.
func NewUser(c *Catalog, name string) *User {
	u := &User{name: name, root: newSelector(c), catalog: c}
	u.rules = u.describe()
	return u
}

// NewUnrestricted returns a user with all permissions and no password, like the initial default
// user.
func NewUnrestricted(c *Catalog, name string) *User {
	u, err := NewUser(c, name).Apply([]string{"on", "nopass", "~*", "&*", "+@all"})
	if err != nil {
		panic(err) // these rules are always valid
	}
	return u
}

func newSelector(c *Catalog) selector { return selector{commands: make([]bool, len(c.all))} }

// Name returns the user's name.
func (u *User) Name() string { return u.name }

// Enabled reports whether clients can authenticate as this user.
func (u *User) Enabled() bool { return u.enabled }

// NoPassword reports whether any password is accepted.
func (u *User) NoPassword() bool { return u.nopass }

// Open reports whether the user is enabled and needs no password. An open default user needs no
// AUTH.
func (u *User) Open() bool { return u.enabled && u.nopass }

// Unrestricted reports whether the user has all permissions, so that no check is needed.
func (u *User) Unrestricted() bool {
	return u.root.allCommands && u.root.allKeys && u.root.allChannels
}

// clone returns a copy for Apply to modify.
func (u *User) clone() *User {
	c := *u
	c.passwords = slices.Clone(u.passwords)
	c.root = u.root.clone()
	c.selectors = slices.Clone(u.selectors) // No rule changes an existing one.
	return &c
}

func (s *selector) clone() selector {
	c := *s
	c.rules = slices.Clone(s.rules)
	c.commands = slices.Clone(s.commands)
	c.implied = slices.Clone(s.implied)
	c.firstArgs = maps.Clone(s.firstArgs)
	for id, args := range c.firstArgs {
		c.firstArgs[id] = slices.Clone(args)
	}
	c.keys = slices.Clone(s.keys)
	c.channels = slices.Clone(s.channels)
	return c
}

func (s *selector) hasChannel(glob []byte) bool {
	return slices.ContainsFunc(s.channels, func(have []byte) bool { return bytes.Equal(have, glob) })
}
