package workload

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/tidwall/redcon"
)

// fakeServer answers the commands of both dialects from memory. A command named in broken gets an
// error instead.
type fakeServer struct {
	mu      sync.Mutex
	values  map[string]string
	numbers map[string]int64
	scripts map[string]string
	lists   map[string][]string // a stream is the list of its undelivered values
	broken  string
}

// session is a connection's transaction: nil when none is open.
type session struct{ queued [][]string }

// startFake returns the address of a new fakeServer.
func startFake(t *testing.T, broken string) string {
	t.Helper()
	f := &fakeServer{values: map[string]string{}, numbers: map[string]int64{},
		scripts: map[string]string{}, lists: map[string][]string{}, broken: broken}
	return serve(t, f.handle)
}

// serve runs a handler on a free loopback port until the test ends.
func serve(t *testing.T, handle func(redcon.Conn, redcon.Command)) string {
	t.Helper()
	s := redcon.NewServer("127.0.0.1:0", handle, func(c redcon.Conn) bool { c.SetContext(&session{}); return true }, nil)
	ready := make(chan error, 1)
	ended := make(chan struct{})
	go func() { defer close(ended); _ = s.ListenServeAndSignal(ready) }()
	if err := <-ready; err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close(); <-ended })
	return s.Addr().String()
}

func (f *fakeServer) handle(c redcon.Conn, cmd redcon.Command) {
	args := make([]string, len(cmd.Args))
	for i, a := range cmd.Args {
		args[i] = string(a)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	s := c.Context().(*session)
	switch {
	case args[0] == f.broken:
		c.WriteError("ERR broken")
	case args[0] == "MULTI":
		s.queued = [][]string{}
		c.WriteString("OK")
	case args[0] == "EXEC":
		c.WriteArray(len(s.queued))
		for _, q := range s.queued {
			f.do(c, q)
		}
		s.queued = nil
	case s.queued != nil:
		s.queued = append(s.queued, args)
		c.WriteString("QUEUED")
	default:
		f.do(c, args)
	}
}

func (f *fakeServer) do(c redcon.Conn, a []string) {
	switch a[0] {
	case "SET":
		if _, held := f.values[a[1]]; held && len(a) > 3 && a[3] == "NX" {
			c.WriteNull()
			return
		}
		f.values[a[1]] = a[2]
		c.WriteString("OK")
	case "GET":
		c.WriteBulkString(f.values[a[1]])
	case "KRANGE":
		f.page(c, a)
	case "SCRIPT":
		sha := strconv.Itoa(len(a[2]))
		f.scripts[sha] = a[2]
		c.WriteBulkString(sha)
	case "EVALSHA":
		c.WriteInt64(f.eval(a))
	case "INCR", "SEQNEXT", "KSET", "LEASE":
		f.numbers[a[1]]++
		c.WriteInt64(f.numbers[a[1]])
	case "LOCK":
		f.values[a[1]] = a[2]
		f.numbers["token"]++
		c.WriteInt64(f.numbers["token"])
	case "LOCKASSERT":
		c.WriteString("OK")
	case "UNLOCK":
		c.WriteInt64(f.remove(a[1], a[2]))
	default:
		f.doOnList(c, a)
	}
}

// doOnList answers the commands of collections. It keeps a pending entry as a value under its ID.
func (f *fakeServer) doOnList(c redcon.Conn, a []string) {
	switch a[0] {
	case "DEL":
		delete(f.lists, a[1])
		c.WriteInt(1)
	case "RPUSH":
		f.lists[a[1]] = append(f.lists[a[1]], a[2:]...)
		c.WriteInt(len(f.lists[a[1]]))
	case "LPOP":
		c.WriteBulkString(f.pop(a[1]))
	case "ZADD":
		c.WriteInt(0)
	case "XGROUP":
		c.WriteString("OK")
	case "XADD":
		f.lists[a[1]] = append(f.lists[a[1]], a[len(a)-1])
		c.WriteBulkString("0-1")
	case "XREADGROUP":
		f.numbers["entry"]++
		key, id := a[len(a)-2], strconv.FormatInt(f.numbers["entry"], 10)+"-0"
		f.values[id] = a[2]
		c.WriteAny([]any{[]any{key, []any{[]any{id, []string{"data", f.pop(key)}}}}})
	case "XACK":
		c.WriteInt64(f.remove(a[3], a[2]))
	default:
		c.WriteError("ERR unknown command")
	}
}

func (f *fakeServer) pop(key string) string {
	first := f.lists[key][0]
	f.lists[key] = f.lists[key][1:]
	return first
}

// page answers KRANGE start end with all keys of the range, their values and their revisions.
func (f *fakeServer) page(c redcon.Conn, a []string) {
	keys := slices.DeleteFunc(slices.Collect(maps.Keys(f.values)), func(k string) bool { return k < a[1] || k >= a[2] })
	slices.Sort(keys)
	c.WriteArray(2)
	c.WriteNull()
	c.WriteArray(len(keys))
	for _, k := range keys {
		c.WriteArray(3)
		c.WriteBulkString(k)
		c.WriteBulkString(f.values[k])
		c.WriteInt64(1)
	}
}

// eval does what the scripts do.
func (f *fakeServer) eval(a []string) int64 {
	if strings.Contains(f.scripts[a[1]], "SEQNEXT") {
		f.numbers[a[4]]++
		return f.numbers[a[4]]
	}
	if strings.Contains(f.scripts[a[1]], "INCR") {
		f.numbers[a[3]]++
		return f.numbers[a[3]]
	}
	return f.remove(a[3], a[4])
}

func (f *fakeServer) remove(key, value string) int64 {
	if f.values[key] != value {
		return 0
	}
	delete(f.values, key)
	return 1
}
