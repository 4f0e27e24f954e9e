package conformance

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"kahuna/client"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework"
	"kahuna/tests/framework/docrun"
)

const (
	electionsGuide = "../../docs/guide/elections.md"
	discoveryGuide = "../../docs/guide/discovery.md"
	// instanceAddr is the address that the examples of these guides publish.
	instanceAddr = "10.0.0.7:80"

	pythonPrelude = "import kahuna\nclient = kahuna.Client('" + documentedAddr + "')\n"
)

// guide runs the examples that never end, against a server of its own.
type guide struct {
	*operator
	shell *docrun.Shell
}

func newGuide(t *testing.T) *guide {
	addr := startServer(t, t.TempDir()).Listen
	shell := docrun.NewShell(t, program)
	shell.Env = []string{"KAHUNA_ADDR=" + addr, "PYTHONUNBUFFERED=1"}
	shell.Replace = []string{documentedAddr, addr}
	return &guide{newOperator(t, client.Options{Addrs: []string{addr}}), shell}
}

// write stores a program in the shell's directory, and returns its path.
func (g *guide) write(name, code string) string {
	path := filepath.Join(g.shell.Dir, name)
	if err := os.WriteFile(path, []byte(g.shell.Expand(code)), 0o700); err != nil {
		g.t.Fatal(err)
	}
	return path
}

// command returns the command that runs code with the last of the installations. It skips the test if there is none.
func (g *guide) command(install func() ([]installation, error), file, code string) string {
	all := installed(g.t, install)
	if len(all) == 0 {
		g.t.Skip("the packages are installed only with TEST_FULL=1")
	}
	in := all[len(all)-1]
	return in.interpreter + " " + in.write(g.t, file, g.shell.Expand(code))
}

// start starts a command, and returns a function that waits until its output contains a line.
func (g *guide) start(command string) (awaitLine func(line string)) {
	p, log := g.shell.Start(command)
	return func(line string) {
		g.t.Helper()
		printed := func() bool {
			output, _ := os.ReadFile(log) // a failed test prints it
			return slices.Contains(strings.Split(string(output), "\n"), line)
		}
		poll(patience, func() bool { return printed() || !p.Running() })
		if !printed() {
			g.t.Fatalf("%s did not print %q", command, line)
		}
	}
}

func (g *guide) await(what string, ok func() bool) {
	g.t.Helper()
	if !poll(patience, ok) {
		g.t.Fatalf("timed out waiting for %s", what)
	}
}

// The following programs surround the examples of a campaign. Their work prints its token, and waits for the loss.
const (
	goCandidate = `package main

import (
	"context"
	"fmt"
	"time"

	"kahuna/client"
)

func schedule(ctx context.Context, token int64) {
	fmt.Println(token)
	<-ctx.Done()
}

func example(ctx context.Context, pool *client.Pool) error {
%s}

func main() {
	panic(example(context.Background(), client.NewPool(client.Options{Addrs: []string{"` + documentedAddr + `"}})))
}
`
	pythonCandidate = pythonPrelude + `import time
def schedule(token, keep_going):
    print(token)
    while keep_going():
        time.sleep(0.05)
`
	nodeCandidate = `import { once } from "node:events";
import { Client } from "kahuna-client";
const client = new Client("` + documentedAddr + `");
async function schedule(token, signal) {
  console.log(String(token));
  await once(signal, "abort");
}
`
)

