package e2e

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
)

// demo is `kahuna demo` as a process.
type demo struct {
	cmd         *exec.Cmd
	text        string
	ports, pids []int
	dir         string
	notices     chan string
}

var (
	demoNode = regexp.MustCompile(`redis-cli -p (\d+) +# node \d+, process (\d+)`)
	demoData = regexp.MustCompile(`Data and logs: (\S+) `)
)

// startDemo starts a demo and waits until it has printed its addresses.
func startDemo(t *testing.T, temp string, args ...string) *demo {
	t.Helper()
	if err := depend(); err != nil {
		t.Fatal(err)
	}
	d := &demo{cmd: exec.Command(program, append([]string{"demo", "--port", "0"}, args...)...), notices: make(chan string, 100)}
	d.cmd.Env = append(os.Environ(), "TMPDIR="+temp)
	stdout, err := d.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	stderr, err := d.cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := d.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.cmd.Process.Kill() })
	go func() {
		defer close(d.notices)
		for s := bufio.NewScanner(stderr); s.Scan(); {
			d.notices <- s.Text()
		}
	}()
	in := bufio.NewReader(stdout)
	for !strings.Contains(d.text, "Ctrl-C") {
		line, err := in.ReadString('\n')
		d.text += line
		if err != nil {
			t.Fatalf("the demo ended (%v): %s; %s", d.cmd.Wait(), d.text, <-d.notices)
		}
	}
	go io.Copy(io.Discard, in)
	for _, m := range demoNode.FindAllStringSubmatch(d.text, -1) {
		port, _ := strconv.Atoi(m[1])
		pid, _ := strconv.Atoi(m[2])
		d.ports, d.pids = append(d.ports, port), append(d.pids, pid)
	}
	if m := demoData.FindStringSubmatch(d.text); m != nil {
		d.dir = m[1]
	}
	return d
}

// end sends a signal and returns the exit code.
func (d *demo) end(t *testing.T, s syscall.Signal) int {
	t.Helper()
	if err := d.cmd.Process.Signal(s); err != nil {
		t.Fatal(err)
	}
	d.cmd.Wait() // the exit code is checked
	return d.cmd.ProcessState.ExitCode()
}

// notice waits for a line on stderr.
func (d *demo) notice(t *testing.T, text string) string {
	t.Helper()
	limit := time.NewTimer(2 * time.Minute)
	defer limit.Stop()
	for {
		select {
		case line, ok := <-d.notices:
			if strings.Contains(line, text) {
				return line
			}
			if !ok {
				t.Fatalf("the demo ended without %q", text)
			}
		case <-limit.C:
			t.Fatalf("no notice %q", text)
		}
	}
}

// call runs a command on a demo node and retries while it is rejected. It reconnects each time,
// because a joining node replies LOADING and closes the connection.
func (d *demo) call(t *testing.T, node int, args ...string) string {
	t.Helper()
	for limit := time.Now().Add(2 * time.Minute); time.Now().Before(limit); time.Sleep(10 * time.Millisecond) {
		r := do(t, connect(t, fmt.Sprintf("127.0.0.1:%d", d.ports[node])), args...)
		if !strings.HasPrefix(r.Err(), "TRYAGAIN") && !strings.HasPrefix(r.Err(), "CLUSTERDOWN") && !strings.HasPrefix(r.Err(), "LOADING") {
			return r.String()
		}
	}
	t.Fatalf("%q: the cluster does not come back", args)
	return ""
}

// await waits until a node's INFO cluster contains the text.
func (d *demo) await(t *testing.T, node int, text string) {
	t.Helper()
	info := func() string {
		return do(t, connect(t, fmt.Sprintf("127.0.0.1:%d", d.ports[node])), "INFO", "cluster").Text
	}
	for limit := time.Now().Add(2 * time.Minute); !strings.Contains(info(), text); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(limit) {
			t.Fatalf("INFO cluster does not say %q", text)
		}
	}
}

// gone reports whether a process has exited. A zombie counts, because process 1 may not reap it.
func gone(pid int) bool {
	if syscall.Kill(pid, 0) == syscall.ESRCH {
		return true
	}
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return err == nil && strings.HasPrefix(string(stat[bytes.LastIndexByte(stat, ')')+1:]), " Z")
}

