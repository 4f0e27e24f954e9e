package acl

//lint:file-ignore ST1005 the texts of errors are those of Redis, which clients compare

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Reasons for rejecting a rule. The texts match Redis.
var (
	errSyntax  = errors.New("Syntax error")
	errUnknown = errors.New("Unknown command or category name in ACL")
	errAllKeys = errors.New("Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid " +
		"and does not have any effect. Try 'resetkeys' to start with an empty list of patterns")
	errAllChans = errors.New("Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid " +
		"and does not have any effect. Try 'resetchannels' to start with an empty list of channels")
	errNoPassword = errors.New("The password you are trying to remove from the user does not exist")
	errDigest     = errors.New("The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters")
	errSubArg     = errors.New("Allowing first-arg of a subcommand is not supported")
)

// errUnknownDenial is errUnknown for a rule such as -shutdown. To ignore that rule would leave its author with a user who
// can do the same harm with Kahuna's own commands.
var errUnknownDenial = fmt.Errorf("%w; if it is a Redis command that Kahuna lacks, remove the rule, "+
	"and add -@admin to deny Kahuna's own administrative commands, such as NODE LEAVE", errUnknown)

// RulesBytesMax limits the text of one user's rules.
const RulesBytesMax = 64 << 10

// RuleError reports an invalid rule. Its text is the reply to ACL SETUSER, without the ERR prefix.
type RuleError struct {
	Rule string // without any password
	Err  error
}

func (e *RuleError) Error() string {
	return fmt.Sprintf("Error in ACL SETUSER modifier '%s': %v", e.Rule, e.Err)
}

// hidePassword cuts a rule or selector off where a password begins.
func hidePassword(rule string) string {
	if i := strings.IndexAny(rule, "<>"); i == 0 || i > 0 && rule[0] == '(' {
		return rule[:i+1] + "..."
	}
	return rule
}

func (e *RuleError) Unwrap() error { return e.Err }

// Apply returns a copy of u with rules applied in order, or an error that names the first invalid
// rule.
func (u *User) Apply(rules []string) (*User, error) {
	return u.apply(rules, false)
}

// apply implements Apply. If lenient is true, it ignores rules for commands that this version does
// not know.
func (u *User) apply(rules []string, lenient bool) (*User, error) {
	merged, err := mergeSelectors(rules)
	if err != nil {
		return nil, err
	}
	next := u.clone()
	for _, rule := range merged {
		if err := next.rule(rule, lenient); err != nil {
			return nil, &RuleError{hidePassword(rule), err}
		}
	}
	next.rules = next.describe()
	if len(next.rules) > RulesBytesMax {
		return nil, fmt.Errorf("the user's rules are too large (limit %d bytes)", RulesBytesMax)
	}
	return next, nil
}

// mergeSelectors joins a selector that was split across arguments, such as "(~a*" "+get)".
func mergeSelectors(rules []string) (merged []string, err error) {
	open := -1
	for i, rule := range rules {
		ends := strings.HasSuffix(rule, ")")
		switch {
		case open >= 0:
			merged[len(merged)-1] += " " + rule
			if ends {
				open = -1
			}
		default:
			merged = append(merged, rule)
			if strings.HasPrefix(rule, "(") && !ends {
				open = i
			}
		}
	}
	if open >= 0 {
		return nil, fmt.Errorf("Unmatched parenthesis in acl selector starting at '%s'.", hidePassword(rules[open]))
	}
	return merged, nil
}

// rule applies one rule to the user or to its root selector.
func (u *User) rule(rule string, lenient bool) error {
	switch lower(rule) {
	case "":
	case "on", "off":
		u.enabled = len(rule) == len("on")
	case "nopass":
		u.nopass, u.passwords = true, nil
	case "resetpass":
		u.nopass, u.passwords = false, nil
	case "sanitize-payload", "skip-sanitize-payload":
		u.sanitize = lower(rule)
	case "clearselectors":
		u.selectors = nil
	case "reset":
		*u = User{name: u.name, sanitize: "sanitize-payload", root: newSelector(u.catalog), catalog: u.catalog}
	default:
		return u.prefixedRule(rule, lenient)
	}
	return nil
}