// TestCampaignExamples checks that each candidate leads, publishes its address, and leads again after it has lost the lock.
func TestCampaignExamples(t *testing.T) {
	longtest.SkipIfQuick(t)
	t.Parallel()
	examples := docrun.Blocks(t, electionsGuide, "Campaign", 3)
	for language, command := range map[string]func(g *guide) string{
		"go": func(g *guide) string {
			binary := filepath.Join(g.shell.Dir, "candidate")
			if _, err := run(root, "go", "build", "-o", binary, g.write("main.go", fmt.Sprintf(goCandidate, examples[0]))); err != nil {
				g.t.Fatal(err)
			}
			return binary
		},
		"python": func(g *guide) string { return g.command(pythons, "candidate.py", pythonCandidate+examples[1]) },
		"node":   func(g *guide) string { return g.command(nodes, "candidate.mjs", nodeCandidate+examples[2]) },
	} {
		t.Run(language, func(t *testing.T) {
			t.Parallel()
			g := newGuide(t)
			awaitLine := g.start(command(g))
			for range 2 {
				var tokens []string
				g.await("a leader", func() bool {
					tokens = g.tokens("scheduler")
					return len(tokens) > 0
				})
				awaitLine(tokens[0])
				if got := g.do("GET", "scheduler").Text; got != instanceAddr {
					t.Errorf("the leader has published %q, want %q", got, instanceAddr)
				}
				g.do("LOCKBREAK", "scheduler")
			}
		})
	}
}

func TestObserverExample(t *testing.T) {
	t.Parallel()
	g := newGuide(t)
	awaitLine := g.start(g.command(pythons, "observer.py", pythonPrelude+docrun.Blocks(t, electionsGuide, "Find the leader", 1)[0]))
	awaitLine("the leader is missing")
	g.do("SET", "scheduler", instanceAddr)
	awaitLine("the leader is " + instanceAddr)
}

// TestShellCandidate passes the leadership from the guide's Python candidate to its shell candidate and back.
func TestShellCandidate(t *testing.T) {
	t.Parallel()
	g := newGuide(t)
	text, err := os.ReadFile(electionsGuide)
	script, scriptErr := os.ReadFile("../../examples/shell/leader.sh")
	command := regexp.MustCompile("`(leader.sh [^`]+)`").FindSubmatch(text)
	if err != nil || scriptErr != nil || command == nil {
		t.Fatalf("cannot find the guide's command for leader.sh: %v, %v", err, scriptErr)
	}
	g.write("leader.sh", string(script))
	g.write("schedule", "#!/bin/sh\nexec sleep 600\n")
	observed := g.start(g.command(pythons, "observer.py", pythonPrelude+docrun.Blocks(t, electionsGuide, "Find the leader", 1)[0]))
	observed("the leader is missing")
	g.start(g.command(pythons, "candidate.py", pythonCandidate+docrun.Blocks(t, electionsGuide, "Campaign", 3)[1]))
	observed("the leader is " + instanceAddr)
	candidate, _ := g.shell.Start("LEADER_VALUE=shell ./" + string(command[1]))
	t.Cleanup(func() { syscall.Kill(-candidate.PID(), syscall.SIGKILL) }) // The script's children are in its group.
	queued := func() bool {
		waiting := g.do("LOCKINFO", "scheduler").Field("waiting")
		return waiting != nil && waiting.Int == 1
	}
	g.await("the shell candidate in the queue", queued)
	g.do("LOCKBREAK", "scheduler")
	observed("the leader is shell")
	g.await("the Python candidate in the queue", queued)
	g.do("LOCKBREAK", "scheduler")
	g.await("the Python candidate's address", func() bool { return g.do("GET", "scheduler").Text == instanceAddr })
}

// instances returns the keys and values of the service in the guide.
func (g *guide) instances() []client.Reply { return g.do("KPREFIX", "service/api/").Parts[1].Parts }

// register starts a command, and returns its process and its lease once it has written its key.
func (g *guide) register(command string) (p *framework.Process, lease string) {
	since := g.do("TIMESTAMP").Int
	p, _ = g.shell.Start(command)
	var changes []client.Reply
	g.await("a registration", func() bool {
		changes = g.history("service/api/", since)
		return len(changes) > 0
	})
	return p, fmt.Sprint(g.do("KGET", changes[0].Parts[1].Text, "META").Field("lease").Int)
}

// outlastsSecondCopy registers an instance twice and ends the second copy. It reports whether the first is still listed.
func (g *guide) outlastsSecondCopy(command string) (firstLease string, listed bool) {
	_, firstLease = g.register(command)
	second, secondLease := g.register(command)
	second.Kill()
	g.do("LEASE", "REVOKE", secondLease) // as its expiry would
	instances := g.instances()
	return firstLease, len(instances) == 1 && instances[0].Parts[1].Text == instanceAddr
}

