package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework"
	"kahuna/tests/framework/docrun"
)

var exportPage = filepath.Join(root, "docs/guide/export.md")

// exportShell returns a server with several partitions, and a shell whose commands use it.
func exportShell(t *testing.T) (*framework.Server, *docrun.Shell) {
	t.Parallel()
	s := start(t, framework.ServerConfig{Dir: t.TempDir(), Args: []string{"--partitions", "4"}})
	sh := docrun.NewShell(t, program)
	sh.Env = []string{"KAHUNA_ADDR=" + s.Listen}
	return s, sh
}

func TestDocumentedUndo(t *testing.T) {
	s, sh := exportShell(t)
	c, keys := connect(t, s.Listen), longtest.Pick(3000, 100_000)
	for i := 0; i < keys; {
		mset := []string{"MSET"}
		for end := i + 1000; i < end; i++ {
			mset = append(mset, fmt.Sprint("config/", i), fmt.Sprint("value ", i))
		}
		expect(t, c, `+"OK"`, mset...)
	}
	before := sh.Run("kahuna kv list config/")
	blocks := docrun.Blocks(t, exportPage, "Undo a deletion", 2)
	_, message, _ := strings.Cut(sh.Run(blocks[0]), "run:\n")
	expect(t, c, "0", "DBSIZE")

	printed, _, _ := strings.Cut(message, "\n")
	variable := regexp.MustCompile(` --addr \S+|\d{10,}`)
	if strings.TrimSpace(variable.ReplaceAllString(printed, "")) != strings.TrimSpace(variable.ReplaceAllString(blocks[1], "")) {
		t.Errorf("the deletion prints %q, and the guide shows %q", printed, blocks[1])
	}
	if out := sh.Run(printed); !strings.Contains(out, fmt.Sprint(keys, " created, 0 changed")) {
		t.Errorf("the undo prints %q", out)
	}
	if sh.Run("kahuna kv list config/") != before {
		t.Error("the restored keys differ")
	}
}

// TestDocumentedSettingsInGit follows the guide through review, apply, a manual change, rollback and promotion.
func TestDocumentedSettingsInGit(t *testing.T) {
	longtest.Need(t, "git", "jq")
	s, sh := exportShell(t)
	c := connect(t, s.Listen)
	begin, apply := docrun.Blocks(t, exportPage, "Keep settings in git", 2), docrun.Blocks(t, exportPage, "Review and apply", 2)
	rollBack, promote := docrun.Blocks(t, exportPage, "Roll back", 2), docrun.Blocks(t, exportPage, "Promote", 2)
	says := func(block string, wantCode int, want string) {
		t.Helper()
		out := sh.Run("(" + block + ") && echo exit 0 || echo exit $?")
		if !strings.Contains(out, want) || !strings.HasSuffix(out, fmt.Sprintln("exit", wantCode)) {
			t.Fatalf("%s\nprints %q, want %q and exit %d", block, out, want, wantCode)
		}
	}
	has := func(prefix, want string) {
		t.Helper()
		if got := sh.Run("kahuna kv export " + prefix + " 2>/dev/null"); got != want {
			t.Fatalf("the export is\n%swant\n%s", got, want)
		}
	}
	write := func(content string) {
		if err := os.WriteFile(filepath.Join(sh.Dir, "config.jsonl"), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	first := begin[1]
	second := strings.NewReplacer("green", "blue", "config/motd", "config/note").Replace(first)
	write(first)
	sh.Run("kahuna kv import config.jsonl; rm config.jsonl; git init -q; git config user.name test; git config user.email test@example.com")
	sh.Run(begin[0])
	says(apply[0], 0, "3 unchanged")
	sh.Replace = []string{"-10m", do(t, c, "TIMESTAMP").String()}

	write(second)
	says(apply[0], 1, "-green\n+blue\n")
	says(apply[1], 1, "diff --git")
	sh.Run("git commit -am change")
	expect(t, c, `+"OK"`, "SET", "config/color", "manual")
	says(apply[1], 1, `"config/color"`)
	has("config/", strings.Replace(first, "green", "manual", 1))
	expect(t, c, `+"OK"`, "SET", "config/color", "green")
	says(apply[1], 0, "1 created, 1 changed, 1 deleted")
	has("config/", second)
	sh.Run("git checkout -q HEAD^")
	says(apply[1], 1, "") // a late job
	sh.Run("git checkout -q -")
	has("config/", second)

	says(promote[1], 0, "1 created")
	says(promote[0], 0, "2 created, 0 changed, 0 deleted, 1 unchanged")
	has("prod/", strings.ReplaceAll(second, "config/", "prod/"))

	says(rollBack[0]+apply[1], 0, "1 created, 1 changed, 1 deleted")
	has("config/", first)
	expect(t, c, `+"OK"`, "MSET", "config/color", "bad", "config/new", "bad")
	says(rollBack[1], 0, "0 created, 1 changed, 1 deleted")
	has("config/", first)
}

func TestDocumentedCopies(t *testing.T) {
	s, sh := exportShell(t)
	c := connect(t, s.Listen)
	expect(t, c, `+"OK"`, "SET", "config/color", "red")
	expect(t, c, "1", "SEQNEXT", "config/order")

	// The stand-ins for etcdctl and consul print one key each.
	sh.Replace = []string{"--addr staging:6379", "--db 1",
		"etcdctl get --prefix config/ -w json", `echo '{"header":{},"kvs":[{"key":"ZXRjZA==","value":"MQ=="}],"count":1}'`,
		"consul kv export config/", `echo '[{"key":"consul","flags":0,"value":"Mg=="}]'`}
	sh.Run(docrun.Blocks(t, exportPage, "Copy keys to another cluster", 1)[0])
	if got := sh.Run("kahuna kv get --db 1 config/color; kahuna seq next --db 1 config/order"); got != "red\n2\n" {
		t.Errorf("the copy has %q", got)
	}
	sh.Run(strings.Join(docrun.Blocks(t, exportPage, "Move in from etcd or Consul", 2), ""))
	expect(t, c, `[$"1" $"2"]`, "MGET", "etcd", "consul")
}