// prefixedRule applies a rule that is identified by its first byte.
func (u *User) prefixedRule(rule string, lenient bool) error {
	switch sign := rule[0]; sign {
	case '>', '#', '<', '!':
		d, ok := passwordDigest(sign, rule[1:])
		switch {
		case !ok:
			return errDigest
		case sign == '>' || sign == '#':
			u.addPassword(d)
		case !u.removePassword(d):
			return errNoPassword
		}
	case '(':
		return u.addSelector(rule, lenient)
	default:
		return u.root.rule(u.catalog, rule, lenient)
	}
	return nil
}

func (u *User) addSelector(rule string, lenient bool) error {
	if !strings.HasSuffix(rule, ")") {
		return errSyntax
	}
	s := newSelector(u.catalog)
	for _, part := range fields(rule[1 : len(rule)-1]) {
		if strings.HasSuffix(part, ")") {
			return errSyntax // in the stored text it would look like the end of the selector
		}
		if err := s.rule(u.catalog, part, lenient); err != nil {
			return err
		}
	}
	u.selectors = append(u.selectors, s)
	return nil
}

// rule applies one rule for commands, keys or channels.
func (s *selector) rule(c *Catalog, rule string, lenient bool) error {
	switch lower(rule) {
	case "":
	case "allkeys", "~*":
		s.allKeys, s.keys = true, nil
	case "resetkeys":
		s.allKeys, s.keys = false, nil
	case "allchannels", "&*":
		s.allChannels, s.channels = true, nil
	case "resetchannels":
		s.allChannels, s.channels = false, nil
	case "allcommands", "+@all":
		s.setAllCommands(true)
	case "nocommands", "-@all":
		s.setAllCommands(false)
	default:
		return s.prefixedRule(c, rule, lenient)
	}
	return nil
}

func (s *selector) prefixedRule(c *Catalog, rule string, lenient bool) error {
	switch rule[0] {
	case '~', '%':
		return s.keyRule(rule)
	case '&':
		return s.channelRule(rule[1:])
	case '+', '-':
		err := s.commandRule(c, rule[0] == '+', rule[1:])
		if errors.Is(err, errUnknown) && (lenient || c.ignores(rule[1:])) {
			return nil
		}
		return err
	}
	return errSyntax
}

// keyRule adds a pattern: ~pattern, %R~pattern, %W~pattern or %RW~pattern.
func (s *selector) keyRule(rule string) error {
	if s.allKeys {
		return errAllKeys
	}
	may, glob := Read|Write, rule[1:]
	if rule[0] == '%' {
		var ok bool
		may, glob, ok = splitPermission(glob)
		if !ok {
			return errSyntax
		}
	}
	if hasSpace(glob) {
		return errSyntax
	}
	i := slices.IndexFunc(s.keys, func(k keyPattern) bool { return string(k.glob) == glob })
	if i < 0 {
		i = len(s.keys)
		s.keys = append(s.keys, keyPattern{glob: []byte(glob)})
	}
	s.keys[i].perm |= may
	if s.keys[i].perm == Read|Write && glob == "*" {
		s.allKeys, s.keys = true, nil
	}
	return nil
}

// splitPermission parses R, W or both, ignoring case, up to the '~'.
func splitPermission(text string) (may Permission, rest string, ok bool) {
	for i := range len(text) {
		switch c := text[i] | 0x20; {
		case c == 'r' && may&Read == 0:
			may |= Read
		case c == 'w' && may&Write == 0:
			may |= Write
		case text[i] == '~':
			return may, text[i+1:], may != 0
		default:
			return 0, "", false
		}
	}
	return may, "", may != 0
}

func (s *selector) channelRule(glob string) error {
	switch {
	case s.allChannels:
		return errAllChans
	case hasSpace(glob):
		return errSyntax
	case !s.hasChannel([]byte(glob)):
		s.channels = append(s.channels, []byte(glob))
	}
	return nil
}

func hasSpace(text string) bool { return strings.ContainsAny(text, " \t\n\v\f\r\x00") }

// fields splits text at ASCII white space only, because patterns are arbitrary bytes.
func fields(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r < 128 && hasSpace(string(r)) })
}

// lower converts ASCII letters to lower case and keeps all other bytes.
func lower(text string) string {
	b := []byte(text)
	for i, c := range b {
		if 'A' <= c && c <= 'Z' {
			b[i] = c + 'a' - 'A'
		}
	}
	return string(b)
}

// ValidName reports whether name is a valid user name.
func ValidName(name string) bool { return !hasSpace(name) }
