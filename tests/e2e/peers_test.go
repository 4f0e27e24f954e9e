package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework"
	"kahuna/tests/framework/wire"
)

// host is a node that keeps its peer address and its data directory when it restarts.
type host struct {
	*framework.Server
	t         *testing.T
	dir, peer string
	args      []string
}

func newHost(t *testing.T, args ...string) *host {
	addrs, err := framework.FreeAddrs(1)
	if err != nil {
		t.Fatal(err)
	}
	return &host{t: t, dir: t.TempDir(), peer: addrs[0], args: args}
}

func (h *host) config(args []string) framework.ServerConfig {
	if h.Server != nil {
		h.Kill()
	}
	return framework.ServerConfig{Binary: program, Dir: h.dir, Args: slices.Concat([]string{"--peer-listen", h.peer}, h.args, args)}
}

// start kills the node if it runs, starts it and waits until it is ready.
func (h *host) start(args ...string) *host {
	h.t.Helper()
	h.Server = start(h.t, h.config(args))
	return h
}

// spawn is start without the wait.
func (h *host) spawn(args ...string) *host {
	h.t.Helper()
	s, err := framework.Spawn(h.config(args))
	if err != nil {
		h.t.Fatal(err)
	}
	h.Server = s
	h.t.Cleanup(s.Kill)
	return h
}

// expectExit waits until the node exits with the code for a wrong configuration and a reason.
func (h *host) expectExit(reason string) {
	h.t.Helper()
	if code, err := h.Wait(); code != 78 || err != nil || !strings.Contains(h.Log(), reason) {
		h.t.Fatalf("the node exited with %d, %v, want 78 and %q:\n%s", code, err, reason, h.Log())
	}
}

func (h *host) await(what string, done func() bool) {
	h.t.Helper()
	for limit := time.Now().Add(replyTimeout); !done(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(limit) {
			h.t.Fatalf("timed out waiting for %s:\n%s", what, h.Log())
		}
	}
}

func (h *host) awaitLog(text string) {
	h.t.Helper()
	h.await(text, func() bool { return strings.Contains(h.Log(), text) })
}

// ask logs in, unless the password is empty, and runs a command.
func (h *host) ask(password string, args ...string) *wire.Reply {
	h.t.Helper()
	c := connect(h.t, h.Listen)
	defer c.Close()
	if password != "" {
		do(h.t, c, "AUTH", password)
	}
	return do(h.t, c, args...)
}

// expectPasswords checks that the node demands the password valid, and refuses the other.
func (h *host) expectPasswords(valid, other string) {
	h.t.Helper()
	for password, want := range map[string]bool{valid: true, other: false, "": false} {
		if r := h.ask(password, "DBSIZE"); (r.Err() == "") != want {
			h.t.Errorf("with the password %q, DBSIZE returned %s", password, r)
		}
	}
}

// threeHosts grows a cluster from one node. password is the one in args.
func threeHosts(t *testing.T, password string, args ...string) (a, b, c *host) {
	a = newHost(t, args...).start()
	joining := slices.Concat(args, []string{"--join", a.peer})
	b, c = newHost(t, joining...).start(), newHost(t, joining...).start()
	a.await("three replicas", func() bool { return strings.Contains(a.ask(password, "INFO", "cluster").Text, "placement:complete") })
	return a, b, c
}

func secretFlags(t *testing.T) []string {
	path := filepath.Join(t.TempDir(), "secret")
	writeFile(t, path, "a secret that is long enough")
	return []string{"--cluster-secret-file", path}
}

const claimed = "has a member at this node's address"

