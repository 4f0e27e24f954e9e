package e2e

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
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

func TestDocumentedExportAndImport(t *testing.T) {
	s, sh := exportShell(t)
	c := connect(t, s.Listen)
	says := func(block string, want ...string) {
		t.Helper()
		out := sh.Run(block)
		for _, part := range want {
			if !strings.Contains(out, part) {
				t.Errorf("%s\nprints %q, want %q", block, out, part)
			}
		}
	}
	git := docrun.Blocks(t, exportPage, "Keep settings in git", 3)
	if err := os.WriteFile(filepath.Join(sh.Dir, "config.jsonl"), []byte(git[1]), 0o600); err != nil {
		t.Fatal(err)
	}
	says(git[2], "create\tconfig/db\n", "3 to create", "3 created")
	sh.Run("rm config.jsonl\n" + git[0])
	if got := sh.Run("cat config.jsonl"); got != git[1] {
		t.Errorf("the export is\n%s", got)
	}

	// The stand-ins for etcdctl and consul print one key each.
	sh.Replace = []string{"-10m", do(t, c, "TIMESTAMP").String(), "--addr staging:6379", "--db 1",
		"etcdctl get --prefix config/ -w json", `echo '{"header":{},"kvs":[{"key":"ZXRjZA==","value":"MQ=="}],"count":1}'`,
		"consul kv export config/", `echo '[{"key":"consul","flags":0,"value":"Mg=="}]'`}
	expect(t, c, "1", "DEL", "config/db")
	expect(t, c, `+"OK"`, "SET", "config/color", "red")
	says(docrun.Blocks(t, exportPage, "Go back to an earlier time", 1)[0], "1 created, 1 changed, 1 unchanged")
	says(docrun.Blocks(t, exportPage, "Copy keys to another cluster", 1)[0], "3 created")
	sh.Run(strings.Join(docrun.Blocks(t, exportPage, "Move in from etcd or Consul", 2), ""))
	expect(t, c, `[$"1" $"2"]`, "MGET", "etcd", "consul")

	words := strings.Fields(docrun.Blocks(t, exportPage, "Follow settings from a script", 1)[0])
	watch := exec.CommandContext(t.Context(), program, append(words[1:], "--addr", s.Listen, "--count", "1")...)
	pipe, err := watch.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := watch.Start(); err != nil {
		t.Fatal(err)
	}
	var lines []string
	for in := bufio.NewScanner(pipe); in.Scan(); {
		if lines = append(lines, in.Text()); len(lines) == 1 {
			expect(t, c, `+"OK"`, "SET", "config/color", "blue")
		}
	}
	if err := watch.Wait(); err != nil || len(lines) != 4 {
		t.Fatalf("the watch ends with %v after %q", err, lines)
	}
	if !strings.Contains(lines[2], `"initial":true`) || !strings.Contains(lines[3], `"value":"blue"`) {
		t.Errorf("the watch prints %q", lines)
	}
}
