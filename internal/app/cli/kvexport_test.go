package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"kahuna/client"
	"kahuna/internal/app/exit"
	"kahuna/internal/app/kvcopy"
	"kahuna/internal/base/text"
)

// kvServer is a server for the tests of the kv subcommands.
type kvServer struct {
	t    *testing.T
	addr string
}

func startKV(t *testing.T, env ...string) kvServer {
	return kvServer{t, spawn(t, t.TempDir(), append(env, "KAHUNA_PARTITIONS=3")...).await("ready")["listen"].(string)}
}

// expect runs a command line, whose words are separated by single spaces, and returns its standard error.
func (s kvServer) expect(line string, wantCode int, wantOut, wantLog string) string {
	s.t.Helper()
	code, out, log := command([]string{"KAHUNA_ADDR=" + s.addr}, strings.Split(line, " ")...)
	if code != wantCode || out != wantOut || !strings.Contains(log, wantLog) {
		s.t.Errorf("%q: exit %d, printed %q, logged %q; want %d, %q, %q", line, code, out, log, wantCode, wantOut, wantLog)
	}
	return log
}

// output runs a command line that must succeed.
func (s kvServer) output(line string) string {
	s.t.Helper()
	code, out, log := command([]string{"KAHUNA_ADDR=" + s.addr}, strings.Split(line, " ")...)
	if code != 0 {
		s.t.Fatalf("%q: exit %d, logged %q", line, code, log)
	}
	return strings.TrimSpace(out)
}