func TestEmptiedFirstNodeStops(t *testing.T) {
	t.Parallel()
	rows := []struct {
		name, password string
		args           []string
	}{
		{"open", "", nil},
		{"password", "p", []string{"--requirepass", "p"}},
		{"secret", "", secretFlags(t)},
	}
	for _, c := range longtest.Pick(rows[1:2], rows) {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			first, second, third := threeHosts(t, c.password, c.args...)
			if !strings.Contains(first.Log(), "before creating one") {
				t.Error("the first node has not waited for a claim")
			}
			volume := first.dir
			first.dir = t.TempDir()
			first.spawn().expectExit(claimed)
			created := strings.Contains(first.Log(), "created a new cluster")
			for _, h := range []*host{second, third} { // The node must remember the claim.
				_ = h.Signal(syscall.SIGSTOP)
			}
			first.spawn().expectExit(claimed)
			for _, h := range []*host{second, third} {
				_ = h.Signal(syscall.SIGCONT)
			}
			if created { // On a busy machine, a claim can come after the wait.
				first.dir = volume
			}
			for range 2 {
				if r := first.start("--join", second.peer).ask(c.password, "INFO", "cluster"); strings.Contains(r.Text, "nodes:1\r") || r.Err() != "" {
					t.Errorf("the node is not back in its cluster: %s", r)
				}
			}
		})
	}
}

// The members dial the address, but cannot prove the password, or find a restored node.
func TestClaimsThatStopNothing(t *testing.T) {
	longtest.SkipIfQuick(t)
	t.Parallel()
	first, second, _ := threeHosts(t, "")
	file := filepath.Join(t.TempDir(), "backup")
	second.ask("", "BACKUP", "TO", file)

	first.dir = t.TempDir()
	first.start("--requirepass", "p").awaitLog("share no password")
	first.expectPasswords("p", "q")

	first.dir = filepath.Join(t.TempDir(), "restored")
	if code, _, stderr := command(t, "restore", file, "--data-dir", first.dir, "--sequence-skip", "0"); code != 0 {
		t.Fatal(stderr)
	}
	first.start().awaitLog("different clusters")
	stop(t, first.Server)
}

func TestClaimedNodeCanKeepItsCluster(t *testing.T) {
	longtest.SkipIfQuick(t)
	t.Parallel()
	first, second, third := threeHosts(t, "")
	first.dir = t.TempDir()
	first.spawn().expectExit(claimed)
	second.Kill()
	third.Kill()
	first.spawn().expectExit(claimed)
	if err := os.Remove(filepath.Join(first.dir, "CLAIMED")); err != nil {
		t.Fatal(err)
	}
	first.start()
}

// Nodes that have each run alone get the same join list.
func TestLoneNodeStopsForAnotherCluster(t *testing.T) {
	t.Parallel()
	rows := []struct {
		name, password string
		args           []string
	}{
		{"password", "p", []string{"--requirepass", "p"}},
		{"open", "", nil},
		{"secret", "", secretFlags(t)},
	}
	for _, c := range longtest.Pick(rows[:1], rows) {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			a, b := newHost(t, c.args...).start(), newHost(t, c.args...).start()
			a.ask(c.password, "SET", "k", "of a")
			b.Kill()
			join := []string{"--join", a.peer + "," + b.peer, "--bootstrap-expect", "2"}
			a.start(join...)
			b.spawn(join...).expectExit("remove the contents of the data directory " + b.dir)
			if strings.Contains(b.Log(), `"ready"`) {
				t.Errorf("the second node has served:\n%s", b.Log())
			}
			b.dir = t.TempDir()
			if r := b.start(join...).ask(c.password, "GET", "k"); r.Text != "of a" {
				t.Errorf("with an empty directory, the second node returned %s", r)
			}
		})
	}
}

func TestPeersProveThePassword(t *testing.T) {
	longtest.SkipIfQuick(t)
	t.Parallel()
	a, b, c := threeHosts(t, "old", "--requirepass", "old")
	c.Kill()
	a.ask("old", "CONFIG", "SET", "requirepass", "new")
	a.ask("new", "SET", "k", "v")
	b.Kill()
	c.start() // The majority now needs the member that has missed the change.
	c.await("the value", func() bool { return c.ask("new", "GET", "k").Text == "v" })
	for _, args := range [][]string{nil, {"--requirepass", "old"}} {
		stranger := newHost(t, args...).spawn("--join", a.peer+","+c.peer)
		stranger.awaitLog("share no password")
		stranger.Kill()
	}
	if r := newHost(t).start("--join", a.peer, "--requirepass", "new").ask("new", "INFO", "cluster"); !strings.Contains(r.Text, "nodes:4\r") {
		t.Errorf("want the three members and the node with the password: %s", r.Text)
	}
}