func TestRegistrationExamples(t *testing.T) {
	t.Parallel()
	examples := docrun.Blocks(t, discoveryGuide, "Register an instance", 2)
	t.Run("python", func(t *testing.T) {
		t.Parallel()
		g := newGuide(t)
		lease, listed := g.outlastsSecondCopy(g.command(pythons, "register.py", pythonPrelude+examples[0]))
		if !listed {
			t.Fatalf("after the second copy, the instances are %v", g.instances())
		}
		g.do("LEASE", "REVOKE", lease)
		g.await("a new registration after the loss of the lease", func() bool { return len(g.instances()) == 1 })
	})
	for _, c := range []struct {
		name, script string
		want         bool
	}{
		{"shell", examples[1], true},
		{"negative control with a shared key", strings.ReplaceAll(examples[1], "$id", "7"), false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			g := newGuide(t)
			g.serveHealth().Store(true)
			if _, listed := g.outlastsSecondCopy("sh " + g.write("register.sh", c.script)); listed != c.want {
				t.Errorf("listed is %v, want %v; the instances are %v", listed, c.want, g.instances())
			}
		})
	}
}

// serveHealth provides the program and the health endpoint of the shell's registration. The result switches the endpoint.
func (g *guide) serveHealth() (healthy *atomic.Bool) {
	if _, err := exec.LookPath("curl"); err != nil {
		longtest.Need(g.t, "curl")
	}
	healthy = new(atomic.Bool)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if !healthy.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	g.t.Cleanup(server.Close)
	g.shell.Replace = append(g.shell.Replace, "http://"+instanceAddr, server.URL)
	g.shell.Env = append(g.shell.Env, "no_proxy=*")
	g.write("serve", "#!/bin/sh\nexec sleep 600\n")
	return healthy
}

func TestShellRegistrationFollowsHealth(t *testing.T) {
	longtest.SkipIfQuick(t)
	t.Parallel()
	g := newGuide(t)
	healthy := g.serveHealth()
	healthy.Store(true)
	g.register("sh " + g.write("register.sh", docrun.Blocks(t, discoveryGuide, "Register an instance", 2)[1]))
	healthy.Store(false)
	g.await("the removal of the instance", func() bool { return len(g.instances()) == 0 })
	healthy.Store(true)
	g.await("the return of the instance", func() bool { return len(g.instances()) == 1 })
}

func TestFollowerExample(t *testing.T) {
	t.Parallel()
	g := newGuide(t)
	g.do("MSET", "service/api/1", "a:1", "service/api/2", "a:1")
	g.do("HSET", "service/api/limits", "rate", "5")
	awaitLine := g.start(g.command(pythons, "follower.py", pythonPrelude+docrun.Blocks(t, discoveryGuide, "Follow the instances", 1)[0]))
	awaitLine("['a:1']")
	g.do("DEL", "service/api/2")
	g.do("HSET", "service/api/limits", "rate", "6")
	g.do("SET", "service/api/3", "b:2")
	awaitLine("['a:1', 'b:2']")
	g.do("DEL", "service/api/1")
	awaitLine("['b:2']")
}

func TestWatchExample(t *testing.T) {
	t.Parallel()
	g := newGuide(t)
	g.do("SET", "config/color", "green")
	g.do("HSET", "config/limits", "rate", "5")
	awaitLine := g.start(g.command(pythons, "settings.py", docrun.Blocks(t, "../../README.md", "A watch", 1)[0]))
	awaitLine("{'config/color': b'green', 'config/limits': None}")
	g.do("HSET", "config/limits", "rate", "6")
	awaitLine("config/limits None")
	g.do("SET", "config/binary", "\xff")
	g.do("SET", "config/color", "blue")
	awaitLine("config/color b'blue'")
	g.do("DEL", "config/color")
	awaitLine("config/color was deleted")
}
