package settings

import (
	"fmt"
	"slices"
	"strings"

	"kahuna/internal/base/text"
	"kahuna/internal/cluster/placement"
)

// Difference describes nodes whose configured value of a setting is not that of the cluster.
type Difference struct {
	Setting string
	Text    string // for operators; it shows no secret
	// Severe means that the nodes do not protect the data alike.
	Severe bool
}

// Differences returns the differences between the members. It does not block.
func (s *Service) Differences() []Difference {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.differences
}

// comparison compares the declarations of one setting.
type comparison struct {
	*Setting
	record *record
	state  *placement.State
	found  []Difference
}

// compare returns the differences in s.view. It requires s.mu.
func (s *Service) compare(state *placement.State) (all []Difference) {
	for i := range s.deps.Settings {
		c := comparison{Setting: &s.deps.Settings[i], record: &s.view, state: state}
		switch value, from := s.resolve(c.Setting); {
		case c.Name == Password && from == fromSet:
			c.passwordsWith(value)
		case c.Name == Password:
			c.passwords()
		case c.Redundant:
			c.redundancy()
		case from == fromSet:
			c.report(c.declaring(func(own string) bool { return own != value }),
				"on %s has no effect, because the cluster uses %q; correct it there, or change it with CONFIG SET", value)
		case from == fromAgreement:
			c.report(c.nodes(func(id string) bool { return c.valueOf(id) != value }),
				"on %s has no effect, because the cluster uses %q; set it on all nodes, or change it with CONFIG SET", value)
		default:
			c.withEachOther()
		}
		all = append(all, c.found...)
	}
	return all
}

func (c *comparison) valueOf(node string) string { return c.valueIn(c.record.Nodes[node]) }

// nodes returns the members that have a declaration and match.
func (c *comparison) nodes(match func(id string) bool) []string {
	return slices.DeleteFunc(c.state.Members(), func(id string) bool {
		_, declared := c.record.Nodes[id]
		return !declared || !match(id)
	})
}

// declaring returns the members that declare the setting with a value that matches.
func (c *comparison) declaring(match func(value string) bool) []string {
	return c.nodes(func(id string) bool {
		value, declared := c.record.Nodes[id][c.Name]
		return declared && match(value)
	})
}

// report adds a difference unless nodes is empty. The first verb of format takes their names.
func (c *comparison) report(nodes []string, format string, args ...any) {
	if len(nodes) > 0 {
		args = append([]any{c.names(nodes)}, args...)
		c.found = append(c.found, Difference{Setting: c.Name, Text: c.Name + " " + fmt.Sprintf(format, args...)})
	}
}

func (c *comparison) names(ids []string) string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = c.state.DisplayName(id)
	}
	slices.Sort(names)
	return text.List(names)
}

// withEachOther reports the nodes that do not have the most common value.
func (c *comparison) withEachOther() {
	compared := c.nodes(func(string) bool { return true })
	if c.Local {
		compared = c.declaring(func(string) bool { return true })
	}
	byValue := map[string][]string{}
	var most []string
	for _, id := range compared {
		value := c.valueOf(id)
		byValue[value] = append(byValue[value], id)
		if len(byValue[value]) > len(most) {
			most = byValue[value]
		}
	}
	others := slices.DeleteFunc(compared, func(id string) bool { return c.valueOf(id) == c.valueOf(most[0]) })
	advice := "give all nodes the same value"
	if c.PresenceMatters {
		advice += " or remove it from all, because even setting its default has an effect"
	}
	c.report(others, "on %s differs from that on %s; %s", c.names(most), advice)
}

// redundancy reports the only one of several members that has the setting. It reports nothing while a member
// does not declare the setting, because that member may have it too.
func (c *comparison) redundancy() {
	others := len(c.state.Members()) - 1
	without := c.declaring(func(value string) bool { return value == "" })
	if others > 0 && len(without) == others {
		c.report(c.declaring(func(value string) bool { return value != "" }),
			"is set only on %s, so the clients that use it cannot fail over; set it on the other nodes too")
	}
}

// passwordsWith compares the passwords with the rules of the stored default user.
func (c *comparison) passwordsWith(rules string) {
	overridden := c.declaring(func(hash string) bool { return !strings.Contains(rules, hash) })
	if !strings.Contains(rules, "on nopass") {
		c.report(overridden, "on %s is overridden by the default user that ACL SETUSER or CONFIG SET has stored; update or remove it there")
		return
	}
	c.report(overridden, "on %s is overridden by a stored default user without a password, so clients need none on any node; "+
		"run CONFIG SET requirepass, or remove the setting")
	c.markSevere()
}

// passwords compares the passwords of a cluster that has no stored default user.
func (c *comparison) passwords() {
	lacks := func(id string) bool { return c.record.Protected && c.record.Nodes[id][Password] == "" }
	c.report(c.nodes(func(id string) bool { return lacks(id) && !c.record.requiresPassword(id) }),
		"is missing on %s, so clients get full access there without a password; set it as on the other nodes")
	c.report(c.nodes(func(id string) bool { return lacks(id) && c.record.requiresPassword(id) }),
		"is missing on %s, so clients are refused there; set it as on the other nodes")
	c.withEachOther()
	c.markSevere()
}

func (c *comparison) markSevere() {
	for i := range c.found {
		c.found[i].Severe = true
	}
}