func tempFile(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// runUndo runs the first command of a message in sh, with no variables but env.
func runUndo(t *testing.T, log string, wantCode int, env ...string) {
	t.Helper()
	runUndoIn(t, "sh", log, wantCode, env...)
}

func runUndoIn(t *testing.T, program, log string, wantCode int, env ...string) {
	t.Helper()
	_, rest, _ := strings.Cut(log, "run:\n")
	line, _, _ := strings.Cut(rest, "\n")
	shell := exec.Command(program, "-c", `kahuna() { "$0" "$@"; }; `+line, os.Args[0])
	shell.Env = append(env, asProgram+"=1")
	if out, err := shell.CombinedOutput(); line == "" || shell.ProcessState.ExitCode() != wantCode {
		t.Fatalf("%q: %v: %s", log, err, out)
	}
}

// The first and last lines of an export.
const (
	exportHead     = `{"kahuna-export":1}` + "\n"
	exportTail     = `{"kahuna-export-end":true}` + "\n"
	incompleteTail = `{"kahuna-export-end":true,"missing":1}` + "\n"
)

func TestExportAndImportCommands(t *testing.T) {
	s := startKV(t)
	const line = `{"key":"a\u001b\n","value":"1"}` + "\n"
	valid := tempFile(t, exportHead+line+`{"key":"old","value":"1","expires":"2026-01-01T00:00:00Z"}`+exportTail)
	s.output("cli ACL SETUSER reader on >pw ~* +@read")
	const reader = " --user reader --password pw"

	s.expect("kv import "+tempFile(t, exportHead+line), exit.Refused, "", "line 2: the file is cut off")
	s.expect("kv import "+valid+".missing", exit.Usage, "", "no such file")
	s.expect("kv import "+valid+reader, exit.NoPermission, "", "nothing was changed")
	s.expect("kv import --if-held "+valid, exit.Usage, "", "needs a surrounding lock")
	s.expect("kv import --dry-run "+valid+reader, 0, "create\ta\x1b\\n\ndry run: 1 to create, 0 to change, 0 unchanged, 1 skipped\n", "")
	before := s.output("cli TIMESTAMP")
	s.expect("kv import "+valid, 0, "1 created, 0 changed, 0 unchanged, 1 skipped\n", `1 key whose expiry time has passed (first: "old")`)
	s.expect("kv export"+reader, 0, exportHead+line+exportTail, "exported 1 key as of timestamp")
	s.expect("kv export --db 1", 0, exportHead+exportTail, "exported 0 keys")
	s.expect("kv export --as-of "+before, 0, exportHead+exportTail, "timestamp "+before)
	s.expect("kv export --as-of 2080-01-01T00:00:00Z", exit.Refused, "", "in the future")
	s.expect("kv export --deleted-by -1ms", exit.Usage, "", "needs --as-of")
	s.expect("kv export --as-of "+s.output("cli TIMESTAMP")+" --deleted-by "+before, exit.Usage, "", "swap them")

	s.output("cli KSET b 1 LEASE " + s.output("cli LEASE GRANT 600000"))
	s.expect("kv export b", 0, exportHead+exportTail, `left out 1 key on a lease (first: "b")`)
	consul := tempFile(t, `[{"key":"b","flags":0,"value":""},{"key":"c","flags":7,"value":""}]`)
	s.expect("kv import "+consul, exit.No, "1 created, 0 changed, 0 unchanged, 1 skipped\n", "dropped Consul's flags of 1 key")

	s.output("cli KSET lost 1 NOREV")
	before = s.output("cli TIMESTAMP")
	s.output("kv del lost")
	s.expect("kv export lost --as-of "+before, exit.No, exportHead+incompleteTail, "1 key with NOREV")
	s.expect("kv import "+tempFile(t, exportHead+line+incompleteTail), exit.No, "0 created, 0 changed, 1 unchanged, 0 skipped\n", "the export lacks keys")

	token := s.output("cli LOCK l me 600000")
	s.output("cli LOCKBREAK l")
	env := []string{"KAHUNA_ADDR=" + s.addr, "KAHUNA_LOCK_NAME=l", "KAHUNA_LOCK_TOKEN=" + token}
	if code, _, log := command(env, "kv", "import", "--if-held", valid); code != exit.No || !strings.Contains(log, "no longer held") {
		t.Errorf("without the lock: exit %d, logged %q", code, log)
	}
}

func TestImportPromisesNoChangeOnlyIfCertain(t *testing.T) {
	down := &client.ServerError{Text: "CLUSTERDOWN no leader"}
	for _, x := range []struct {
		err    error
		report kvcopy.ImportReport
		code   int
		says   string
	}{
		{down, kvcopy.ImportReport{}, exit.Unavailable, "nothing was changed"},
		{&client.BrokenError{Err: errors.New("a read failed")}, kvcopy.ImportReport{}, exit.Unavailable, "nothing was changed"},
		{down, kvcopy.ImportReport{MayHaveWritten: true}, exit.Uncertain, "repeat the import"},
		{&client.ServerError{Text: "NOTHELD no"}, kvcopy.ImportReport{MayHaveWritten: true, InDoubt: true}, exit.Uncertain, "one more transaction"},
	} {
		err := explainImport(context.Background(), x.err, &x.report)
		if exit.Code(err) != x.code || !strings.Contains(err.Error(), x.says) {
			t.Errorf("%v after %+v: exit %d: %v", x.err, x.report, exit.Code(err), err)
		}
	}
}

func TestUndo(t *testing.T) {
	s := startKV(t)
	const prefix = "-it's\x1b$x\xff/"
	s.output("cli ACL SETUSER app on >s3cret ~* +@all")
	s.output("cli --db 2 -- MSET " + prefix + "a 1 " + prefix + "b 1")
	list := func(want string) {
		t.Helper()
		s.expect("kv list --db 2", 0, strings.ReplaceAll(want, "P", prefix), "")
	}
	s.expect("kv del --db 2 --dry-run -- "+prefix+"a", exit.Usage, "", "needs --prefix")
	s.expect("kv del --db 2 --prefix --dry-run -- "+prefix, 0, prefix+"a\n"+prefix+"b\n", "2 keys to delete")

	log := s.expect("kv del --addr redis://app:s3cret@"+s.addr+"/2 --prefix -- "+prefix, 0, "2\n", "keeps the keys for 1d")
	if strings.Contains(log, "\x1b") || strings.Contains(log, "s3cret") || !strings.Contains(log, "KAHUNA_PASSWORD") {
		t.Errorf("logged %q", log)
	}
	s.output("kv set --db 2 -- " + prefix + "b newer")
	runUndo(t, log, exit.No, "KAHUNA_PASSWORD=s3cret")
	list("Pa\t1\nPb\tnewer\n")

	// The address comes from a variable, and the password from a file.
	runUndo(t, s.expect("kv del --db 2 --user app --password-file "+tempFile(t, "s3cret")+" --prefix -- "+prefix, 0, "2\n", "--user app"), 0)
	list("Pa\t1\nPb\tnewer\n")
}

func TestUndoOfAnyPrefix(t *testing.T) {
	s := startKV(t)
	var all []byte
	for b := 1; b < 256; b++ {
		all = append(all, byte(b))
	}
	run := func(args ...string) (out, log string) {
		t.Helper()
		code, out, log := command([]string{"KAHUNA_ADDR=" + s.addr}, args...)
		if code != 0 || strings.ContainsFunc(log, func(r rune) bool { return r != '\n' && text.IsControl(r) }) {
			t.Fatalf("%q: exit %d, logged %q", args, code, log)
		}
		return out, log
	}
	for _, shell := range []string{"sh", "bash"} {
		for _, prefix := range []string{string(all), "a\t\n\n", "--"} {
			run("cli", "--", "MSET", prefix+"a", "1", prefix+"b", "1")
			want, _ := run("kv", "export")
			restores := func(log string) {
				t.Helper()
				runUndoIn(t, shell, log, 0)
				if got, _ := run("kv", "export"); got != want {
					t.Fatalf("%s has run %q, and the server has\n%s", shell, log, got)
				}
			}
			_, log := run("kv", "del", "--prefix", "--", prefix)
			restores(log)
			_, log = run("kv", "import", "--rename", "="+prefix, "--replace="+prefix, tempFile(t, exportHead+`{"key":"a","value":"2"}`+exportTail))
			_, log, _ = strings.Cut(log, "whole tree")
			restores(log)
		}
	}
}

func TestUndoOfAReplacement(t *testing.T) {
	s := startKV(t)
	s.output("cli MSET c/changed 1 c/extra 1 c/other 1 c-prod/db 1")
	s.output("cli RPUSH c/list\x1b a")
	file := tempFile(t, exportHead+`{"key":"c/changed","value":"2"}{"key":"c/new","value":"2"}`+exportTail)
	s.expect("kv import --replace c "+file, exit.Refused, "", `"c-prod/db"`)
	s.output("kv del c/other")
	log := s.expect("kv import --replace c/ "+file, 0, "1 created, 1 changed, 2 deleted, 0 unchanged, 0 skipped\n", `deleted "c/extra"`+"\n"+`deleted "c/list\x1b"`)
	if again := s.expect("kv import --replace c/ "+file, 0, "0 created, 0 changed, 0 deleted, 2 unchanged, 0 skipped\n", ""); again != "" {
		t.Errorf("an import without changes logs %q", again)
	}
	runUndo(t, log, 0)
	s.expect("kv list c/", 0, "c/changed\t2\nc/extra\t1\nc/list\x1b\ta\nc/new\t2\n", "")
	_, log, _ = strings.Cut(log, "whole tree")
	runUndo(t, log, 0)
	s.expect("kv list c/", 0, "c/changed\t1\nc/extra\t1\nc/list\x1b\ta\n", "")
}

func TestSkippedStreamFailsTheImport(t *testing.T) {
	s := startKV(t)
	s.output("cli XADD q 1-1 f v")
	file := tempFile(t, s.output("kv export"))
	s.expect("kv import "+file, 0, "0 created, 0 changed, 1 unchanged, 0 skipped\n", "")
	s.output("cli XADD q 2-1 f v")
	const skipped = "0 created, 0 changed, 0 unchanged, 1 skipped\n"
	s.expect("kv import "+file, exit.No, skipped, `skipped 1 stream whose key exists with another value (first: "q")`)
	s.expect("kv import --if-missing "+file, 0, skipped, "because of --if-missing")
	if code, out, _ := command([]string{"KAHUNA_ADDR=" + s.addr}, "kv", "import", "--diff", file); code != exit.No || !strings.Contains(out, `-entry ["2-1"`) {
		t.Errorf("--diff exits with %d, and prints %q", code, out)
	}
}

func TestImportRefusesKahuna(t *testing.T) {
	s := startKV(t)
	s.output("cli ACL SETUSER reader on >pw ~* +@read")
	for _, login := range []string{"", "reader:pw@"} {
		s.expect("import --db 1 redis://"+login+s.addr+"/0", exit.Usage, "", "kahuna kv export")
	}
}

func TestUndoOfKeysThatDoNotComeBack(t *testing.T) {
	s := startKV(t)
	s.output("cli KSET leased/a 1 LEASE " + s.output("cli LEASE GRANT 600000"))
	s.output("cli KSET norev/a 1 NOREV")
	for prefix, warning := range map[string]string{"leased/": `1 key on a lease (first: "leased/a")`, "norev/": "values written with NOREV"} {
		s.output("cli XADD " + prefix + "b 1-0 f v")
		s.expect("kv del --prefix --dry-run "+prefix, 0, prefix+"a\n"+prefix+"b\n", warning)
		log := s.expect("kv del --prefix "+prefix, 0, "2\n", warning)
		if !strings.HasPrefix(log, "listed the keys as of timestamp") {
			t.Errorf("logged %q", log)
		}
		runUndo(t, log, exit.No)
		s.expect("cli XLEN "+prefix+"b", 0, "1\n", "")
	}
}

func TestImportFlags(t *testing.T) {
	s := startKV(t)
	export := func(lines string) string { return tempFile(t, exportHead+lines+exportTail) }
	old, next := export(`{"key":"s/a","value":"1"}{"key":"s/b","value":"1"}`), export(`{"key":"s/a","value":"2"}`)
	sequence := export(`{"key":"s/n","type":"sequence","start":1,"step":1,"min":1,"max":9,"cycle":false}`)
	for flags, want := range map[string]string{
		"--replace= " + old: "is empty", "--rename s/ " + old: "FROM=TO", "--base - -": "only one", "--base= " + old: "no such file",
		"--replace s/ --if-missing " + old: "cannot be used together", "--strict " + old: "needs --if-missing",
	} {
		s.expect("kv import "+flags, exit.Usage, "", want)
	}
	for flags, want := range map[string]string{
		"--replace s/ " + export(""): "has no keys", "--replace s/ " + sequence: "has no keys", "--replace s/a " + old: `key "s/b"`,
		"--rename s/a=t/ --base " + old + " " + next: `key "s/b"`, tempFile(t, "[]"): "has no keys", tempFile(t, `{"header":{}}`): "has no keys",
		"--replace s/ " + tempFile(t, exportHead+`{"key":"s/a","value":"1"}`+incompleteTail): "would delete keys",
	} {
		s.expect("kv import "+flags, exit.Refused, "", want)
	}
	s.expect("kv import "+export(""), 0, "0 created, 0 changed, 0 unchanged, 0 skipped\n", "")

	const promote = "kv import --rename s/=p/ --replace p/ "
	s.expect(promote+"--base "+tempFile(t, "[]")+" "+old, 0, "2 created, 0 changed, 0 deleted, 0 unchanged, 0 skipped\n", "")
	s.expect(promote+"--diff "+old, 0, "", "2 unchanged")
	s.expect(promote+"--dry-run "+next, 0, "change\tp/a\ndelete\tp/b\ndry run: 0 to create, 1 to change, 1 to delete, 0 unchanged, 0 skipped\n", "")
	s.expect("kv import --rename s/=p/ --diff "+next, exit.No, "--- p/a\tstring\n+++ p/a\tstring\n@@ -1 +1 @@\n-1\n+2\n", "1 to change")
	s.expect("kv import --rename s/=p/ --if-missing "+next, 0, "0 created, 0 changed, 0 unchanged, 1 skipped\n", `(first: "p/a")`)
	s.output("kv set p/b manual")
	s.expect(promote+"--base "+old+" "+next, exit.No, "", `"p/b"`)
	s.output("kv set p/b 1")
	s.expect(promote+"--base "+old+" "+next, 0, "0 created, 1 changed, 1 deleted, 0 unchanged, 0 skipped\n", "")
}

func TestUndoAfterASignal(t *testing.T) {
	t.Run("the batch ends", func(t *testing.T) { undoAfterASignal(t, true) })
	t.Run("the batch hangs", func(t *testing.T) { undoAfterASignal(t, false) })
}

func undoAfterASignal(t *testing.T, batchEnds bool) {
	// A pessimistic transaction delays the second batch, so the signal arrives during the deletion. The user may not run MULTI.
	s := startKV(t, "KAHUNA_TRANSACTION_WRITER_WAIT_MS=20000")
	mset := "cli MSET"
	for i := range 3 * batchKeysMax {
		mset += fmt.Sprintf(" p%03d v", i)
	}
	s.output(mset)
	s.output("cli ACL SETUSER default -multi")
	blocker := client.New(client.Options{Addrs: []string{s.addr}})
	defer blocker.Close()
	if _, err := blocker.Pipeline(t.Context(), []string{"BEGIN", "PESSIMISTIC", "TIMEOUT", "300000"}, []string{"GET", fmt.Sprint("p", batchKeysMax)}); err != nil {
		t.Fatal(err)
	}
	var log strings.Builder
	del := exec.CommandContext(t.Context(), os.Args[0], "kv", "del", "--prefix", "p", "--addr", s.addr, "--timeout", testTimeout.String())
	del.Env, del.Stderr = []string{asProgram + "=1"}, &log
	since := s.output("cli TIMESTAMP")
	if err := del.Start(); err != nil {
		t.Fatal(err)
	}
	s.output("kv watch p --count 1 --since " + since)
	for range 100 { // timeout(1) repeats its signal too.
		del.Process.Signal(syscall.SIGTERM)
	}
	if batchEnds {
		blocker.Close()
	}
	del.Wait()
	blocker.Close()
	if status := del.ProcessState.Sys().(syscall.WaitStatus); status.Signal() != syscall.SIGTERM {
		t.Errorf("the command ended with %v and logged %q", del.ProcessState, &log)
	}
	s.output(fmt.Sprint("cli EXPIRE p", batchKeysMax, " 3600")) // An abandoned batch ends before this write.
	runUndo(t, log.String(), 0)
	s.expect("cli DBSIZE", 0, fmt.Sprintln(3*batchKeysMax), "")
}

func TestWatchInitialAndCount(t *testing.T) {
	s := startKV(t)
	s.output("cli MSET w 0 w1 0")
	start := s.output("cli TIMESTAMP")
	s.output("cli MSET w 1 w2 1 w3 1")
	s.output("cli SET w4 1")
	for flags, want := range map[string]string{
		"--count 2":                               "2 w 1, 1 w2 1, 1 w3 1",
		"--count 4 --keys-only":                   "2 w, 1 w2, 1 w3, 1 w4",
		"--count 1 --initial":                     "START 1 w 0, START 1 w1 0, 2 w 1, 1 w2 1, 1 w3 1",
		"--count 1 --initial --exact --meta":      "START 1 w initial 0, 2 w set 1",
		"--count 1 --initial --exact --keys-only": "START 1 w, 2 w",
	} {
		var lines []string
		for line := range strings.Lines(s.output("kv watch w --since " + start + " " + flags)) {
			fields := strings.Fields(strings.Replace(line, start, "timestamp START", 1))
			lines = append(lines, strings.Join(fields[1:], " "))
		}
		if got := strings.Join(lines, ", "); got != want {
			t.Errorf("%s: got %q, want %q", flags, got, want)
		}
	}
}
