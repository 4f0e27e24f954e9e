package acl

import (
	"slices"
	"strings"
)

// setAllCommands resets the selector to allow all commands or none.
func (s *selector) setAllCommands(allowed bool) {
	s.allCommands, s.fromAll = allowed, allowed
	s.commands = slices.Repeat([]bool{allowed}, len(s.commands))
	s.firstArgs, s.implied, s.rules = nil, nil, nil
}

// commandRule applies a rule for a command or category. what excludes the sign.
func (s *selector) commandRule(c *Catalog, allowed bool, what string) error {
	if hasSpace(what) {
		return errSyntax
	}
	what = lower(what)
	var err error
	switch category, isCategory := strings.CutPrefix(what, "@"); {
	case isCategory:
		err = s.category(c, category, allowed)
	case allowed:
		err = s.allow(c, what)
	default:
		err = s.deny(c, what)
	}
	if err != nil {
		return err
	}
	s.recordRule(allowed, what)
	return nil
}

func (s *selector) category(c *Catalog, name string, allowed bool) error {
	if !slices.Contains(c.categories, name) {
		return errUnknown
	}
	for id := range c.all {
		if slices.Contains(c.all[id].categories, name) {
			s.set(id, allowed)
		}
		if c.all[id].impliedBy == name {
			s.setImplied(id, allowed)
		}
	}
	return nil
}

// setImplied adds a command to the implied ones or removes it.
func (s *selector) setImplied(id int, allowed bool) {
	s.implied = slices.DeleteFunc(s.implied, func(other int) bool { return other == id })
	if allowed {
		s.implied = append(s.implied, id)
	}
}

// allow allows a command with its subcommands, a single subcommand, or a command with one first
// argument ("select|0").
func (s *selector) allow(c *Catalog, what string) error {
	name, sub, hasSub := cutLast(what)
	id, ok := c.byName[name]
	switch {
	case !ok:
		return errUnknown
	case !hasSub:
		s.setWhole(c, id, true)
		return nil
	case c.all[id].parent >= 0:
		return errSubArg
	case sub == "":
		return errSyntax
	case !c.all[id].container:
		s.allowFirst(id, sub)
		return nil
	}
	if id, ok = c.byName[what]; !ok {
		return errUnknown
	}
	s.set(id, true)
	return nil
}

func (s *selector) deny(c *Catalog, what string) error {
	if id, ok := c.byName[what]; ok {
		s.setWhole(c, id, false)
		return nil
	}
	name, _, _ := cutLast(what)
	if id, ok := c.byName[name]; ok && !c.all[id].container {
		return errUnknown // A first argument cannot be denied.
	}
	return errUnknownDenial
}

// cutLast splits at the last '|'.
func cutLast(what string) (name, sub string, found bool) {
	if i := strings.LastIndexByte(what, '|'); i >= 0 {
		return what[:i], what[i+1:], true
	}
	return what, "", false
}

// set allows or denies one command for every first argument.
func (s *selector) set(id int, allowed bool) {
	s.commands[id] = allowed
	s.setImplied(id, false)
	delete(s.firstArgs, id)
	if !allowed {
		s.allCommands = false
	}
}

// setWhole is like set but includes the subcommands.
func (s *selector) setWhole(c *Catalog, id int, allowed bool) {
	s.set(id, allowed)
	for i := range c.all {
		if c.all[i].parent == id {
			s.set(i, allowed)
		}
	}
}

func (s *selector) allowFirst(id int, arg string) {
	if s.commands[id] || slices.Contains(s.firstArgs[id], arg) {
		return
	}
	if s.firstArgs == nil {
		s.firstArgs = map[int][]string{}
	}
	s.firstArgs[id] = append(s.firstArgs[id], arg)
}

// recordRule stores the text of a rule and drops earlier rules for the same command or its
// subcommands.
func (s *selector) recordRule(allowed bool, what string) {
	s.rules = slices.DeleteFunc(s.rules, func(rule string) bool {
		rest, same := strings.CutPrefix(rule[1:], what)
		return same && (rest == "" || rest[0] == '|')
	})
	sign := "-"
	if allowed {
		sign = "+"
	}
	s.rules = append(s.rules, sign+what)
}
