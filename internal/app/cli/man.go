package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"kahuna/internal/app/version"
)

const manHead = `.TH KAHUNA 1 "" "kahuna %s" "User Commands"
.SH NAME
kahuna \- %s
.SH SYNOPSIS
.B kahuna
.I COMMAND
[\fIOPTION\fR]... [\fIARGUMENT\fR]...
.SH DESCRIPTION
.B kahuna server
runs a node. Each of its options is also an environment variable and a key in the settings file.
Commands that connect to a node also take the CONNECTION OPTIONS.
.SH COMMANDS
`

const manTail = `.SH FILES
.TP
.I /etc/kahuna/kahuna.toml
The settings of the systemd service.
.TP
.I /var/lib/kahuna
The data directory of the systemd service.
.TP
.I /usr/share/doc/kahuna/docs
The manual, whose pages some messages cite.
.SH SEE ALSO
.BR redis\-cli (1)
`

func manCommand() *cli.Command {
	return clientCommand("man", "", "print the manual page, for man -l -", nil, counted(0, 0, func(c *invocation) error {
		_, err := fmt.Fprint(c.out, manPage(c.app()))
		return err
	}))
}

// manPage returns kahuna(1) in roff.
func manPage(app *cli.App) string {
	var b strings.Builder
	fmt.Fprintf(&b, manHead, version.Number, roff(app.Usage))
	shared := func(f cli.Flag) bool { // The name is not enough, because --config of the server has another meaning.
		return slices.ContainsFunc(clientFlags(), func(other cli.Flag) bool { return other.String() == f.String() })
	}
	eachCommand(app.Commands, "", func(name string, c *cli.Command) {
		fmt.Fprintf(&b, ".SS kahuna %s %s\n%s.\n", roff(name), roff(c.ArgsUsage), roff(strings.ToUpper(c.Usage[:1])+c.Usage[1:]))
		if c.Description != "" {
			fmt.Fprintf(&b, ".PP\n%s\n", roff(c.Description))
		}
		writeManFlags(&b, slices.DeleteFunc(slices.Clone(c.Flags), shared))
	})
	b.WriteString(".SH CONNECTION OPTIONS\n")
	writeManFlags(&b, clientFlags())
	return b.String() + manTail
}

func writeManFlags(b *strings.Builder, flags []cli.Flag) {
	for _, f := range flags {
		names, help, _ := strings.Cut(f.String(), "\t")
		fmt.Fprintf(b, ".TP\n\\fB%s\\fR\n%s\n", roff(names), roff(help))
	}
}

// roff escapes text, including the control characters at the start of a line.
var roff = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "\n\n", "\n.PP\n", "\n.", "\n\\&.").Replace