func TestNodeWithAPasswordJoinsAnOpenCluster(t *testing.T) {
	longtest.SkipIfQuick(t)
	t.Parallel()
	newHost(t).start("--join", newHost(t).start().peer, "--requirepass", "p").expectPasswords("p", "q")
}

func TestConfiguredPasswordBesideAStoredUser(t *testing.T) {
	longtest.SkipIfQuick(t)
	t.Parallel()
	h, file := newHost(t).start(), filepath.Join(t.TempDir(), "password")
	h.ask("", "ACL", "SETUSER", "default", "-flushall")
	h.args = []string{"--requirepass-file", file}
	writeFile(t, file, "first")
	h.start().expectPasswords("first", "any")

	writeFile(t, file, "reloaded")
	_ = h.Signal(syscall.SIGHUP)
	h.await("the reload", func() bool { return h.ask("reloaded", "DBSIZE").Err() == "" })
	h.expectPasswords("reloaded", "first")
	if r := h.ask("reloaded", "FLUSHALL"); !strings.HasPrefix(r.Err(), "NOPERM") {
		t.Errorf("the user has lost its rules: FLUSHALL returned %s", r)
	}

	// CONFIG SET of this setting also waits for the declaration of the password.
	h.ask("reloaded", "CONFIG", "SET", "notify-keyspace-events", "")
	h.ask("reloaded", "CONFIG", "SET", "requirepass", "set")
	h.start().expectPasswords("set", "reloaded")

	writeFile(t, file, "first")
	_ = h.Signal(syscall.SIGHUP)
	h.awaitLog("but a former one")
	h.expectPasswords("set", "first")
	for range 2 {
		h.spawn().expectExit("but a former one")
	}
}

func TestRestoredAndRecoveredNodesNeedAPassword(t *testing.T) {
	longtest.SkipIfQuick(t)
	t.Parallel()
	h, file := newHost(t).start("--requirepass", "p"), filepath.Join(t.TempDir(), "backup")
	h.ask("p", "SET", "k", "v")
	h.ask("p", "BACKUP", "TO", file)
	h.Kill()
	for subcommand, source := range map[string]string{"restore": file, "recover": h.dir} {
		h.dir = filepath.Join(t.TempDir(), "new")
		code, out, stderr := command(t, subcommand, source, "--data-dir", h.dir, "--sequence-skip", "0")
		if code != 0 || !strings.Contains(out, "--requirepass-file") {
			t.Fatalf("%s: exit code %d, %q, %q", subcommand, code, out, stderr)
		}
		h.spawn().awaitLog("clients are refused there")
		h.start("--requirepass", "p").expectPasswords("p", "q")
	}
}

func TestRestoreKeepsTheStoredPassword(t *testing.T) {
	longtest.SkipIfQuick(t)
	t.Parallel()
	h, file := newHost(t).start("--requirepass", "first"), filepath.Join(t.TempDir(), "backup")
	h.ask("first", "CONFIG", "SET", "requirepass", "second")
	h.ask("second", "BACKUP", "TO", file)
	h.dir = filepath.Join(t.TempDir(), "restored")
	if code, _, stderr := command(t, "restore", file, "--data-dir", h.dir, "--sequence-skip", "0"); code != 0 {
		t.Fatal(stderr)
	}
	h.spawn("--requirepass", "other").expectExit("a joining or restored node")
	h.start("--requirepass", "first").expectPasswords("second", "first")
}

func TestNodesConnectInFIPSMode(t *testing.T) {
	t.Parallel()
	flags, fips := secretFlags(t), []string{"GODEBUG=fips140=on"}
	first := start(t, framework.ServerConfig{Dir: t.TempDir(), Args: flags, Env: fips})
	for _, env := range [][]string{fips, nil} {
		joined := start(t, framework.ServerConfig{Dir: t.TempDir(), Args: append(flags, "--join", first.Peer), Env: env})
		expect(t, connect(t, joined.Listen), "0", "EXISTS", "key")
	}
}
