package e2e

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/tests/framework"
	"kahuna/tests/framework/wire"
)

// diskState is a directory with a server's data and backups, and the keys that they must hold.
type diskState struct {
	dir string
	// acked holds the acknowledged writes, and backedUp those of the last successful backup.
	acked, backedUp map[string]string
}

func (d diskState) path(name string) string { return filepath.Join(d.dir, name) }

func (d diskState) config() framework.ServerConfig {
	const leapDay = "0 0 29 2 *"
	args := []string{"--memtable-bytes", "8388608", "--backup-target", d.path("backups"),
		"--backup-full-schedule", leapDay, "--backup-incremental-schedule", leapDay}
	return framework.ServerConfig{Dir: d.path("data"), Args: append(args, small...)}
}

func (d diskState) exists(name string) bool {
	_, err := os.Stat(d.path(name))
	return !errors.Is(err, fs.ErrNotExist)
}

// newDiskTemplate returns the state of a killed server with a backup and four tables. The next start
// flushes a fifth table, which causes a compaction.
func newDiskTemplate(t *testing.T) diskState {
	d := diskState{dir: disktest.Dir(t), acked: map[string]string{}}
	for table := 1; table <= 5; table++ {
		run := &diskRun{t: t, diskState: d, server: start(t, d.config())}
		if !run.connect() || !run.write(fmt.Sprint("table", table), 50, 100) || table == 5 && !run.backUp() {
			t.Fatalf("the server exited:\n%s", run.server.Log())
		}
		if table < 5 {
			stop(t, run.server)
		}
		run.server.Kill()
		d = run.diskState
	}
	if lost := missingKeys(t, d.copy(t).config(), map[string]string{"table1:0": "another value", "absent": "x"}); len(lost) != 2 {
		t.Fatalf("negative control: the check reports %q as lost", lost)
	}
	return d
}

// copy returns a copy in a new directory.
func (d diskState) copy(t *testing.T) diskState {
	dir, err := filepath.EvalSymlinks(disktest.Dir(t))
	if err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("cp", "-R", d.dir+"/.", dir).CombinedOutput(); err != nil { // cp keeps files sparse.
		t.Fatalf("%v: %s", err, out)
	}
	return diskState{dir: dir, acked: maps.Clone(d.acked), backedUp: d.backedUp}
}

// runDiskScenario runs a server through recovery, a compaction, writes, a flush, a checkpoint, a backup
// and a shutdown, and restores the backup. It checks the data that results.
func runDiskScenario(t *testing.T, template diskState, fault diskFault) *faultInjector {
	run := &diskRun{t: t, diskState: template.copy(t)}
	i := &faultInjector{dir: run.dir, fault: fault, stage: "start", counts: map[callSite]int{}}
	run.server = i.spawn(t, run.config())
	survived := run.serve(i)
	code, err := run.server.Wait()
	if err != nil {
		t.Fatal(err)
	}
	exit := framework.ExitError{Code: code, Log: run.server.Log()}
	switch {
	case !survived && code == 0, code != 0 && !i.injected():
		t.Errorf("the server exited with code %d:\n%s", code, exit.Log)
	case strings.Contains(exit.Message(), "damaged"):
		t.Errorf("the server reports intact data as damaged: %s", exit.Message())
	// hashicorp/raft panics if it cannot store its term, which may precede the node's own exit.
	case exit.Panicked() && !strings.Contains(exit.Log, "panic: failed to save current term"):
		t.Errorf("the server panicked:\n%s", exit.Log)
	}
	t.Logf("injected: %t; served to the end: %t; exit code %d: %.300s", i.injected(), survived, code, exit.Message())

	if fault.stage != "restore" {
		if lost := missingKeys(t, run.config(), run.acked); len(lost) > 0 {
			t.Errorf("%d acknowledged keys are lost, such as %s; the log:\n%s", len(lost), lost[0], exit.Log)
		}
	}
	if fault.stage == "backup" || fault.stage == "restore" || fault.stage == "" {
		run.restore(i)
	}
	return i
}

// diskRun is a server that may exit at any time. Its methods return false if it has.
type diskRun struct {
	diskState
	t      *testing.T
	server *framework.Server
	conn   *wire.Conn
}

// serve runs the server's part of the scenario.
func (r *diskRun) serve(i *faultInjector) bool {
	if !r.connect() || !r.await("the compaction", func() bool { return !r.exists("data/store/000001.sst") }) || !r.read() {
		return false
	}
	i.setStage("write")
	if !r.write("small", 1, 100) {
		return false
	}
	// A backup and a restore make the same calls with little data.
	if stage := i.fault.stage; stage != "backup" && stage != "restore" && !r.fillMemtable() {
		return false
	}
	i.setStage("backup")
	if !r.backUp() || !r.write("last", 1, 100) || !r.read() {
		return false
	}
	i.setStage("stop")
	return r.server.Signal(syscall.SIGTERM) == nil
}

