package conformance

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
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
			g.write("serve", "#!/bin/sh\nexec sleep 600\n")
			if _, listed := g.outlastsSecondCopy("sh " + g.write("register.sh", c.script)); listed != c.want {
				t.Errorf("listed is %v, want %v; the instances are %v", listed, c.want, g.instances())
			}
		})
	}
}

func TestFollowerExample(t *testing.T) {
	t.Parallel()
	g := newGuide(t)
	g.do("MSET", "service/api/1", "a:1", "service/api/2", "a:1")
	awaitLine := g.start(g.command(pythons, "follower.py", pythonPrelude+docrun.Blocks(t, discoveryGuide, "Follow the instances", 1)[0]))
	awaitLine("['a:1']")
	g.do("DEL", "service/api/2")
	g.do("SET", "service/api/3", "b:2")
	awaitLine("['a:1', 'b:2']")
	g.do("DEL", "service/api/1")
	awaitLine("['b:2']")
}

func TestWatchExample(t *testing.T) {
	t.Parallel()
	g := newGuide(t)
	g.do("SET", "config/color", "green")
	awaitLine := g.start(g.command(pythons, "settings.py", docrun.Blocks(t, "../../README.md", "A watch", 1)[0]))
	awaitLine("{'config/color': 'green'}")
	g.do("SET", "config/color", "blue")
	awaitLine("config/color blue")
	g.do("DEL", "config/color")
	awaitLine("config/color was deleted")
}
