package cli

import (
	"path/filepath"
	"strings"
	"testing"

	"kahuna/commands"
	commandtable "kahuna/commands/command"
	"kahuna/internal/app/exit"
)

// withoutServer returns an environment in which kahuna cli fails before it connects.
func withoutServer(t *testing.T) []string {
	return []string{"KAHUNA_PASSWORD_FILE=" + filepath.Join(t.TempDir(), "missing")}
}

func TestCommandHelp(t *testing.T) {
	for _, test := range []struct {
		line         string
		code         int
		want, absent string
	}{
		{"cli help", 0, "locks:\n    LOCK LOCKASSERT ", "owner"},
		{"cli HELP kSeT", 0, "KSET key value [NX", "KGET key"},
		{"cli help lock deploy ci:42", 0, "LOCK name owner", "deploy"},
		{"cli help partition", 0, "\nPARTITION SPLIT", "NODE LIST"},
		{"cli help partition List", 0, "PARTITION LIST", "PARTITION SPLIT"},
		{"cli help begin", 0, "[TIMEOUT milliseconds]", "one command"},
		{"cli help get --json", 0, `[{"name":"GET","arguments":"key","summary":"`, "\n "},
		{"cli help @string", exit.Usage, `the group "@string"`, "***"},
		{"cli help lockbrake", exit.Usage, `unknown command "lockbrake" (did you mean LOCKBREAK?)`, "missing"},
		{"cli help partition lst", exit.Usage, `PARTITION has no subcommand "lst" (did you mean LIST?)`, "missing"},
		{"cli help redis://u:secret@h", exit.Usage, "unknown command", "secret"},
		{"unlock", exit.Usage, "kahuna cli help UNLOCK", "missing"},
		{"sevrer", exit.Usage, "did you mean server?", "kahuna cli"},
		// Only the first word asks for help. These commands go on to read the password.
		{"cli GET help", exit.Usage, "missing", "GET key"},
		{"cli NODE HELP", exit.Usage, "missing", "NODE LIST"},
	} {
		code, out, log := command(withoutServer(t), strings.Fields(test.line)...)
		if code != 0 {
			out = log
		}
		if code != test.code || !strings.Contains(out, test.want) || strings.Contains(out, test.absent) {
			t.Errorf("%s: exit code %d and %q, want %d and %q without %q", test.line, code, out, test.code, test.want, test.absent)
		}
	}
}

func TestCommandHelpCoversTable(t *testing.T) {
	table := commandtable.NewTable(commands.Rows())
	if table.Find([]byte("help")) != nil {
		t.Error("the server has a command HELP, which kahuna cli cannot send")
	}
	env := withoutServer(t)
	table.Each(func(row *commandtable.Row) {
		name := strings.TrimSpace(row.Parent + " " + row.Name)
		_, out, log := command(env, "cli", "help", name)
		unwrapped := strings.Join(strings.Fields(out), " ")
		if !strings.HasPrefix(out, strings.ToUpper(name)) || !strings.Contains(unwrapped, row.Summary) {
			t.Errorf("help %s printed %q and the error %q", name, out, log)
		}
	})
}
