package commands

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

// blocking is a session in a synctest bubble whose commands may block.
type blocking struct {
	s          *Session
	w          resp.Writer
	mu         sync.Mutex // guards sent; a timer wake-up is not ordered with other writes
	sent       string
	disconnect func()        // simulates a disconnect
	busy       chan struct{} // closed when the pipeline is complete

	suspended bool
	resumed   chan struct{}
}

func (r *fixture) blocking(id int64) *blocking {
	b := &blocking{resumed: make(chan struct{}, 1)}
	b.s = r.Open(command.Conn{ID: id, Suspend: func(interrupt func(error)) func() {
		b.suspended, b.disconnect = true, func() { interrupt(context.Canceled) }
		return func() { b.resumed <- struct{}{} }
	}})
	return b
}

// serve starts a pipeline and returns when all goroutines are idle.
func (b *blocking) serve(line string) { b.serveAll(bytesOf(line)) }

func (b *blocking) serveAll(cmds []Request) {
	b.busy = make(chan struct{})
	go func() {
		b.s.Serve(context.Background(), cmds, &b.w)
		for b.suspended {
			b.suspended = false
			b.collect()
			<-b.resumed
			b.s.Resume(context.Background(), &b.w)
		}
		b.collect()
		close(b.busy)
	}()
	synctest.Wait()
}

// collect moves the session's output to sent.
func (b *blocking) collect() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.sent += string(b.w.Bytes())
	b.w.Reset()
}

func (b *blocking) want(t *testing.T, want string) {
	t.Helper()
	synctest.Wait()
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.sent != want {
		t.Errorf("sent %q, want %q", b.sent, want)
	}
	b.sent = ""
}

// A waiting LOCK answers the commands before it, delays those after it, and is eventually granted.
func TestBlockingLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newFixture(command.Limits{})
		c := r.client(1, 2)
		c.send(lines("LOCK l o 60000")...)
		b := r.blocking(2)
		b.serve("ECHO a;LOCK l p 1000 WAIT 5000;ECHO b")
		b.want(t, "$1\r\na\r\n")
		if got := c.send(lines("CLIENT LIST ID 2;INFO clients")...); !strings.Contains(got, "flags=b") || !strings.Contains(got, "blocked_clients:1") {
			t.Errorf("the client is not shown as blocked: %q", got)
		}
		c.send(lines("UNLOCK l o")...)
		synctest.Wait()
		if !strings.HasPrefix(b.sent, ":") || !strings.HasSuffix(b.sent, "\r\n$1\r\nb\r\n") {
			t.Errorf("sent %q", b.sent)
		}
		<-b.busy
		if got := c.send(lines("INFO clients")...); !strings.Contains(got, "blocked_clients:0") {
			t.Errorf("the client is still shown as blocked: %q", got)
		}
	})
}

func TestBlockingLockEnds(t *testing.T) {
	for end, want := range map[string]string{
		"time":                     "$-1\r\n+PONG\r\n",
		"CLIENT UNBLOCK 2":         "$-1\r\n+PONG\r\n",
		"CLIENT UNBLOCK 2 TIMEOUT": "$-1\r\n+PONG\r\n",
		"CLIENT UNBLOCK 2 ERROR":   "-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n+PONG\r\n",
		"gone":                     "",
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newFixture(command.Limits{})
			c := r.client(1, 2)
			c.send(lines("LOCK l o 60000")...)
			b := r.blocking(2)
			b.serve("LOCK l p 1000 WAIT 5000;PING")
			begun := time.Now()
			switch end {
			case "time":
				<-b.busy
				if took := time.Since(begun); took != 5*time.Second {
					t.Errorf("it waited %v", took)
				}
			case "gone":
				b.disconnect()
			default:
				if got := c.send(lines(end)...); got != ":1\r\n" {
					t.Errorf("%s: %q", end, got)
				}
			}
			<-b.busy
			b.want(t, want)
			if got := c.send(lines("CLIENT UNBLOCK 2")...); got != ":0\r\n" {
				t.Errorf("%s: a second CLIENT UNBLOCK succeeded: %q", end, got)
			}
		})
	}
}

