package cli

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"kahuna/commands"
	commandtable "kahuna/commands/command"
	"kahuna/internal/base/text"
)

// helpColumns is the width of the help's text without its indentation.
const helpColumns = 76

// helpEntry describes a command or a subcommand. It is also the format of --json.
type helpEntry struct {
	Name      string `json:"name"`
	Arguments string `json:"arguments"`
	Summary   string `json:"summary"`
	Group     string `json:"group"`
}

func newHelpEntry(row *commandtable.Row) helpEntry {
	name := strings.ToUpper(strings.Replace(row.FullName(), "|", " ", 1))
	entry := helpEntry{Name: name, Arguments: row.Syntax, Summary: row.Summary, Group: row.Group}
	if row.IsContainer() {
		entry.Arguments = "subcommand"
	}
	return entry
}

// printCommandHelp implements kahuna cli help. It reads the command table of this binary, and contacts no server.
func printCommandHelp(c *invocation, args []string) error {
	// A command and its subcommand may be quoted as one argument.
	words := strings.Fields(strings.Join(args, " "))
	rows, err := helpRows(words)
	if err != nil {
		return usage(err)
	}
	var entries []helpEntry
	for _, row := range rows {
		entries = append(entries, newHelpEntry(row))
	}
	if c.Bool("json") {
		return c.encodeJSON(entries)
	}
	format := formatCommandSyntax
	if len(words) == 0 {
		format = formatCommandIndex
	}
	_, err = io.WriteString(c.out, format(entries))
	return err
}

// helpRows returns the command that words name, followed by its subcommands. It returns all commands if there are no
// words. It ignores the words after the name, so that a user can put "help" before a whole command line.
func helpRows(words []string) ([]*commandtable.Row, error) {
	table := commandtable.NewTable(commands.Rows())
	if len(words) == 0 {
		return table.Rows, nil
	}
	if strings.HasPrefix(words[0], "@") { // This is how redis-cli names a group.
		return nil, fmt.Errorf("there is no help for the group %q; kahuna cli help lists the commands of all groups", words[0])
	}
	row := table.Find([]byte(words[0]))
	if row == nil {
		return nil, fmt.Errorf("unknown command %q%s; kahuna cli help lists the commands",
			text.HideCredentials(words[0]), suggestRow(words[0], table.Rows))
	}
	var subcommands []*commandtable.Row
	for i := range row.Sub {
		subcommands = append(subcommands, &row.Sub[i])
	}
	if len(words) == 1 || len(subcommands) == 0 {
		return append([]*commandtable.Row{row}, subcommands...), nil
	}
	sub := row.FindSub([]byte(words[1]))
	if sub == nil {
		name := strings.ToUpper(row.Name)
		return nil, fmt.Errorf("%s has no subcommand %q%s; kahuna cli help %s lists its subcommands",
			name, text.HideCredentials(words[1]), suggestRow(words[1], subcommands), name)
	}
	return []*commandtable.Row{sub}, nil
}

// suggestRow returns a hint for a name that none of the rows has, or "".
func suggestRow(name string, rows []*commandtable.Row) string {
	var known []string
	for _, row := range rows {
		known = append(known, strings.ToUpper(row.Name))
	}
	if near := text.Closest(name, known); near != "" {
		return " (did you mean " + near + "?)"
	}
	return ""
}

// suggestSend returns a hint if name is a command of the server, such as UNLOCK, and otherwise "".
func suggestSend(name string) string {
	if commandtable.NewTable(commands.Rows()).Find([]byte(name)) == nil {
		return ""
	}
	return fmt.Sprintf(", or kahuna cli help %s for the server's command", strings.ToUpper(name))
}

// formatCommandSyntax returns the syntax and the summary of each entry.
func formatCommandSyntax(entries []helpEntry) string {
	var sections []string
	for _, e := range entries {
		sections = append(sections, helpSection(strings.TrimSpace(e.Name+" "+e.Arguments), e.Summary))
	}
	return strings.Join(sections, "\n")
}

// formatCommandIndex returns the names of the entries by group.
func formatCommandIndex(entries []helpEntry) string {
	groups := map[string][]string{}
	for _, e := range entries {
		groups[e.Group] = append(groups[e.Group], e.Name)
	}
	var index strings.Builder
	for _, group := range slices.Sorted(maps.Keys(groups)) {
		index.WriteString(helpSection(group+":", strings.Join(groups[group], " ")))
	}
	index.WriteString("\nkahuna cli help COMMAND [SUBCOMMAND] prints the syntax of a command.\n")
	index.WriteString("kahuna cli --help lists the flags.\n")
	return index.String()
}

// helpSection returns a heading with an indented paragraph below it.
func helpSection(heading, paragraph string) string {
	const indent = "\n    "
	return heading + indent + strings.Join(text.Wrap(paragraph, helpColumns), indent) + "\n"
}
