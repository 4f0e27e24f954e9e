package acl

import (
	"bytes"
	"slices"

	"kahuna/internal/base/glob"
)

// Request is a command to check. Check does not retain Keys or Channels.
type Request struct {
	Command  int    // number in the catalog
	Always   bool   // any user may run the command: AUTH, HELLO, QUIT, RESET
	First    []byte // the first argument, or nil
	Keys     []Key
	Channels []Channel
}

// Key is a key, or a key prefix, that a command accesses.
type Key struct {
	Name []byte
	Need Permission // 0 means that any permission is enough, as for EXISTS
	Span bool       // all keys that begin with Name
	At   int        // argument index, which Check returns on a denial
}

// Channel is a channel that a command accesses.
type Channel struct {
	Name    []byte
	Pattern bool // a PSUBSCRIBE pattern, which a rule must allow literally
	At      int
}

// Verdict is the result of a check. Among denials, a larger value means that the request passed
// more stages.
type Verdict uint8

const (
	Allowed Verdict = iota
	ByCommand
	ByKey
	ByChannel
)

// Check returns the verdict for r and the index of the offending argument. A single selector must
// allow the whole request. If none does, the selector that got furthest determines the verdict.
func (u *User) Check(r *Request) (why Verdict, at int) {
	if u.Unrestricted() {
		return Allowed, 0
	}
	if why, at = u.root.check(r); why == Allowed {
		return Allowed, 0
	}
	for i := range u.selectors {
		w, a := u.selectors[i].check(r)
		if w == Allowed {
			return Allowed, 0
		}
		if w > why {
			why, at = w, a
		}
	}
	return why, at
}

// Allows reports whether Check allows r. u is nil for a deleted user, who has no permissions.
func (u *User) Allows(r *Request) bool {
	if u == nil {
		return false
	}
	why, _ := u.Check(r)
	return why == Allowed
}

// MaySetUsers reports whether u may run ACL SETUSER, by which it can get any permission.
func (u *User) MaySetUsers() bool {
	number, known := u.catalog.Number("acl|setuser")
	return known && u.Allows(&Request{Command: number})
}

// MayRead reports whether a pattern of u allows reading a name. Listings omit the other names. u may be nil.
func (u *User) MayRead(name []byte) bool {
	return u.Allows(&Request{Always: true, Keys: []Key{{Name: name, Need: Read}}})
}

// MayReadAll reports whether one pattern of u allows reading every name with a prefix. u may be nil.
func (u *User) MayReadAll(prefix []byte) bool {
	return u.Allows(&Request{Always: true, Keys: []Key{{Name: prefix, Need: Read, Span: true}}})
}

func (s *selector) check(r *Request) (Verdict, int) {
	if !r.Always && !s.allows(r.Command, r.First) {
		return ByCommand, 0
	}
	for i := range r.Keys {
		if k := &r.Keys[i]; !s.allowsKey(k) {
			return ByKey, k.At
		}
	}
	for i := range r.Channels {
		if c := &r.Channels[i]; !s.allowsChannel(c) {
			return ByChannel, c.At
		}
	}
	return Allowed, 0
}

func (s *selector) allows(command int, first []byte) bool {
	if s.allCommands || s.commands[command] || slices.Contains(s.implied, command) {
		return true
	}
	only, some := s.firstArgs[command]
	return some && slices.Contains(only, lower(string(first)))
}

func (s *selector) allowsKey(k *Key) bool {
	if s.allKeys {
		return true
	}
	for i := range s.keys {
		p := &s.keys[i]
		if p.perm&k.Need == k.Need && (k.Span && covers(p.glob, k.Name) || !k.Span && glob.Match(p.glob, k.Name)) {
			return true
		}
	}
	return false
}

// covers reports whether pattern matches every key that begins with prefix. It is conservative and
// recognizes only literal text followed by stars.
func covers(pattern, prefix []byte) bool {
	text := bytes.TrimRight(pattern, "*")
	return len(text) < len(pattern) && !bytes.ContainsAny(text, `*?[\`) && bytes.HasPrefix(prefix, text)
}

func (s *selector) allowsChannel(c *Channel) bool {
	if s.allChannels {
		return true
	}
	for _, pattern := range s.channels {
		if c.Pattern && bytes.Equal(pattern, c.Name) || !c.Pattern && glob.Match(pattern, c.Name) {
			return true
		}
	}
	return false
}