// As in Redis, commands do not block inside MULTI.
func TestNoWaitInMulti(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newFixture(command.Limits{})
		c := r.client(1, 2)
		c.send(lines("LOCK l o 60000")...)
		b := r.blocking(2)
		b.serve("MULTI;LOCK l p 1000 WAIT 5000;DBSIZE;EXEC")
		b.want(t, "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n$-1\r\n:0\r\n")
	})
}

// A waiting KCHANGES receives the next change, and can end in the same ways as a waiting LOCK.
func TestBlockingChanges(t *testing.T) {
	testBlockingChanges(t, false)
	testBlockingChanges(t, true)
}

func testBlockingChanges(t *testing.T, feedHasRead bool) {
	for end, want := range map[string]string{
		"KSET a2 x":                "*2\r\n:T\r\n*1\r\n*4\r\n:T\r\n$2\r\na2\r\n:1\r\n$1\r\nx\r\n+PONG\r\n",
		"time":                     "*2\r\n:T\r\n*0\r\n+PONG\r\n",
		"CLIENT UNBLOCK 2":         "*2\r\n:T\r\n*0\r\n+PONG\r\n",
		"CLIENT UNBLOCK 2 TIMEOUT": "*2\r\n:T\r\n*0\r\n+PONG\r\n",
		"CLIENT UNBLOCK 2 ERROR":   "-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n+PONG\r\n",
		"gone":                     "",
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newFixture(command.Limits{})
			c := r.client(1, 2)
			c.send(lines("KSET a1 x")...)
			r.fake.feedHasRead = feedHasRead
			b := r.blocking(2)
			b.serve(fmt.Sprintf("ECHO a;KCHANGES a SINCE %d BLOCK 5000;PING", r.fake.last))
			b.want(t, "$1\r\na\r\n")
			c.send(lines("KSET b x")...)
			b.want(t, "")
			switch end {
			case "time":
				time.Sleep(5 * time.Second)
			case "gone":
				b.disconnect()
			default:
				c.send(lines(end)...)
			}
			<-b.busy
			if got := timestamps.ReplaceAllString(b.sent, ":T"); got != want {
				t.Errorf("%s: sent %q, want %q", end, got, want)
			}
		})
	}
}

var timestamps = regexp.MustCompile(`:\d{10,}`)

// unnotifiedFeed is a feed whose notifications do not arrive.
type unnotifiedFeed struct{ fakeFeed }

func (f unnotifiedFeed) AwaitChanges(ctx context.Context, o *op.Changes, _ func(op.Timestamp), done func(op.Outcome)) {
	nothing := *o
	nothing.Prefix = []byte("nothing")
	f.fakeFeed.AwaitChanges(ctx, &nothing, nil, func(out op.Outcome) {
		out.TS, out.Found = o.Since, true
		done(out)
	})
}

// A request that waits without reading first still returns the changes that preceded it.
func TestBlockingChangesReadAfterTheWait(t *testing.T) {
	for _, timesOut := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			r := newFixture(command.Limits{})
			r.options.Feed, r.fake.feedHasRead = unnotifiedFeed{fakeFeed{r.fake}}, true
			r.Handler = NewHandler(r.options)
			r.client(1, 2).send(lines("KSET a x")...)
			b := r.blocking(2)
			b.serve(fmt.Sprintf("KCHANGES a SINCE %d BLOCK 5000", r.fake.last-1))
			b.want(t, "")
			if timesOut {
				time.Sleep(5 * time.Second)
			} else {
				b.disconnect()
			}
			<-b.busy
			if !strings.HasSuffix(b.sent, "$1\r\na\r\n:1\r\n$1\r\nx\r\n") {
				t.Errorf("timeout %v: sent %q", timesOut, b.sent)
			}
		})
	}
}
