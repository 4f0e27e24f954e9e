package e2e

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework"
)

// examples runs the programs of examples/ against one server.
type examples struct {
	t    *testing.T
	s    *framework.Server
	goes string // binary of the Go examples
}

func newExamples(t *testing.T) *examples {
	t.Helper()
	e := &examples{t, start(t, framework.ServerConfig{Dir: t.TempDir()}), filepath.Join(t.TempDir(), "go")}
	cmd := exec.Command("go", "build", "-o", e.goes, "./examples/go")
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return e
}

// command returns the command of a shell example (NAME.sh ...) or a Go example (NAME ...).
func (e *examples) command(env []string, args ...string) *exec.Cmd {
	args = slices.Clone(args)
	if strings.HasSuffix(args[0], ".sh") {
		args[0] = filepath.Join(root, "examples", "shell", args[0])
		if _, err := os.Stat(args[0]); err != nil { // also makes `go test` track the file
			e.t.Error(err)
		}
	} else {
		args = append([]string{e.goes}, args...)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	e.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = append(append(os.Environ(), "KAHUNA_ADDR="+e.s.Listen, "PATH="+filepath.Dir(program)+":"+os.Getenv("PATH")), env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // one process group without a terminal
	return cmd
}

// runs runs an example to completion.
func (e *examples) runs(want string, code int, args ...string) {
	e.t.Helper()
	shown := strings.Join(args, " ")
	var stderr strings.Builder
	cmd := e.command([]string{"PERIOD=noon"}, args...)
	cmd.Stderr = &stderr
	out, _ := cmd.Output() // the exit code is checked
	if got := cmd.ProcessState.ExitCode(); got != code || string(out) != want {
		e.t.Errorf("%s: exit code %d, want %d; it prints %q, want %q; %s", shown, got, code, out, want, stderr.String())
	}
}

// begins starts an example in the background and returns its output lines. The test kills its
// process group at the end.
func (e *examples) begins(env []string, args ...string) (*exec.Cmd, *bufio.Reader) {
	e.t.Helper()
	cmd := e.command(env, args...)
	out, in, err := os.Pipe()
	if err != nil {
		e.t.Fatal(err)
	}
	cmd.Stdout = in
	err = cmd.Start()
	in.Close()
	if err != nil {
		e.t.Fatal(err)
	}
	e.t.Cleanup(func() {
		syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		cmd.Wait()
		out.Close()
	})
	return cmd, bufio.NewReader(out)
}

func (e *examples) line(in *bufio.Reader) string {
	e.t.Helper()
	line, err := in.ReadString('\n')
	if err != nil {
		e.t.Fatal(err)
	}
	return strings.TrimSpace(line)
}

func TestExamples(t *testing.T) {
	longtest.SkipIfQuick(t)
	e := newExamples(t)
	c := connect(t, e.s.Listen)
	if err := exec.Command(e.goes).Run(); err == nil || err.Error() != "exit status 64" {
		t.Errorf("without arguments it does not tell which there are: %v", err)
	}
	t.Run("ordered ids", func(t *testing.T) {
		e := &examples{t, e.s, e.goes}
		e.runs("1\n", 0, "order-id.sh", "a")
		e.runs("2\n", 0, "order", "b")
		e.runs("1\n", 0, "order", "a")
		e.runs("2\n", 0, "order-id.sh", "b")
	})
	t.Run("cron", func(t *testing.T) {
		e := &examples{t, e.s, e.goes}
		e.runs("", 3, "cron-once.sh", "report", "sh", "-c", "exit 3")
		e.runs("done\n", 0, "cron-once.sh", "report", "echo", "done")
		e.runs("", 0, "cron-once.sh", "report", "echo", "again")
		e.runs("", 0, "cron", "report", "noon", "m1")
		e.runs("ran on m1\n", 0, "cron", "report", "evening", "m1")
		e.runs("", 0, "cron", "report", "evening", "m2")
		expect(t, c, "(nil)", "LOCKINFO", "cron:report")
		do(t, c, "LOCK", "cron:report", "m1", "60000")
		_, out := e.begins(nil, "cron", "report", "night", "m2")
		awaitLine(t, c, "cron:report", 1)
		expect(t, c, "1", "UNLOCK", "cron:report", "m1") // That run has failed.
		if got := e.line(out); got != "ran on m2" {
			t.Errorf("the second machine prints %q", got)
		}
	})
	t.Run("rate limit", func(t *testing.T) {
		e := &examples{t, e.s, e.goes}
		longtest.Need(t, "redis-cli")
		e.runs("", 0, "rate-limit.sh", "ann", "2", "600")
		e.runs("true\n", 0, "rate", "ann", "2", "600")
		e.runs("", 75, "rate-limit.sh", "ann", "2", "600")
		e.runs("false\n", 0, "rate", "ann", "2", "600")
		if ttl := do(t, c, "TTL", "rate:ann").Int; ttl < 500 || ttl > 600 {
			t.Errorf("the window ends in %d s", ttl)
		}
	})
	t.Run("inventory", func(t *testing.T) {
		e := &examples{t, e.s, e.goes}
		e.inventory()
	})
	t.Run("feature flags", func(t *testing.T) {
		e := &examples{t, e.s, e.goes}
		_, out := e.begins(nil, "flags", "new")
		e.runs("", 1, "flag.sh", "new")
		for i, on := range []bool{false, true, false} {
			if got, want := e.line(out), fmt.Sprint("on: ", on); got != want {
				t.Errorf("%q, want %q", got, want)
			}
			if i < 2 {
				e.runs(fmt.Sprintln(i+1), 0, "flag.sh", "new", []string{"on", "off"}[i])
				e.runs("", i, "flag.sh", "new")
			}
		}
	})
	t.Run("service discovery", func(t *testing.T) {
		e := &examples{t, e.s, e.goes}
		e.discovery()
	})
	t.Run("second copy of an instance", func(t *testing.T) {
		e := &examples{t, e.s, e.goes}
		e.secondCopy("register")
		e.secondCopy("register.sh", "sh", "-c", "echo; exec sleep 600")
	})
	t.Run("leader election", func(t *testing.T) {
		e := &examples{t, e.s, e.goes}
		e.election()
	})
}

// inventory sells 20 items to concurrent shell and Go buyers. Each item must be sold exactly once.
func (e *examples) inventory() {
	c := connect(e.t, e.s.Listen)
	do(e.t, c, "SET", "stock/hat", "20")
	var sold sync.WaitGroup
	var mu sync.Mutex
	codes := map[int]int{}
	count := func(cmd *exec.Cmd) {
		out, _ := cmd.CombinedOutput() // the exit code is checked
		mu.Lock()
		defer mu.Unlock()
		code := cmd.ProcessState.ExitCode()
		if codes[code]++; code != 0 && code != 75 && !strings.Contains(string(out), "sold out") {
			e.t.Errorf("exit code %d: %s", code, out)
		}
	}
	for i := range 6 {
		sold.Go(func() { count(e.command(nil, "reserve.sh", "hat", "2")) })
		sold.Go(func() { count(e.command(nil, "reserve", "hat", "2", fmt.Sprint("order", i))) })
	}
	sold.Wait()
	if codes[0] != 10 || codes[1]+codes[75] != 2 {
		e.t.Errorf("exit codes and how often: %v", codes)
	}
	expect(e.t, c, `$"0"`, "GET", "stock/hat")
	reserved := do(e.t, c, "KEYS", "reserved/hat/*").Parts
	for _, r := range reserved { // a reservation can be repeated, and cancelled once
		order := strings.TrimPrefix(r.Text, "reserved/hat/")
		e.runs("", 0, "reserve", "hat", "2", order)
		e.runs("", 0, "cancel", "hat", order)
		e.runs("", 0, "cancel", "hat", order)
	}
	expect(e.t, c, fmt.Sprintf("$%q", fmt.Sprint(2*len(reserved))), "GET", "stock/hat")
}

func (e *examples) discovery() {
	do(e.t, connect(e.t, e.s.Listen), "HSET", "service/web/limits", "rate", "5") // A collection is no instance.
	goes, registrations := e.begins(nil, "register", "web", "b:2")
	lease := strings.TrimPrefix(e.line(registrations), "registered with lease ")
	_, updates := e.begins(nil, "follow", "web")
	expectUpdate := func(want string) {
		e.t.Helper()
		if got := e.line(updates); got != want {
			e.t.Fatalf("the consumer prints %s, want %s", got, want)
		}
	}
	expectUpdate("[b:2]")
	do(e.t, connect(e.t, e.s.Listen), "HSET", "service/web/limits", "rate", "6")
	expectUpdate("[b:2]")
	shell, out := e.begins(nil, "register.sh", "web", "a:1", "sh", "-c", "echo; exec sleep 600")
	e.line(out)
	e.until("[a:1 b:2]")
	expectUpdate("[a:1 b:2]")

	expect(e.t, connect(e.t, e.s.Listen), "1", "LEASE", "REVOKE", lease)
	expectUpdate("[a:1]")
	e.line(registrations)
	expectUpdate("[a:1 b:2]")

	shell.Process.Signal(syscall.SIGTERM)
	goes.Process.Signal(os.Interrupt)
	if err := goes.Wait(); err != nil {
		e.t.Error(err)
	}
	e.until("[]")
}

// secondCopy starts an example twice for one address. Consumers must see that address once, both while
// the second copy runs and after it has exited.
func (e *examples) secondCopy(example string, command ...string) {
	service := "copies-of-" + example
	register := func() *exec.Cmd {
		cmd, out := e.begins(nil, append([]string{example, service, "a:1"}, command...)...)
		e.line(out) // The instance is registered.
		return cmd
	}
	register()
	second := register()
	e.runs("a:1\n", 0, "discover", service)
	_, updates := e.begins(nil, "follow", service)
	if got := e.line(updates); got != "[a:1]" {
		e.t.Errorf("%s: with two copies, the consumer prints %s, want [a:1]", example, got)
	}

	second.Process.Signal(syscall.SIGTERM)
	if got := e.line(updates); got != "[a:1]" {
		e.t.Errorf("%s: after the second copy, the consumer prints %s, want [a:1]", example, got)
	}
}

// until waits until the service "web" has exactly the given instances.
func (e *examples) until(want string) {
	e.t.Helper()
	for limit := time.Now().Add(2 * time.Minute); ; {
		out, err := e.command(nil, "discover", "web").Output()
		lines := strings.Fields(string(out))
		if slices.Sort(lines); err == nil && fmt.Sprint(lines) == want {
			return
		}
		if time.Now().After(limit) {
			e.t.Fatalf("the instances are %v, want %s, %v", lines, want, err)
		}
	}
}

// election passes the leadership from a shell candidate to a Go candidate and back.
func (e *examples) election() {
	c := connect(e.t, e.s.Listen)
	lead := []string{"leader.sh", "web", "sh", "-c", `echo leading $KAHUNA_LOCK_TOKEN; exec sleep 600`}
	first, out := e.begins([]string{"LEADER_VALUE=m1"}, lead...)
	token := e.line(out)
	_, observed := e.begins(nil, "observe", "web")
	if got := e.line(observed); got != `leader: "m1"` {
		e.t.Errorf("the observer says %q", got)
	}
	_, secondOut := e.begins(nil, "leader", "web", "m2")
	syscall.Kill(-first.Process.Pid, syscall.SIGTERM)
	if got := e.line(secondOut); got != "leading" {
		e.t.Errorf("the second says %q", got)
	}
	for e.line(observed) != `leader: "m2"` { // there is no leader in between
	}
	_, out = e.begins(nil, lead...)
	awaitLine(e.t, c, "web", 1)
	do(e.t, c, "LOCKBREAK", "web")
	if got := e.line(secondOut); !strings.HasPrefix(got, "stopped leading") {
		e.t.Errorf("a fenced leader says %q", got)
	}
	if later := e.line(out); later <= token { // the tokens have the same number of digits
		e.t.Errorf("the third says %q, the first %q", later, token)
	}
}
