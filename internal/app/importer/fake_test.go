package importer

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"kahuna/client"
	"kahuna/internal/redis/resp"
)

// Replies of fakeServer.fault that are not sent.
const (
	noFault = ""
	hangUp  = "hang up"
)

// fakeServer is a Redis server in memory, with strings and lists in one database. It serves as the
// source and as the target.
type fakeServer struct {
	mu      sync.Mutex
	strings map[string]string
	lists   map[string][]string
	runID   int    // The order of a scan depends on it.
	info    string // more lines for INFO
	down    time.Time
	// fault may return the wire form of a reply, or hangUp, instead of noFault. It may change the fields.
	fault func(args []string) string
}

// newFake returns a server with n strings.
func newFake(runID, n int) *fakeServer {
	s := &fakeServer{strings: map[string]string{}, lists: map[string][]string{}, runID: runID}
	for i := range n {
		s.strings[fmt.Sprint("key", i)] = fmt.Sprint(i)
	}
	return s
}

// addList adds a list that is copied in several pages.
func (s *fakeServer) addList(name string) {
	for i := range 200 {
		s.lists[name] = append(s.lists[name], fmt.Sprint(i, strings.Repeat(" ", pageBytes/64)))
	}
}

// at calls fn instead of the nth command with a name.
func (s *fakeServer) at(command string, nth int, fn func() string) {
	s.fault = func(args []string) string {
		if args[0] != command {
			return noFault
		}
		nth--
		if nth != 0 {
			return noFault
		}
		return fn()
	}
}

// restart makes the server another process, which refuses connections for a time.
func (s *fakeServer) restart(downFor time.Duration) string {
	s.runID++
	s.down = time.Now().Add(downFor)
	return hangUp
}

func (s *fakeServer) names() []string {
	names := slices.Concat(slices.Sorted(maps.Keys(s.strings)), slices.Sorted(maps.Keys(s.lists)))
	if s.runID%2 == 0 {
		slices.Reverse(names)
	}
	return names
}

func bulk(s string) string { return fmt.Sprintf("$%d\r\n%s\r\n", len(s), s) }
func integer(n int) string { return fmt.Sprintf(":%d\r\n", n) }

func array(parts ...string) string {
	return fmt.Sprintf("*%d\r\n%s", len(parts), strings.Join(parts, ""))
}

func bulks(items ...string) string {
	var parts []string
	for _, item := range items {
		parts = append(parts, bulk(item))
	}
	return array(parts...)
}

func (s *fakeServer) execute(args []string) string {
	number := func(i int) int {
		n, _ := strconv.Atoi(args[i])
		return n
	}
	switch args[0] {
	case "INFO":
		return bulk(fmt.Sprintf("run_id:%d\r\nrole:master\r\ndb0:keys=%d,expires=0\r\n%s", s.runID, len(s.names()), s.info))
	case "HELLO":
		return bulks("mode", "standalone", "role", "master")
	case "SCAN":
		names, next := s.names(), number(1)+4
		if next >= len(names) {
			return array(bulk("0"), bulks(names[min(number(1), len(names)):]...))
		}
		return array(bulk(fmt.Sprint(next)), bulks(names[number(1):next]...))
	case "TYPE":
		if s.lists[args[1]] != nil {
			return "+list\r\n"
		}
		return "+string\r\n"
	case "PTTL", "PEXPIRETIME":
		return integer(-1)
	case "MEMORY":
		return integer(1 + len(s.lists[args[2]])*smallBytes)
	case "STRLEN":
		return integer(len(s.strings[args[1]]))
	case "DBSIZE":
		return integer(len(s.names()))
	case "EVAL", "EVAL_RO":
		return "-ERR unknown command\r\n"
	case "GET":
		return bulk(s.strings[args[1]])
	case "LRANGE":
		list := s.lists[args[1]]
		return bulks(list[min(number(2), len(list)):min(number(3)+1, len(list))]...)
	case "SET":
		s.strings[args[1]] = args[2]
	case "DEL":
		delete(s.lists, args[1])
	case "RPUSH":
		s.lists[args[1]] = append(s.lists[args[1]], args[2:]...)
		return integer(len(s.lists[args[1]]))
	}
	return "+OK\r\n"
}

// fakeConn is the state of one connection. A command in MULTI takes effect at once.
type fakeConn struct {
	inMulti bool
	results []string
}

func (s *fakeServer) reply(c *fakeConn, args []string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	inMulti := c.inMulti
	c.inMulti = args[0] == "MULTI" || inMulti && args[0] != "EXEC"
	if s.fault != nil {
		if reply := s.fault(args); reply != noFault {
			return reply
		}
	}
	switch {
	case args[0] == "MULTI":
		c.results = nil
	case args[0] == "EXEC":
		return array(c.results...)
	case inMulti:
		c.results = append(c.results, s.execute(args))
		return "+QUEUED\r\n"
	}
	return s.execute(args)
}

func (s *fakeServer) serve(conn net.Conn) {
	replies := make(chan string, 1000) // The client writes a whole pipeline before it reads.
	defer close(replies)
	go func() {
		for reply := range replies {
			if reply == hangUp {
				conn.Close()
			}
			conn.Write([]byte(reply))
		}
	}()
	for in, state := bufio.NewReader(conn), new(fakeConn); ; {
		command, err := resp.ReadReply(in)
		if err != nil {
			return
		}
		var args []string
		for _, part := range command.Parts {
			args = append(args, part.Text)
		}
		reply := s.reply(state, args)
		replies <- reply
		if reply == hangUp {
			return
		}
	}
}

// fakeNetwork connects clients to fake servers by address.
type fakeNetwork map[string]*fakeServer

func (n fakeNetwork) dial(_ context.Context, _, addr string) (net.Conn, error) {
	s := n[addr]
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Now().Before(s.down) {
		return nil, errors.New("connection refused")
	}
	near, far := net.Pipe()
	go s.serve(far)
	return near, nil
}

// stringsAt returns the number of strings of a server.
func (n fakeNetwork) stringsAt(addr string) int {
	s := n[addr]
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.strings)
}

// result is the outcome of an import between fake servers.
type result struct {
	*Report
	err      error
	restarts int
}

// run imports from the server at source:1 into the one at target:1.
func (n fakeNetwork) run(t *testing.T, o Options) (r result) {
	o.Source = client.Options{Addrs: []string{"source:1"}, Dial: n.dial}
	o.Target = client.Options{Addrs: []string{"target:1"}, Dial: n.dial}
	o.Timeout, o.Progress, o.Restarting = time.Minute, func(*Report) {}, func(error) { r.restarts++ }
	r.Report, r.err = Run(t.Context(), o)
	return r
}
