package commands

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/redis/script"
)

// paused runs a test in a synctest bubble with a handler that uses the bubble's clock.
func paused(t *testing.T, test func(r *fixture)) {
	synctest.Test(t, func(*testing.T) {
		r := newFixture(command.Limits{})
		r.Now = time.Now
		test(r)
	})
}

// A pause delays a write and the rest of its pipeline until the timeout.
func TestPause(t *testing.T) {
	paused(t, func(r *fixture) {
		c, admin := r.blocking(1), r.client(2, 2)
		admin.do(t, "CLIENT PAUSE 1000 WRITE")
		c.serve("GET k;SET k v;GET k")
		c.want(t, "$-1\r\n")
		time.Sleep(999 * time.Millisecond)
		c.want(t, "")
		if got := admin.do(t, "GET k"); got != "$-1\r\n" {
			t.Errorf("during the pause: %q", got)
		}
		time.Sleep(2 * time.Millisecond)
		c.want(t, "+OK\r\n$1\r\nv\r\n")
		c.serve("SET k w")
		c.want(t, "+OK\r\n")
	})
}

// CLIENT UNPAUSE resumes all paused commands at once, including reads.
func TestUnpause(t *testing.T) {
	paused(t, func(r *fixture) {
		a, b, admin := r.blocking(1), r.blocking(2), r.client(3, 2)
		admin.do(t, "CLIENT PAUSE 60000")
		a.serve("PING")
		b.serve("INCR n;INCR n")
		a.want(t, "")
		b.want(t, "")
		if got := admin.do(t, "CLIENT UNPAUSE"); got != "+OK\r\n" {
			t.Errorf("%q", got)
		}
		a.want(t, "+PONG\r\n")
		b.want(t, ":1\r\n:2\r\n")
		if n, _ := r.clients.count(); n.blocked > 0 || r.pause.on.Load() {
			t.Errorf("%d are left", n.blocked)
		}
	})
}

// A pause can end after a command has decided to wait but before it has started to.
func TestUnpauseBeforeWait(t *testing.T) {
	var p pause
	now, resumed := time.Now(), false
	p.begin(now, now.Add(time.Hour), true)
	if p.remaining(now, true) != time.Hour {
		t.Fatal("the pause is not active")
	}
	p.end()
	p.wait(t.Context(), func() { resumed = true })
	if !resumed {
		t.Error("the command waits for the end of a pause that is over")
	}
}

// Extending a pause keeps a command waiting and does not lose the rest of its pipeline.
func TestPauseExtended(t *testing.T) {
	paused(t, func(r *fixture) {
		c, admin := r.blocking(1), r.client(2, 2)
		admin.do(t, "CLIENT PAUSE 1000 WRITE")
		c.serve("SET k v;GET k")
		time.Sleep(500 * time.Millisecond)
		admin.do(t, "CLIENT PAUSE 2000 WRITE")
		admin.do(t, "CLIENT PAUSE 1 WRITE") // does not shorten the pause
		time.Sleep(1400 * time.Millisecond)
		c.want(t, "")
		time.Sleep(700 * time.Millisecond)
		c.want(t, "+OK\r\n$1\r\nv\r\n")
	})
}

// A WRITE pause lets no-writes scripts run, by source, by digest and inside MULTI.
func TestWritePauseAllowsReadOnlyScripts(t *testing.T) {
	paused(t, func(r *fixture) {
		c, admin := r.blocking(1), r.client(2, 2)
		const text = "#!lua flags=no-writes\nreturn 7"
		reads := []Request{{Args: [][]byte{[]byte("EVAL"), []byte(text), []byte("0")}}}
		c.serve("EVALSHA " + script.SHA(text) + " 0")
		c.want(t, "-NOSCRIPT No matching script. Please use EVAL.\r\n")
		admin.do(t, "CLIENT PAUSE 60000 WRITE")
		c.serveAll(reads)
		c.want(t, ":7\r\n")
		c.serve("EVALSHA " + script.SHA(text) + " 0")
		c.want(t, ":7\r\n")
		c.serve("MULTI")
		c.want(t, "+OK\r\n")
		c.serveAll(reads)
		c.want(t, "+QUEUED\r\n")
		c.serve("EXEC")
		c.want(t, "*1\r\n:7\r\n")
		c.serve("EVAL x 0")
		c.want(t, "")
		admin.do(t, "CLIENT UNPAUSE")
		synctest.Wait()
		if c.collect(); !strings.HasPrefix(c.sent, "-ERR") {
			t.Error(c.sent)
		}
	})
}

// A WRITE pause delays EXEC with queued writes and scripts. It respects CLIENT REPLY and forgets a
// client that disconnects.
func TestPausedTransactions(t *testing.T) {
	paused(t, func(r *fixture) {
		c, admin := r.blocking(1), r.client(2, 2)
		c.serve("MULTI;INCR n")
		c.want(t, "+OK\r\n+QUEUED\r\n")
		admin.do(t, "CLIENT PAUSE 60000 WRITE")
		c.serve("EXEC")
		c.want(t, "")
		admin.do(t, "CLIENT UNPAUSE")
		c.want(t, "*1\r\n:1\r\n")
		admin.do(t, "CLIENT PAUSE 60000 WRITE")
		c.serve("CLIENT REPLY SKIP;INCR n;GET n")
		c.want(t, "")
		admin.do(t, "CLIENT UNPAUSE")
		c.want(t, "$1\r\n2\r\n")
		admin.do(t, "CLIENT PAUSE 60000 WRITE")
		c.serve("EVAL x 0")
		c.want(t, "")
		admin.do(t, "CLIENT UNPAUSE")
		synctest.Wait()
		c.collect()
		c.sent = ""
		admin.do(t, "CLIENT PAUSE 60000 WRITE")
		c.serve("PUBLISH a b;INCR n")
		c.disconnect()
		synctest.Wait()
		c.collect()
		if c.s.block.active() {
			t.Error("a disconnected client is still waiting")
		}
	})
}
