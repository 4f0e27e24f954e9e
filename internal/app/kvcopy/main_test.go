package kvcopy

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"kahuna/client"
	"kahuna/internal/app/kvfile"
	"kahuna/internal/app/remote"
	"kahuna/internal/op"
	"kahuna/tests/framework"
)

const root = "../../.."

// program is the server's binary.
var program string

func TestMain(m *testing.M) { os.Exit(framework.Main(m, root, &program)) }

// fixture is a server with several partitions, whose connections a test can disturb.
type fixture struct {
	t *testing.T
	// server has the disturbed connections, and other is another client.
	server remote.Server
	other  *remote.Conn

	mu sync.Mutex
	// before is called with each request of the code under test. If it returns true, the reply is lost.
	before func(request string) (loseReply bool)
	// old makes the server refuse KPREFIX META and omit the type in the replies to KGET META, as one before 1.10.0 does.
	old bool
	// refusesPages replaces the reply to KPREFIX META by the error for a page that is too large.
	refusesPages bool

	// diffs and divided are what the last import has reported.
	diffs   string
	divided error
}

func start(t *testing.T, args ...string) *fixture {
	t.Parallel()
	return startIn(t, t.TempDir(), args...)
}

// startIn is start for a data directory.
func startIn(t *testing.T, dir string, args ...string) *fixture {
	if err := framework.NoteSources(root); err != nil {
		t.Fatal(err)
	}
	s, err := framework.Start(framework.ServerConfig{Binary: program, Dir: dir, Args: append(args, "--partitions", "3")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Kill)
	f := &fixture{t: t, server: remote.Server{Options: client.Options{Addrs: []string{s.Listen}}, Timeout: 2 * time.Minute}}
	f.other = remote.New(f.server)
	t.Cleanup(f.other.Close)
	f.server.Options.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, network, addr)
		return &disturbedConn{Conn: c, f: f}, err
	}
	return f
}

type disturbedConn struct {
	net.Conn
	f         *fixture
	loseReply bool
	// refused is set if Read has to return the error of fixture.refusesPages.
	refused bool
}

func (c *disturbedConn) Write(b []byte) (int, error) {
	c.f.mu.Lock()
	c.loseReply = c.f.before != nil && c.f.before(string(b))
	c.f.mu.Unlock()
	c.refused = c.f.refusesPages && bytes.Contains(b, []byte("\nKPREFIX\r")) && bytes.Contains(b, []byte("\nMETA\r"))
	if c.refused {
		return len(b), nil
	}
	if c.f.old && bytes.Contains(b, []byte("\nKPREFIX\r")) {
		b = bytes.ReplaceAll(b, []byte("\nMETA\r"), []byte("\nXXXX\r"))
	}
	return c.Conn.Write(b)
}

func (c *disturbedConn) Read(b []byte) (int, error) {
	if c.refused {
		c.refused = false
		return copy(b, "-ERR reply too large\r\n"), nil
	}
	n, err := c.Conn.Read(b)
	if c.loseReply {
		c.Close()
		return 0, io.ErrUnexpectedEOF
	}
	if c.f.old {
		copy(b, bytes.ReplaceAll(b[:n], []byte("\ntype\r"), []byte("\nxxxx\r")))
	}
	return n, err
}

// once calls action before the first request that has a word.
func (f *fixture) once(word string, action func()) {
	called := false
	f.before = func(request string) bool {
		if !called && strings.Contains(request, "\n"+word+"\r") {
			called = true
			action()
		}
		return false
	}
	f.t.Cleanup(func() {
		if !called {
			f.t.Errorf("no request had %s", word)
		}
	})
}

// count returns how many commands with a name an action sends.
func (f *fixture) count(name string, action func()) (n int) {
	f.before = func(request string) bool {
		n += strings.Count(request, "\n"+name+"\r")
		return false
	}
	action()
	f.before = nil
	return n
}

// do sends a command of the other client, and returns the text or number of the reply.
func (f *fixture) do(format string, args ...any) string {
	f.t.Helper()
	r, err := f.other.Do(f.t.Context(), strings.Fields(fmt.Sprintf(format, args...))...)
	if err != nil {
		f.t.Errorf("%.100s: %v", format, err)
	}
	if r.Kind == ':' {
		return fmt.Sprint(r.Int)
	}
	return r.Text
}

