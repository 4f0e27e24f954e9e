package e2e

import (
	"crypto/rand"
	"crypto/sha256"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework"
	"kahuna/tests/framework/docrun"
	"kahuna/tests/framework/wire"
)

var backupMBFlag = flag.Int("backup-mb", 0, "megabytes of data in TestBackupRates (default: skip it)")

var (
	backupPage  = filepath.Join(root, "docs/operations/backup.md")
	recoverPage = filepath.Join(root, "docs/operations/recover.md")
)

// fillAllKinds writes data of every kind. The returned function checks a cluster that was restored
// from it with the documented --sequence-skip.
func fillAllKinds(t *testing.T, c *wire.Conn) (check func(*wire.Conn)) {
	t.Helper()
	expect(t, c, `+"OK"`, "MSET", "{a}x", "1", "{b}x", "2")
	expect(t, c, `+"OK"`, "ACL", "SETUSER", "app", "on", ">secret-of-app", "+@all", "~*")
	expect(t, c, "1", "SEQNEXT", "orders")
	expect(t, c, `+"OK"`, "CONFIG", "SET", "notify-keyspace-events", "xE")
	expect(t, c, `+"OK"`, "CONFIG", "SET", "history-retention-ms", "604800000")
	token := do(t, c, "LOCK", "held", "me", "600000")
	lease := do(t, c, "LEASE", "GRANT", "600000").String()
	expect(t, c, "1", "KSET", "leased", "v", "LEASE", lease)
	ranking := []string{"ZADD", "ranking"}
	for i := range 5000 { // This takes many pages.
		ranking = append(ranking, strconv.Itoa(i%977), fmt.Sprintf("member:%030d", i))
	}
	expect(t, c, "5000", ranking...)
	members := do(t, c, "ZRANGE", "ranking", "0", "-1", "WITHSCORES").String()
	return func(c *wire.Conn) {
		t.Helper()
		if got := do(t, c, "ZRANGE", "ranking", "0", "-1", "WITHSCORES").String(); got != members {
			t.Errorf("the sorted set is %.200s", got)
		}
		expect(t, c, `[$"notify-keyspace-events" $"xE"]`, "CONFIG", "GET", "notify-keyspace-events")
		expect(t, c, `[$"history-retention-ms" $"604800000"]`, "CONFIG", "GET", "history-retention-ms")
		expect(t, c, `$"v"`, "GET", "leased")
		expect(t, c, "1", "LEASE", "REVOKE", lease)
		expect(t, c, "0", "EXISTS", "leased")
		expect(t, c, `+"OK"`, "AUTH", "app", "secret-of-app")
		expect(t, c, `[$"1" $"2"]`, "MGET", "{a}x", "{b}x")
		expect(t, c, "1000002", "SEQNEXT", "orders")
		expect(t, c, "1000001", "SEQNEXT", "not in the backup")
		expect(t, c, token.String(), "LOCK", "held", "me", "600000")
		if next := do(t, c, "LOCK", "other", "me", "1000"); next.Int <= token.Int {
			t.Errorf("token %s follows %s", next, token)
		}
	}
}

// fillRandom writes values that do not compress.
func fillRandom(t *testing.T, c *wire.Conn, count, bytes int) {
	t.Helper()
	value, args := make([]byte, bytes), []string{"MSET"}
	for i := range count {
		rand.Read(value)
		if args = append(args, fmt.Sprint("random:", i), string(value)); len(args)/2*bytes >= 512<<10 || i == count-1 {
			expect(t, c, `+"OK"`, args...)
			args = args[:1]
		}
	}
}

// startDocumented runs a documented kahuna server command on free ports.
func startDocumented(t *testing.T, sh *docrun.Shell, block string) *wire.Conn {
	t.Helper()
	dir, ok := strings.CutPrefix(strings.TrimSpace(block), "kahuna server --data-dir ")
	if !ok {
		t.Fatalf("unexpected command %q", block)
	}
	return connect(t, start(t, framework.ServerConfig{Dir: filepath.Join(sh.Dir, dir)}).Listen)
}