// A demo runs three usable nodes, restarts a killed one, and leaves no process or file after
// Ctrl-C.
func TestDemo(t *testing.T) {
	longtest.SkipIfQuick(t)
	temp := t.TempDir()
	d := startDemo(t, temp)
	if len(d.ports) != 3 || filepath.Dir(d.dir) != temp {
		t.Fatalf("the demo says:\n%s", d.text)
	}
	if got := d.call(t, 0, "SET", "color", "green"); got != `+"OK"` {
		t.Error(got)
	}
	if code, _, stderr := command(t, "demo", "--port", strconv.Itoa(d.ports[2])); code != 64 || !strings.Contains(stderr, "in use") {
		t.Errorf("another demo on the same ports: %d, %s", code, stderr)
	}
	if err := syscall.Kill(d.pids[0], syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	d.notice(t, "node 1 ")
	for i := range 2 {
		if got := d.call(t, 1+i, "GET", "color"); got != `$"green"` {
			t.Errorf("node %d without node 1: %s", 2+i, got)
		}
	}
	line := d.notice(t, "restarted as process")
	again, err := strconv.Atoi(line[strings.LastIndexByte(line, ' ')+1:])
	if err != nil {
		t.Fatal(line)
	}
	if code := d.end(t, syscall.SIGINT); code != 0 {
		t.Errorf("after Ctrl-C the exit code is %d", code)
	}
	for _, pid := range append(d.pids, again) {
		if !gone(pid) {
			t.Errorf("process %d is left", pid)
		}
	}
	if left, err := os.ReadDir(temp); err != nil || len(left) > 0 {
		t.Errorf("left: %v, %v", left, err)
	}
}

// With --dir a later demo resumes the cluster, even if a node that was added by NODE JOIN is down.
// The nodes exit even if the demo is killed.
func TestDemoPersists(t *testing.T) {
	longtest.SkipIfQuick(t)
	dir := filepath.Join(t.TempDir(), "demo")
	d := startDemo(t, t.TempDir(), "--nodes", "2", "--dir", dir)
	d.call(t, 0, "SET", "color", "green")
	join := strings.Fields(strings.ReplaceAll(do(t, connect(t, fmt.Sprintf("127.0.0.1:%d", d.ports[0])), "NODE", "JOIN").Text, "DIRECTORY", t.TempDir()))
	more := exec.Command(program, join[1:]...)
	if err := more.Start(); err != nil {
		t.Fatal(err)
	}
	defer more.Wait()
	defer more.Process.Kill()
	d.await(t, 0, "\nnodes:3\r")
	d.await(t, 0, "\nplacement:complete\r")
	d.await(t, 1, "\nplacement:complete\r")
	more.Process.Kill()
	d.await(t, 0, "\nplacement:no answer from ")
	if code := d.end(t, syscall.SIGTERM); code != 0 {
		t.Errorf("the exit code is %d", code)
	}
	if code, _, stderr := command(t, "demo", "--nodes", "3", "--dir", dir); code != 64 || !strings.Contains(stderr, "2 nodes") {
		t.Errorf("another number of nodes: %d, %s", code, stderr)
	}
	d = startDemo(t, t.TempDir(), "--dir", dir)
	if got := d.call(t, 1, "GET", "color"); got != `$"green"` {
		t.Error(got)
	}
	d.end(t, syscall.SIGKILL)
	for _, pid := range d.pids {
		waitGone(t, pid)
	}
}

// A demo replaces a node that has left the cluster, including the bootstrap node.
func TestDemoReplacesRemovedNode(t *testing.T) {
	longtest.SkipIfQuick(t)
	d := startDemo(t, t.TempDir(), "--nodes", "2")
	d.call(t, 0, "SET", "color", "green")
	if got := d.call(t, 1, "NODE", "LEAVE", "node1"); got != `+"OK"` {
		t.Fatal(got)
	}
	d.notice(t, "node 1 (process "+strconv.Itoa(d.pids[0])+") has left the cluster")
	d.notice(t, "node 1 restarted")
	d.await(t, 1, "\nnodes:2\r")
	if got := d.call(t, 0, "GET", "color"); got != `$"green"` {
		t.Error(got)
	}
	if code := d.end(t, syscall.SIGINT); code != 0 {
		t.Errorf("after Ctrl-C the exit code is %d", code)
	}
}

// waitGone waits until a process that is not a child of the test has exited.
func waitGone(t *testing.T, pid int) {
	t.Helper()
	limit, look := time.NewTimer(2*time.Minute), time.NewTicker(20*time.Millisecond)
	defer limit.Stop()
	defer look.Stop()
	for !gone(pid) {
		select {
		case <-look.C:
		case <-limit.C:
			t.Fatalf("process %d is left", pid)
		}
	}
}
