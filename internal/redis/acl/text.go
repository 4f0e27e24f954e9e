package acl

import (
	"fmt"
	"strings"
)

// Parse builds a user from the output of Rules. It ignores rules for unknown commands, which
// another version may have written.
func Parse(c *Catalog, name, rules string) (*User, error) {
	u, err := NewUser(c, name).apply(fields(rules), true)
	if err != nil {
		return nil, fmt.Errorf("cannot parse the stored rules of user %q: %w", name, err)
	}
	return u, nil
}

// Rules returns the user's rules as ACL LIST shows them after the name. Users with equal
// permissions can have different rules.
func (u *User) Rules() string { return u.rules }

func (u *User) describe() string {
	words := u.Flags()
	for _, d := range u.passwords {
		words = append(words, "#"+d.String())
	}
	words = append(words, u.root.describe())
	for i := range u.selectors {
		words = append(words, "("+u.selectors[i].describe()+")")
	}
	return strings.Join(words, " ")
}

// Flags returns the flags that ACL GETUSER shows.
func (u *User) Flags() []string {
	flags := []string{"off"}
	if u.enabled {
		flags[0] = "on"
	}
	if u.nopass {
		flags = append(flags, "nopass")
	}
	if u.sanitize != "" {
		flags = append(flags, u.sanitize)
	}
	return flags
}

// Passwords returns the hexadecimal digests of the passwords.
func (u *User) Passwords() []string {
	list := make([]string, len(u.passwords))
	for i, d := range u.passwords {
		list[i] = d.String()
	}
	return list
}

// Rights is one selector as ACL GETUSER shows it.
type Rights struct{ Commands, Keys, Channels string }

// Rights returns the root selector and the additional selectors.
func (u *User) Rights() (own Rights, more []Rights) {
	for i := range u.selectors {
		more = append(more, u.selectors[i].rights())
	}
	return u.root.rights(), more
}

func (s *selector) rights() Rights {
	return Rights{s.describeCommands(), s.describeKeys(), s.describeChannels()}
}

func (s *selector) describe() string {
	channels := s.describeChannels()
	if !s.allChannels {
		channels = strings.TrimSuffix("resetchannels "+channels, " ")
	}
	return strings.TrimPrefix(strings.Join([]string{s.describeKeys(), channels, s.describeCommands()}, " "), " ")
}

func (s *selector) describeCommands() string {
	base := "-@all"
	if s.fromAll {
		base = "+@all"
	}
	return strings.Join(append([]string{base}, s.rules...), " ")
}

func (s *selector) describeKeys() string {
	if s.allKeys {
		return "~*"
	}
	words := make([]string, len(s.keys))
	for i, k := range s.keys {
		words[i] = [...]string{Read: "%R~", Write: "%W~", Read | Write: "~"}[k.perm] + string(k.glob)
	}
	return strings.Join(words, " ")
}

func (s *selector) describeChannels() string {
	if s.allChannels {
		return "&*"
	}
	words := make([]string, len(s.channels))
	for i, glob := range s.channels {
		words[i] = "&" + string(glob)
	}
	return strings.Join(words, " ")
}