func TestDocumentedBackupAndRestore(t *testing.T) {
	longtest.SkipIfQuick(t)
	t.Parallel()
	backup, restore := docrun.Blocks(t, backupPage, "Back up", 1), docrun.Blocks(t, backupPage, "Restore", 2)
	s := start(t, framework.ServerConfig{Dir: t.TempDir()})
	c := connect(t, s.Listen)
	check := fillAllKinds(t, c)
	sh := docrun.NewShell(t, program)
	sh.Env = []string{"KAHUNA_ADDR=" + s.Listen}
	sh.Run(backup[0])
	sh.Run("kahuna backup - | kahuna backup verify -")
	for script, want := range map[string]string{
		"kahuna backup sunday.kahuna":                       "already exists",
		"kahuna backup new --since 12":                      "base backup 12 does not exist",
		"kahuna backup new --since soon":                    "not a backup ID",
		"kahuna backup none/new":                            "cannot create none/new",
		"kahuna backup verify monday.kahuna":                "list that backup's file first",
		"head -c -1 sunday.kahuna | kahuna backup verify -": "truncated",
		"kahuna restore sunday.kahuna monday.kahuna --data-dir new --to-time -1h --sequence-skip 0": "before the full backup",
		"kahuna restore sunday.kahuna --data-dir new --sequence-skip -1":                            "not a number of values",
		"kahuna restore sunday.kahuna --data-dir new":                                               "Pass --sequence-skip N",
	} {
		if out, err := sh.Try(script); err == nil || !strings.Contains(out, want) {
			t.Errorf("%s: %v, %q; want a failure with %q", script, err, out, want)
		}
	}
	if out := sh.Run("ls"); out != "monday.kahuna\nsunday.kahuna\n" {
		t.Errorf("the directory has %q", out)
	}
	s.Kill()

	if out := sh.Run(restore[0]); strings.Count(out, "warning") != 1 || !strings.Contains(out, "warning: locks") {
		t.Errorf("with --sequence-skip, the output is %q", out)
	}
	check(startDocumented(t, sh, restore[1]))
}

// fingerprint describes the names, contents and modification times of all files below dir.
func fingerprint(t *testing.T, dir string) string {
	t.Helper()
	sum := sha256.New()
	err := filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		if fmt.Fprintln(sum, path, info.Size(), info.ModTime()); info.IsDir() {
			return nil
		}
		f, err := os.Open(path)
		if err == nil {
			_, err = io.CopyN(sum, f, min(info.Size(), 1<<20)) // The rest is preallocated.
			f.Close()
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("%x", sum.Sum(nil))
}

// TestDocumentedRecovery kills a cluster of three nodes and recovers it from two of their disks.
func TestDocumentedRecovery(t *testing.T) {
	longtest.SkipIfQuick(t)
	t.Parallel()
	blocks, mnt := docrun.Blocks(t, recoverPage, "Recover", 2), t.TempDir()
	var servers []*framework.Server
	for i := range 3 {
		args := append([]string{"--partitions", "2"}, small...)
		if i > 0 {
			args = append(args, "--join", servers[0].Peer)
		}
		servers = append(servers, start(t, framework.ServerConfig{Dir: filepath.Join(mnt, fmt.Sprint("node", i)), Args: args}))
	}
	c := connect(t, servers[0].Listen)
	for limit := time.Now().Add(2 * time.Minute); !strings.Contains(do(t, c, "INFO", "cluster").Text, "fault_tolerance:1"); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(limit) {
			t.Fatal("the replicas were not placed")
		}
	}
	check := fillAllKinds(t, c)
	sh := docrun.NewShell(t, program)
	sh.Replace = []string{"/mnt", mnt}
	if out, err := sh.Try(blocks[0]); err == nil || !strings.Contains(out, "stop that server first") {
		t.Errorf("while the servers run: %v, %q", err, out)
	}
	for _, s := range servers {
		s.Kill()
	}
	before := fingerprint(t, mnt)
	for script, want := range map[string]string{
		"kahuna recover /mnt/node1 --data-dir /mnt/node1/new --sequence-skip 0": "must not change",
		"kahuna recover /mnt --data-dir new --sequence-skip 0":                  "not a data directory",
		"kahuna recover /mnt/node1 /mnt/node2 --data-dir new":                   "Pass --sequence-skip N",
	} {
		if out, err := sh.Try(script); err == nil || !strings.Contains(out, want) {
			t.Errorf("%s: %v, %q; want a failure with %q", script, err, out, want)
		}
	}
	if out := sh.Run(blocks[0]); !strings.Contains(out, "all acknowledged writes") {
		t.Errorf("the report is:\n%s", out)
	}
	if fingerprint(t, mnt) != before {
		t.Error("the surviving directories were changed")
	}
	if out := sh.Run("ls . recovered"); strings.Contains(out, "restoring") || strings.Contains(out, "survivors") {
		t.Errorf("temporary files are left:\n%s", out)
	}
	check(startDocumented(t, sh, blocks[1]))
}

