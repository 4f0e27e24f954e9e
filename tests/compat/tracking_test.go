package compat

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/commands/scripttest"
	"kahuna/internal/redis/resp/resptest"
)

// trackingClient is a connection that separates replies from push messages.
type trackingClient struct {
	conn            net.Conn
	replies, pushed chan string
	id              string
	everything      *atomic.Int32 // invalidations of everything, to all clients
}

func dialTracking(t *testing.T, addr string, resp3 bool, everything *atomic.Int32) *trackingClient {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	c := &trackingClient{conn: conn, replies: make(chan string, 1000), pushed: make(chan string, 1000), everything: everything}
	go func() {
		r := bufio.NewReader(conn)
		for {
			frame, err := resptest.ReadRaw(r)
			switch {
			case err != nil:
				close(c.replies)
				return
			case frame[0] == '>', strings.HasPrefix(frame, "*3\r\n$7\r\nmessage\r\n"):
				if isEverything(apart(frame)[0]) {
					everything.Add(1)
				}
				c.pushed <- frame
			default:
				c.replies <- frame
			}
		}
	}()
	if resp3 {
		c.do(t, "HELLO 3")
	}
	c.id = strings.Trim(c.do(t, "CLIENT ID"), ":\r\n")
	return c
}

func (c *trackingClient) do(t *testing.T, line string) string {
	t.Helper()
	words, err := scripttest.Words(line)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.conn.Write(scripttest.Encode(words)); err != nil {
		t.Fatal(err)
	}
	select {
	case reply := <-c.replies:
		return reply
	case <-time.After(20 * time.Second):
		t.Fatal(line, "no reply")
	}
	return ""
}

// take returns up to n push messages, or all for -1. It splits an invalidation into one per key.
func (c *trackingClient) take(n int) (keys []string) {
	for n < 0 && len(c.pushed) > 0 || len(keys) < n {
		select {
		case frame := <-c.pushed:
			keys = append(keys, apart(frame)...)
		case <-time.After(10 * time.Second):
			return append(keys, "no more")
		}
	}
	return keys
}

// isEverything reports whether an invalidation covers all keys.
func isEverything(pushed string) bool {
	return strings.HasSuffix(pushed, " _") || strings.HasSuffix(pushed, " $-1")
}

// apart splits an invalidation into one per key.
func apart(frame string) (all []string) {
	lines := strings.Split(strings.TrimSuffix(frame, "\r\n"), "\r\n")
	at := 3 // behind >2 $10 invalidate
	if lines[0] != ">2" {
		at = 5
	}
	head := strings.Join(lines[:at], " ")
	n, _ := strconv.Atoi(strings.TrimPrefix(lines[at], "*"))
	for i := range n {
		all = append(all, head+" "+lines[at+2+2*i])
	}
	if n == 0 {
		all = append(all, head+" "+lines[at])
	}
	return all
}

// playTracking runs the script. want holds the number of push messages at each "!", and is nil for
// Redis. everything counts the invalidations of all keys.
//
// Kahuna sends an invalidation shortly after acknowledging the write, so settled waits for it.
func playTracking(t *testing.T, addr string, script []string, want map[int]int, settled func()) (out []string, pushed map[int]int, everything int32) {
	var nulls atomic.Int32
	clients := map[string]*trackingClient{}
	for _, name := range []string{"a", "b", "c", "d"} {
		clients[name] = dialTracking(t, addr, name < "c", &nulls)
	}
	clients["a"].do(t, "FLUSHALL")
	pushed = map[int]int{}
	for i, line := range script {
		if strings.HasPrefix(line, "#") {
			continue
		}
		if name, ok := strings.CutSuffix(line, "!"); ok {
			n := -1
			if want != nil {
				n = want[i]
			} else {
				time.Sleep(100 * time.Millisecond) // for expiry, and for messages on other connections
			}
			got := clients[name].take(n)
			slices.Sort(got) // keys of different partitions arrive in any order
			pushed[i] = len(got)
			out = append(out, fmt.Sprintf("%d %s %q", i, line, got))
			continue
		}
		name, command, ok := strings.Cut(line, ": ")
		if !ok {
			continue
		}
		for n, c := range clients {
			command = strings.ReplaceAll(command, "$"+n, c.id)
		}
		command, quiet := strings.CutSuffix(command, " ?")
		reply := clients[name].do(t, command)
		settled()
		for n, c := range clients {
			if !strings.Contains(command, "CLIENT") {
				break
			}
			reply = strings.ReplaceAll(reply, ":"+c.id+"\r\n", ":$"+n+"\r\n")
		}
		if !quiet {
			out = append(out, fmt.Sprintf("%d %s %q", i, line, reply))
		}
	}
	for name, c := range clients { // no unexpected message may remain
		c.do(t, "PING")
		if left := c.take(-1); len(left) > 0 {
			out = append(out, fmt.Sprintf("left for %s: %q", name, left))
		}
	}
	return out, pushed, nulls.Load()
}

// TestTrackingAsRedis compares client tracking commands and invalidations with Redis.
func TestTrackingAsRedis(t *testing.T) {
	data, err := os.ReadFile("testdata/tracking.script")
	if err != nil {
		t.Fatal(err)
	}
	script := strings.Split(string(data), "\n")
	want, pushed, everything := playTracking(t, scripttest.Redis(t), script, nil, func() {})
	feed := dialTracking(t, addr, true, new(atomic.Int32))
	feed.do(t, "CLIENT TRACKING ON BCAST PREFIX settled:")
	writer := dialTracking(t, addr, true, new(atomic.Int32)) // The feed's own writes would be reported at once.
	n := 0
	settled := func() {
		for {
			n++
			key := fmt.Sprint("settled:", n)
			writer.do(t, "SET "+key+" x")
			pushed := feed.take(1) // all keys of one invalidation
			for !slices.ContainsFunc(pushed, func(one string) bool { return strings.HasSuffix(one, " "+key) || isEverything(one) }) {
				if slices.Contains(pushed, "no more") {
					t.Fatal(key, " was never told of")
				}
				pushed = feed.take(1)
			}
			if !slices.ContainsFunc(pushed, isEverything) {
				return
			}
			// An invalidation of all keys may be due to this write or to an earlier event. The next
			// write shows which.
		}
	}
	// Kahuna may invalidate more than has changed: a key that was undecided during a leadership
	// proof, or all keys if a leader sends no proof for three seconds. The script is then repeated.
	// A missing invalidation is always a failure.
	var got []string
	for range 20 {
		var nulls int32
		got, _, nulls = playTracking(t, addr, script, pushed, settled)
		missing := slices.ContainsFunc(got, func(line string) bool { return strings.Contains(line, "no more") })
		if slices.Equal(got, want) || missing && nulls == everything {
			break
		}
	}
	for i := range max(len(want), len(got)) {
		switch {
		case i >= len(want):
			t.Errorf("and %s", got[i])
		case i >= len(got):
			t.Errorf("missing: %s", want[i])
		case want[i] != got[i]:
			t.Errorf("%s\nRedis: %s", got[i], want[i])
		}
	}
}
