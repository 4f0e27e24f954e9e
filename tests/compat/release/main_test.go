package release

import (
	"flag"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework"
	"kahuna/tests/framework/wire"
)

var record = flag.String("record", "", "rewrite the last release in testdata from its `binary` instead of testing the current build")

// releases lists the directories of testdata, oldest first.
var releases = []string{"1.0.0", "1.1.0", "1.2.0", "1.3.0", "1.4.0", "1.5.0", "1.6.0", "1.7.0", "1.8.0", "1.9.0", "1.10.0"}

// eachRelease runs a test with the recordings of each release, or records those of the last one.
// The quick suite has only the first and the last release.
func eachRelease(t *testing.T, test func(t *testing.T, recorded string)) {
	all := longtest.Pick([]string{releases[0], releases[len(releases)-1]}, releases)
	if *record != "" {
		all = all[len(all)-1:]
	}
	for _, name := range all {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, "testdata/"+name+"/")
		})
	}
}

// binary is the build under test.
var binary string

// depend makes the test cache depend on the binary's sources.
var depend = sync.OnceValue(func() error { return framework.NoteSources("../../..") })

func TestMain(m *testing.M) {
	flag.Parse()
	if binary = *record; binary != "" {
		os.Exit(m.Run())
	}
	os.Exit(framework.Main(m, "../../..", &binary))
}

// longevity keeps recorded data readable for ten years, and the archives small.
var longevity = []string{
	"--history-retention-ms", "315360000000", "--clock-jump-ms-max", "315360000000",
	"--log-segment-bytes", "8388608", "--node-name", "n1",
}

type server struct {
	*framework.Server
	t    *testing.T
	conn *wire.Conn
}

func start(t *testing.T, dir string, args ...string) *server {
	t.Helper()
	if err := depend(); err != nil {
		t.Fatal(err)
	}
	s, err := framework.Start(framework.ServerConfig{Binary: binary, Dir: dir, Args: slices.Concat(longevity, args)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Kill)
	conn, err := wire.Dial(s.Listen, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return &server{s, t, conn}
}

func (s *server) do(args ...string) *wire.Reply {
	s.t.Helper()
	r, err := s.conn.Do(args...)
	if err != nil {
		s.t.Fatalf("%q: %v", args, err)
	}
	return r
}

// must runs a space-separated command and fails the test on an error reply.
func (s *server) must(command string) *wire.Reply {
	s.t.Helper()
	r := s.do(strings.Fields(command)...)
	if r.Err() != "" {
		s.t.Fatalf("%s: %s", command, r.Err())
	}
	return r
}

// run runs a subcommand without KAHUNA_ variables and returns its exit code and standard output.
func run(t *testing.T, args ...string) (int, string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), binary, args...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
	out, err := cmd.Output()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return cmd.ProcessState.ExitCode(), string(out)
}

func readLines(t *testing.T, name string) []string {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(strings.TrimSuffix(string(b), "\n"), "\n")
}

func writeLines(t *testing.T, name string, lines []string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
}