// TestBackupRates reports the speed and peak memory of a backup and a restore of 10 kB values.
func TestBackupRates(t *testing.T) {
	if *backupMBFlag == 0 {
		t.Skip("needs -backup-mb")
	}
	const budget, valueBytes = 256 << 20, 10_000
	memory := []string{"--memory-bytes-max", strconv.Itoa(budget)}
	dir, file, restored := t.TempDir(), filepath.Join(t.TempDir(), "backup"), filepath.Join(t.TempDir(), "data")
	s, count := start(t, framework.ServerConfig{Dir: dir, Args: memory}), *backupMBFlag*1e6/valueBytes
	fillRandom(t, connect(t, s.Listen), count, valueBytes)
	stop(t, s)
	s = start(t, framework.ServerConfig{Dir: dir, Args: memory})
	measure := func(name string, server int, args ...string) {
		cmd, began := exec.Command(program, args...), time.Now()
		p, err := framework.StartProcess(cmd, file+".log")
		if err != nil {
			t.Fatal(err)
		}
		own, servers := 0, 0
		for ; p.Running(); time.Sleep(10 * time.Millisecond) {
			own, servers = max(own, anonymousKiB(p.PID())), max(servers, anonymousKiB(server))
		}
		if log, _ := os.ReadFile(file + ".log"); !p.State().Success() {
			t.Fatalf("%s failed:\n%s", name, log)
		}
		t.Logf("%s of %d MB: %.0f MB/s, %.1f s of CPU; peak anonymous memory %d MiB, and %d MiB in the server", name, *backupMBFlag,
			float64(*backupMBFlag)/time.Since(began).Seconds(), (p.State().UserTime() + p.State().SystemTime()).Seconds(), own>>10, servers>>10)
		if max(own, servers) > budget>>10 {
			t.Errorf("%s exceeded the memory budget of %d MiB", name, budget>>20)
		}
	}
	measure("backup", s.PID(), "backup", file, "--addr", s.Listen)
	s.Kill()
	measure("verify", 0, "backup", "verify", file)
	measure("restore", 0, append([]string{"restore", file, "--data-dir", restored, "--sequence-skip", "0"}, memory...)...)
	measure("recover", 0, append([]string{"recover", dir, "--data-dir", restored + "2", "--sequence-skip", "0"}, memory...)...)
	expect(t, connect(t, start(t, framework.ServerConfig{Dir: restored}).Listen), strconv.Itoa(count), "DBSIZE")
}

// anonymousKiB returns the resident memory of a process without mapped files, which the kernel can
// reclaim. It returns 0 if there is no such process.
func anonymousKiB(pid int) (n int) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(status), "RssAnon:")
	fmt.Sscan(rest, &n)
	return n
}
