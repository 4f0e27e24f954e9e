package acl

import (
	"slices"
	"strings"
)

// Command describes a command or subcommand to which rules can refer.
type Command struct {
	Name       string   // in lower case, without the container's name
	Categories []string // without @
	Sub        []Command
	// ImpliedBy is a category that allows the command without containing it, or "". A rule that denies the category
	// thus leaves the command to a user who has it from another rule.
	ImpliedBy string
	// Ignored marks a command without a permission of its own. A rule that names it is accepted and dropped.
	Ignored bool
}

// Catalog lists the commands of this version. A command's number is its index in selector.commands.
type Catalog struct {
	categories []string
	all        []commandInfo
	byName     map[string]int
	ignored    []string
}

type commandInfo struct {
	name       string // the full name, such as "config|get"
	container  bool   // it has subcommands
	parent     int    // number of the container, or -1
	categories []string
	impliedBy  string
}

// NewCatalog returns a catalog of commands. categories lists all categories, including empty ones,
// in the order of ACL CAT.
func NewCatalog(categories []string, commands []Command) *Catalog {
	c := &Catalog{categories: categories, byName: map[string]int{}}
	for i := range commands {
		if commands[i].Ignored {
			c.ignored = append(c.ignored, commands[i].Name)
			continue
		}
		c.add(&commands[i], "", -1)
	}
	return c
}

func (c *Catalog) add(cmd *Command, prefix string, parent int) {
	k := commandInfo{name: prefix + cmd.Name, container: len(cmd.Sub) > 0, parent: parent, categories: cmd.Categories, impliedBy: cmd.ImpliedBy}
	id := len(c.all)
	c.all = append(c.all, k)
	c.byName[k.name] = id
	for i := range cmd.Sub {
		c.add(&cmd.Sub[i], k.name+"|", id)
	}
}

func (c *Catalog) ignores(fullName string) bool {
	name, _, _ := strings.Cut(lower(fullName), "|")
	return slices.Contains(c.ignored, name)
}

// Number returns the number of a command by its full name, such as "config|get", ignoring case.
func (c *Catalog) Number(name string) (number int, ok bool) {
	number, ok = c.byName[lower(name)]
	return number, ok
}

// Categories returns all categories.
func (c *Catalog) Categories() []string { return c.categories }

// HasCategory reports whether a category exists, ignoring case.
func (c *Catalog) HasCategory(name string) bool {
	return slices.Contains(c.categories, lower(name))
}

// InCategory returns the full names of the commands in a category, ignoring case.
func (c *Catalog) InCategory(name string) []string {
	name = lower(name)
	var list []string
	for i := range c.all {
		if slices.Contains(c.all[i].categories, name) {
			list = append(list, c.all[i].name)
		}
	}
	return list
}
