package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"kahuna/tests/framework/docrun"
)

// TestDocumentedIncident answers the runbook's three questions with its commands.
func TestDocumentedIncident(t *testing.T) {
	s, sh := exportShell(t)
	runbook := filepath.Join(root, "docs/operations/runbook.md")
	prints := func(command, pattern string) string {
		t.Helper()
		out := sh.Run(command)
		if !regexp.MustCompile(pattern).MatchString(out) {
			t.Errorf("%s prints %q, which does not match %q", command, out, pattern)
		}
		return out
	}
	sh.Run(`kahuna cli CONFIG SET audit-prefixes config/; kahuna kv set config/db db1; kahuna kv set config/db/replica db2; kahuna kv del config/db
		head -c 100000 /dev/zero | kahuna kv set jobs/1; kahuna kv del jobs/1; kahuna kv set "$(printf 'odd\nname/k')" 1`)

	who := docrun.Blocks(t, runbook, "Who changed this key?", 4)
	prints(who[0], `^2\t\S+Z\tdelete\n1\t\S+Z\tset\tdb1\n$`)
	if err := os.WriteFile(filepath.Join(sh.Dir, "log"), []byte(s.Log()), 0o600); err != nil {
		t.Fatal(err)
	}
	_, search, _ := strings.Cut(who[2], "|")
	prints("cat log |"+search, `^.*KSET.*kahuna-kv-set@.*\n.*KDEL.*kahuna-kv-del@.*\n$`)

	prints("kahuna status || true", regexp.QuoteMeta("CLIENT (LAST MINUTE)")+`(?s).*\nkahuna-kv-set@`)

	du := docrun.Blocks(t, runbook, "What fills the disk?", 2)
	heading := strings.Join(strings.SplitAfter(du[1], "\n")[:2], "")
	prints(du[0], "^"+regexp.QuoteMeta(heading)+` +0 +0 B +98 KiB  jobs/\n +1 .*  config/\n +1 .*odd\\nname/"?\n$`)
	prints("kahuna kv du config/ --json", `^\{"estimate":true,"folder":"config/","history_bytes":[1-9]\d*,"keys":0,"live_bytes":0\}\n`+
		`\{"estimate":true,"folder":"config/db/","history_bytes":0,"keys":1,"live_bytes":[1-9]\d*\}\n$`)
}
