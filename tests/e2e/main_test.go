package e2e

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework"
	"kahuna/tests/framework/wire"
	"kahuna/tests/workload/durability"
)

var (
	seedFlag  = flag.Uint64("seed", 0, "random seed (default: a random one)")
	killsFlag = flag.Int("kills", 36, "number of kills in TestKill")
	cutsFlag  = flag.Int("cuts", 6, "number of power cuts in TestPowerCut")
	flipsFlag = flag.Int("flips", 44, "number of bit flips in TestBitFlip")
)

// replyTimeout is long enough that a busy machine does not fail a test.
const replyTimeout = time.Minute

// root is the module's directory.
var root = filepath.Join("..", "..")

// program is the binary under test.
var program string

// depend makes the test cache depend on the binary's sources.
var depend = sync.OnceValue(func() error { return framework.NoteSources(root) })

func TestMain(m *testing.M) {
	os.Exit(framework.Main(m, root, &program))
}

// newRand returns the test's random source and logs its seed.
func newRand(t *testing.T) (*rand.Rand, uint64) {
	seed := *seedFlag
	if seed == 0 {
		seed = rand.Uint64()
	}
	t.Logf("seed %d", seed)
	return rand.New(rand.NewPCG(seed, 0)), seed
}

// skipOrFail skips a test that lacks a feature of the kernel, or fails it in the full suite.
func skipOrFail(t *testing.T, format string, args ...any) {
	t.Helper()
	if longtest.Full() {
		t.Fatalf(format, args...)
	}
	t.Skipf(format, args...)
}

// small holds settings that make the log rotate often.
var small = []string{"--log-segment-bytes", "8388608", "--checkpoint-interval-ms", "1000"}

// start starts a server that is killed when the test ends.
func start(t *testing.T, o framework.ServerConfig) *framework.Server {
	t.Helper()
	if err := depend(); err != nil {
		t.Fatal(err)
	}
	o.Binary = program
	s, err := framework.Start(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Kill)
	return s
}

// startAt starts a server on an address that was used before. It retries while another process
// briefly holds the port.
func startAt(t *testing.T, addr string, o framework.ServerConfig) *framework.Server {
	t.Helper()
	o.Binary, o.Args = program, append(slices.Clone(o.Args), "--listen", addr)
	for limit := time.Now().Add(time.Minute); ; {
		s, err := framework.Start(o)
		var exit *framework.ExitError
		if errors.As(err, &exit) && strings.Contains(exit.Message(), "in use") && time.Now().Before(limit) {
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(s.Kill)
		return s
	}
}

// refused starts a server that must fail, and returns its exit error.
func refused(t *testing.T, o framework.ServerConfig) *framework.ExitError {
	t.Helper()
	if err := depend(); err != nil {
		t.Fatal(err)
	}
	o.Binary = program
	s, err := framework.Start(o)
	if err == nil {
		s.Kill()
		t.Fatalf("the server started; its log:\n%s", s.Log())
	}
	var exit *framework.ExitError
	if !errors.As(err, &exit) {
		t.Fatal(err)
	}
	return exit
}

// stop shuts a server down gracefully.
func stop(t *testing.T, s *framework.Server) {
	t.Helper()
	code, err := s.Stop()
	if err != nil {
		t.Fatal(err)
	}
	if code != 0 {
		t.Fatalf("after SIGTERM the exit code is %d:\n%s", code, s.Log())
	}
}

// connect opens a connection that is closed when the test ends.
func connect(t *testing.T, addr string) *wire.Conn {
	t.Helper()
	c, err := wire.Dial(addr, replyTimeout)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// do runs one command and returns its reply.
func do(t *testing.T, c *wire.Conn, args ...string) *wire.Reply {
	t.Helper()
	r, err := c.Do(args...)
	if err != nil {
		t.Fatalf("%.100q: %v", args, err)
	}
	return r
}

// expect runs one command and compares its reply.
func expect(t *testing.T, c *wire.Conn, want string, args ...string) {
	t.Helper()
	if got := do(t, c, args...).String(); got != want {
		t.Errorf("%.100q answers %s, want %s", args, got, want)
	}
}

// working is a workload that runs against one server.
type working struct {
	world *durability.Workload
	done  chan struct{}
}

// work runs the workload in the background.
func work(w *durability.Workload, addr string) *working {
	k := &working{w, make(chan struct{})}
	go func() {
		defer close(k.done)
		w.Run(addr)
	}()
	return k
}

// until waits until n more operations are acknowledged, or fails when the load ends first.
func (k *working) until(t *testing.T, n int64) {
	t.Helper()
	limit := time.NewTimer(5 * time.Minute)
	defer limit.Stop()
	for from := k.world.Counts().Acked; k.world.Counts().Acked < from+n; {
		select {
		case <-k.world.Acked():
		case <-k.done:
			t.Fatalf("the load ended:\n%s", report(k.world))
		case <-limit.C:
			t.Fatalf("only %d of %d operations are acknowledged, refused: %s", k.world.Counts().Acked-from, n, k.world.Rejections())
		}
	}
}

// rest stops the workload and leaves the server running.
func (k *working) rest() {
	k.world.End()
	<-k.done
}

func requireNoViolations(t *testing.T, w *durability.Workload, when string) {
	t.Helper()
	if len(w.Violations()) > 0 {
		t.Fatalf("%s: %s", when, report(w))
	}
}

func report(w *durability.Workload) string {
	all := w.Violations()
	text := fmt.Sprintf("%d violations\n", len(all))
	return text + strings.Join(all[:min(len(all), 15)], "\n")
}

// check checks a server's data against the workload.
func check(t *testing.T, w *durability.Workload, s *framework.Server, depth durability.Depth, when string) {
	t.Helper()
	if err := w.Check(s.Listen, depth); err != nil {
		t.Fatalf("%s: %v\n%s", when, err, s.Log())
	}
	requireNoViolations(t, w, when)
}
