package cli

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"kahuna/client"
	"kahuna/internal/app/exit"
	"kahuna/internal/base/testutil/longtest"
)

// process is kahuna running as a child process.
type process struct {
	t     *testing.T
	cmd   *exec.Cmd
	lines chan map[string]any // its log
	all   bytes.Buffer        // the log's text; complete after exit
}

// testTimeout bounds every wait in these tests.
const testTimeout = 2 * time.Minute

// spawn starts `kahuna server` on free ports with its data in dir.
func spawn(t *testing.T, dir string, env ...string) *process {
	t.Helper()
	longtest.SkipIfShort(t)
	ctx, cancel := context.WithTimeout(context.Background(), 2*testTimeout)
	t.Cleanup(cancel)
	p := &process{t: t, lines: make(chan map[string]any, 100)}
	p.cmd = exec.CommandContext(ctx, os.Args[0], "server", "--data-dir", dir, "--log-format", "json", "--listen", "127.0.0.1:0",
		"--cluster-listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0",
		"--shutdown-timeout-ms", "3600000")
	if longtest.Quick() { // A new server fills two segments with zeros.
		env = append([]string{"KAHUNA_LOG_SEGMENT_BYTES=8388608"}, env...)
	}
	p.cmd.Env = append(append(os.Environ(), asProgram+"=1"), env...)
	stderr, err := p.cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(p.lines)
		for s := bufio.NewScanner(stderr); s.Scan(); {
			fmt.Fprintln(&p.all, s.Text())
			line := map[string]any{}
			if json.Unmarshal(s.Bytes(), &line) == nil {
				p.lines <- line
			}
		}
	}()
	t.Cleanup(func() { // The server must have ended before its directory is removed.
		cancel()
		p.exit()
	})
	return p
}

// await returns the next log line whose message starts with message.
func (p *process) await(message string) map[string]any {
	p.t.Helper()
	for line := range p.lines {
		if text, _ := line["message"].(string); strings.HasPrefix(text, message) {
			return line
		}
	}
	p.t.Fatalf("the process ended without %q:\n%s", message, p.all.String())
	return nil
}

func (p *process) signal(s syscall.Signal) {
	p.t.Helper()
	if err := p.cmd.Process.Signal(s); err != nil {
		p.t.Fatal(err)
	}
}

// exit waits for the process and returns its exit code (-1 if killed) and its log.
func (p *process) exit() (code int, log string) {
	for range p.lines {
	}
	p.cmd.Wait() // the exit code is checked instead
	return p.cmd.ProcessState.ExitCode(), p.all.String()
}

// A second process is refused and learns the owner's PID. Killing the owner frees the directory.
func TestDataDirectoryIsOneProcessOnly(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "b")
	first := spawn(t, dir)
	first.await("ready")

	code, log := spawn(t, dir).exit()
	if code != exit.Busy {
		t.Errorf("the second process exits with %d, want %d", code, exit.Busy)
	}
	want := fmt.Sprintf("data directory %s is in use by process %d; stop that one, or choose another directory with --data-dir", dir, first.cmd.Process.Pid)
	if !strings.Contains(log, want) {
		t.Errorf("the second process says %q, want %q", log, want)
	}

	first.signal(syscall.SIGKILL)
	first.exit()
	third := spawn(t, dir)
	third.await("ready")
	third.signal(syscall.SIGTERM)
	if code, log := third.exit(); code != 0 {
		t.Errorf("after SIGTERM the exit code is %d:\n%s", code, log)
	}
}

// The ready line contains addresses that a client can use.
func TestReadyLineNamesAddresses(t *testing.T) {
	p := spawn(t, t.TempDir())
	line := p.await("ready")
	for _, key := range []string{"listen", "cluster-listen"} {
		addr, _ := line[key].(string)
		if code, out, log := command(nil, "ping", "--addr", addr); code != 0 || out != "PONG\n" {
			t.Errorf("ping of %s %s: exit %d, %q, %q", key, addr, code, out, log)
		}
	}
	p.signal(syscall.SIGINT)
	if code, log := p.exit(); code != 0 {
		t.Errorf("after SIGINT the exit code is %d:\n%s", code, log)
	}
}

// The first signal waits for an orderly shutdown and the second does not.
func TestSecondSignalStopsAtOnce(t *testing.T) {
	p := spawn(t, t.TempDir(), hangs+"=1")
	p.await("ready")
	p.signal(syscall.SIGTERM)
	p.await("shutting down; send the signal again")
	time.Sleep(signalDebounce)
	p.signal(syscall.SIGINT)
	if code, log := p.exit(); code != 128+int(syscall.SIGINT) {
		t.Errorf("the exit code is %d:\n%s", code, log)
	}
}