func (f *fixture) now() op.Timestamp {
	r, err := f.other.Do(f.t.Context(), "TIMESTAMP")
	if err != nil {
		f.t.Fatal(err)
	}
	return op.Timestamp(r.Int)
}

// export runs an export, by default of the present.
func (f *fixture) export(o ExportOptions) (string, ExportReport) {
	f.t.Helper()
	o.Server, o.Progress = f.server, func(int) {}
	if o.At == 0 {
		o.At = f.now()
	}
	var out strings.Builder
	report, err := Export(f.t.Context(), o, &out)
	if err != nil {
		f.t.Fatal(err)
	}
	return out.String(), report
}

// has checks the export of a prefix.
func (f *fixture) has(prefix, want string) {
	f.t.Helper()
	if got, _ := f.export(ExportOptions{Prefix: prefix}); got != want {
		f.t.Errorf("the server has %d bytes:\n%.600s\nwant %d:\n%.600s", len(got), got, len(want), want)
	}
}

func (f *fixture) tryImport(o ImportOptions, content string) (ImportReport, error) {
	f.t.Helper()
	f.diffs, f.divided = "", nil
	o.Server, o.Progress, o.Divided = f.server, func(string, int, int) {}, func(reason error) { f.divided = reason }
	o.Done = func(_ string, _ Outcome, diff string) error {
		if diff != "" {
			f.diffs += diff + "\n"
		}
		return nil
	}
	return Import(f.t.Context(), o, f.load(content))
}

func (f *fixture) load(content string) *kvfile.File {
	f.t.Helper()
	file, err := kvfile.Load(strings.NewReader(content), kvfile.Naming{})
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(file.Close)
	return file
}

// inBatches makes every change too large for one transaction.
var inBatches = ImportOptions{costMax: 1}

type counts map[Outcome]int

// imports runs an import that must succeed with certain counts.
func (f *fixture) imports(o ImportOptions, content string, want counts) {
	f.t.Helper()
	report, err := f.tryImport(o, content)
	if err != nil {
		f.t.Fatal(err)
	}
	for outcome, got := range report.Keys {
		if got.Count != want[Outcome(outcome)] {
			f.t.Errorf("got %v, want %v", report.Keys, want)
			return
		}
	}
}

// commits returns the number of transactions that write keys during an action.
func (f *fixture) commits(action func()) int {
	f.t.Helper()
	since := f.now()
	action()
	timestamps := map[int64]bool{}
	for end := f.now(); since < end; {
		next, changes, err := f.other.Page(f.t.Context(), "KCHANGES", "", "SINCE", decimal(since), "KEYSONLY")
		if err != nil {
			f.t.Fatal(err)
		}
		for _, change := range changes {
			timestamps[change.Parts[0].Int] = true
		}
		since = op.Timestamp(next.Int)
	}
	return len(timestamps)
}

// staysUnchanged checks that action makes no new version.
func (f *fixture) staysUnchanged(action func()) {
	f.t.Helper()
	if n := f.commits(action); n > 0 {
		f.t.Fatalf("got %d commits", n)
	}
}

// settings returns the lines of strings under a prefix.
func settings(prefix string, keys int, value string) (lines []string) {
	for i := range keys {
		lines = append(lines, str(fmt.Sprintf("%s%04d", prefix, i), value))
	}
	return lines
}

func file(lines ...string) string {
	var b strings.Builder
	for _, line := range lines {
		b.WriteString(line + "\n")
	}
	return "{\"kahuna-export\":1}\n" + b.String() + "{\"kahuna-export-end\":true}\n"
}

func str(key, value string) string { return fmt.Sprintf(`{"key":%q,"value":%q}`, key, value) }

// collection returns the lines of a collection whose key is the name of its type.
func collection(kind kvfile.Type, elements, bytes int) (lines []string) {
	format := map[kvfile.Type]string{
		kvfile.Hash: `"field":"%05[1]d","value":"%[2]s"`, kvfile.List: `"value":"%05d%s"`,
		kvfile.Set: `"member":"%05d%s"`, kvfile.SortedSet: `"member":"%[2]s%[1]d","score":"%[1]d"`,
	}[kind]
	for i := range elements {
		lines = append(lines, fmt.Sprintf(`{"key":"%s","type":"%[1]s",%s}`, kind, fmt.Sprintf(format, i, strings.Repeat("v", bytes))))
	}
	return lines
}