// fillMemtable causes a flush, a checkpoint and the removal of a log segment.
func (r *diskRun) fillMemtable() bool {
	// Badger flushes a full memtable only at the next write.
	flushed := func() bool { return r.write("small", 1, 100) && r.exists("data/store/000007.sst") }
	truncated := func() bool { return !r.exists("data/log/0000000000000001.wal") }
	return r.write("large", 36, 256<<10) && r.await("the flush", flushed) && r.await("the log truncation", truncated)
}

// await polls a condition. A server that neither meets it nor exits fails the test.
func (r *diskRun) await(what string, done func() bool) bool {
	for limit := time.Now().Add(2 * time.Minute); !done(); {
		select {
		case <-r.server.Ended():
			return false
		case <-time.After(20 * time.Millisecond):
		}
		if time.Now().After(limit) {
			r.t.Fatalf("the server neither completed %s nor exited:\n%s", what, r.server.Log())
		}
	}
	return true
}

func (r *diskRun) connect() bool {
	return r.await("its start", func() bool {
		select {
		case <-r.server.Ready():
		default:
			return false
		}
		conn, err := wire.Dial(r.server.Listen, replyTimeout)
		if err == nil {
			r.conn = conn
			r.t.Cleanup(func() { conn.Close() })
		}
		return err == nil
	})
}

// do repeats a command until the reply is not an error.
func (r *diskRun) do(args ...string) (reply *wire.Reply, ok bool) {
	ok = r.await(args[0], func() bool {
		var err error
		reply, err = r.conn.Do(args...)
		return err == nil && reply.Kind != '-'
	})
	return reply, ok
}

func (r *diskRun) write(prefix string, keys, valueBytes int) bool {
	for n := range keys {
		key := fmt.Sprintf("%s:%d", prefix, n)
		value := strings.Repeat(key, valueBytes/len(key))
		if _, ok := r.do("SET", key, value); !ok {
			return false
		}
		r.acked[key] = value
	}
	return true
}

// read checks all acknowledged keys.
func (r *diskRun) read() bool {
	for key, value := range r.acked {
		reply, ok := r.do("GET", key)
		if !ok {
			return false
		}
		if reply.Text != value {
			r.t.Fatalf("GET %s returns %.50s:\n%s", key, reply, r.server.Log())
		}
	}
	return true
}

// backUp waits until the server reports a backup of all acknowledged writes.
func (r *diskRun) backUp() bool {
	now, ok := r.do("TIMESTAMP")
	if !ok {
		return false
	}
	// The server retries a backup that fails after it has started.
	if _, ok := r.do("BACKUP", "NOW"); !ok {
		return false
	}
	ok = r.await("the backup", func() bool {
		status, ok := r.do("BACKUP", "STATUS")
		for i := 0; ok && i < len(status.Parts); i += 2 {
			if status.Parts[i].Text == "last-success-id" {
				return status.Parts[i+1].Int > now.Int
			}
		}
		return false
	})
	if ok {
		r.backedUp = maps.Clone(r.acked)
	}
	return ok
}

// restore restores the backups and checks the result. If the fault makes that fail, a second attempt
// must succeed.
func (r *diskRun) restore(i *faultInjector) {
	i.setStage("restore")
	args := []string{"restore", r.path("backups"), "--data-dir", r.path("restored"), "--sequence-skip", "0"}
	injectedBefore := i.injected()
	out, err := i.run(r.t, args...)
	if err != nil && !injectedBefore && i.injected() {
		r.t.Logf("restore: %v: %.200s", err, out)
		if err := os.RemoveAll(r.path("restored")); err != nil {
			r.t.Fatal(err)
		}
		out, err = i.run(r.t, args...)
	}
	if err != nil {
		r.t.Fatalf("restore: %v: %s", err, out)
	}
	if lost := missingKeys(r.t, framework.ServerConfig{Dir: r.path("restored"), Args: small}, r.backedUp); len(lost) > 0 {
		r.t.Errorf("the restored data lacks %d keys, such as %s", len(lost), lost[0])
	}
}

// missingKeys starts a server, and returns the keys that do not have the wanted value.
func missingKeys(t *testing.T, o framework.ServerConfig, want map[string]string) (keys []string) {
	s := start(t, o)
	defer s.Kill()
	c := connect(t, s.Listen)
	for key, value := range want {
		if do(t, c, "GET", key).Text != value {
			keys = append(keys, key)
		}
	}
	return keys
}