func TestSecretsComeFromPipes(t *testing.T) {
	longtest.SkipIfQuick(t)
	secret, password := filepath.Join(t.TempDir(), "secret"), filepath.Join(t.TempDir(), "password")
	if err := errors.Join(syscall.Mkfifo(secret, 0o600), syscall.Mkfifo(password, 0o600)); err != nil {
		t.Fatal(err)
	}
	p := spawn(t, t.TempDir(), "KAHUNA_CLUSTER_SECRET_FILE="+secret)
	p.await("reading a pipe")
	p.signal(syscall.SIGTERM)
	if _, log := p.exit(); p.cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGTERM {
		t.Errorf("a server that waits for a pipe ends with %v:\n%s", p.cmd.ProcessState, log)
	}

	p = spawn(t, t.TempDir(), "KAHUNA_CLUSTER_SECRET_FILE="+secret, "KAHUNA_REQUIREPASS_FILE="+password)
	for _, pipe := range []string{password, secret} {
		if err := os.WriteFile(pipe, []byte("0123456789abcdef"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	p.await("ready")
	p.signal(syscall.SIGHUP)
	p.await("reloaded the settings")
	p.signal(syscall.SIGTERM)
	if code, log := p.exit(); code != 0 || strings.Contains(log, "keeping") {
		t.Errorf("the exit code is %d:\n%s", code, log)
	}
}

func TestUnknownVariableIsLogged(t *testing.T) {
	p := spawn(t, t.TempDir(), "KAHUNA_ADDR=h:1", "KAHUNA_TLS_CA=x", "KAHUNA_LOCK_NAME=x", "KAHUNA_IMAGE=x") // the first are for clients
	if line := p.await("ignoring unknown environment variable"); line["variable"] != "KAHUNA_IMAGE" {
		t.Errorf("logged %v", line)
	}
	p.signal(syscall.SIGTERM)
	p.exit()
}

func TestHangupReloadsSettings(t *testing.T) {
	file := filepath.Join(t.TempDir(), "kahuna.toml")
	write := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("clients-max = 50\n")
	p := spawn(t, t.TempDir(), "KAHUNA_CONFIG="+file)
	c := client.New(client.Options{Addrs: []string{p.await("ready")["listen"].(string)}})
	defer c.Close()
	expect := func(name, want string) {
		t.Helper()
		if r, err := c.Do(t.Context(), "CONFIG", "GET", name); err != nil || r.Field(name).Text != want {
			t.Errorf("%s is %v (%v), want %s", name, r, err, want)
		}
	}
	if _, err := c.Do(t.Context(), "CONFIG", "SET", "idle-timeout-ms", "900000"); err != nil {
		t.Fatal(err)
	}

	if _, err := c.Do(t.Context(), "CONFIG", "SET", "maxclients", "4000000000"); err == nil || !strings.Contains(err.Error(), "open file limit") {
		t.Errorf("raising maxclients beyond the file limit: %v", err)
	}

	write("clients-max = 60\nprotected-mode = false\nzone = \"east\"\nrequirepass = \"hunter2\"\n")
	p.signal(syscall.SIGHUP)
	if got := fmt.Sprint(p.await("some changed settings take effect only after a restart")["settings"]); got != "[zone]" {
		t.Errorf("settings that need a restart: %s", got)
	}
	p.await("reloaded the settings")
	fresh := client.New(client.Options{Addrs: []string{c.Addr()}})
	defer fresh.Close()
	if _, err := fresh.Do(t.Context(), "GET", "k"); err == nil || !strings.Contains(err.Error(), "NOAUTH") {
		t.Errorf("a new connection without the reloaded password: %v", err)
	}
	expect("clients-max", "60")
	expect("protected-mode", "no")
	expect("idle-timeout-ms", "900000")

	write("clients-max = 70\nnonsense\n")
	p.signal(syscall.SIGHUP)
	p.await("cannot reload the settings")
	expect("clients-max", "60")

	p.signal(syscall.SIGTERM)
	if code, log := p.exit(); code != 0 || strings.Contains(log, "hunter2") {
		t.Errorf("exit code %d:\n%s", code, log)
	}
}

func TestCheckStartsNothing(t *testing.T) {
	longtest.SkipIfShort(t)
	dir := filepath.Join(t.TempDir(), "data")
	for _, c := range []struct {
		args, env, want string
		code            int
	}{
		{"", "GOMEMLIMIT=200MiB", "valid; the memory budget is 200 MiB", 0},
		{"--memory-bytes-max 1GiB", "GOMEMLIMIT=200MiB", "budget is 1.0 GiB", 0},
		{"--peer-listen :6381", "", "set cluster-secret-file", exit.Config},
		{"--cluster-secret-file " + dir, "", "cluster-secret-file: open", exit.Config},
		{"--listen-tls --tls-cert-file " + dir + " --tls-key-file " + dir, "", "cannot load the TLS files", exit.Config},
		{"--listen 127.0.0.1:6380", "", "each needs a port of its own", exit.Config},
		{"--partitions 0", "", "not allowed", exit.Config},
	} {
		cmd := exec.CommandContext(t.Context(), os.Args[0], append([]string{"server", "--check", "--data-dir", dir}, strings.Fields(c.args)...)...)
		cmd.Env = append(append(os.Environ(), asProgram+"=1"), strings.Fields(c.env)...)
		out, _ := cmd.CombinedOutput()
		if code := cmd.ProcessState.ExitCode(); code != c.code || !strings.Contains(string(out), c.want) {
			t.Errorf("%s %s: exit code %d, want %d and %q:\n%s", c.env, c.args, code, c.code, c.want, out)
		}
	}
	if _, err := os.Stat(dir); err == nil {
		t.Error("--check created the data directory")
	}
}
