package commands

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/commands/command"
)

// testSwitchTime is the time that the tests give the clients to leave after an announcement.
const testSwitchTime = 250 * time.Millisecond

// asMaster runs a test in a synctest bubble with a handler that can pause writes for a switch.
func asMaster(t *testing.T, test func(t *testing.T, r *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		r := newFixture(command.Limits{})
		r.Now, r.switchPause = time.Now, new(switchPause)
		test(t, r)
	})
}

// beginSwitch begins a planned switch whose announcement takes some time. The returned channel is closed at its end.
func (r *fixture) beginSwitch(announcing time.Duration) <-chan struct{} {
	done := make(chan struct{})
	go func() {
		defer close(done)
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		r.PauseForSwitch(ctx, func(context.Context) { time.Sleep(announcing) }, testSwitchTime)
	}()
	synctest.Wait()
	return done
}

func TestSwitchRuleOfAConnection(t *testing.T) {
	const name = "CLIENT SETINFO LIB-NAME "
	for handshake, want := range map[string]switchRule{
		name + "go-redis(,go1.26)":        pauseWrites,
		"hello 2":                         pauseWrites,
		"PING;get k;GET k":                pauseWrites,
		name + "ioredis;get k":            awaitWrites,
		name + "node-redis;get k":         awaitWrites,
		"HELLO 2;PING;GET k":              ignoreWrites,
		"hello 2;" + name + "no-retries":  ignoreWrites,
		name + "redis-py;get k":           ignoreWrites,
		name + "ioredis(kahuna);get k":    ignoreWrites,
		"hello 2;" + name + "kahuna-go()": ignoreWrites,
	} {
		c := newFixture(command.Limits{}).client(1, 2)
		c.send(lines(handshake)...)
		if got := c.s.switchRule(); got != want {
			t.Errorf("after %s, the rule is %d, want %d", handshake, got, want)
		}
		c.s.Conn.Cluster = true
		if got := c.s.switchRule(); got != ignoreWrites {
			t.Errorf("after %s, the rule on the cluster port is %d", handshake, got)
		}
	}
}

// A library that has left sends the write to the new master. The node can learn of that only when it asks the socket.
func TestPausedWriteRunsOnlyIfItsClientStays(t *testing.T) {
	for _, announcing := range []time.Duration{0, time.Second} {
		for leaves, want := range map[bool]string{true: ":0\r\n", false: ":2\r\n"} {
			asMaster(t, func(t *testing.T, r *fixture) {
				c, other := r.blocking(1), r.client(2, 2)
				done := r.beginSwitch(announcing)
				c.s.Conn.Gone = func() bool { return leaves }
				c.serve("incr a;incr b")
				c.want(t, "")
				<-done
				<-c.busy
				if got := other.do(t, "EXISTS a b"); got != want {
					t.Errorf("the client leaves: %v; EXISTS returned %q, want %q", leaves, got, want)
				}
				if dropped := strings.HasPrefix(c.sent, "-TRYAGAIN"); dropped != leaves {
					t.Errorf("the client leaves: %v; the node sent %q", leaves, c.sent)
				}
			})
		}
	}
}

func TestDurationOfAPausedWrite(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		announcing, want time.Duration
		runs             bool
	}{
		{0, settleTime + testSwitchTime, true},
		{shortPauseMax - 2*settleTime - ms, shortPauseMax, true},
		{shortPauseMax - 2*settleTime + ms, longPauseMin, true},
		{longPauseMax - 2*settleTime - ms, longPauseMax, true},
		{longPauseMax - 2*settleTime + ms, longPauseMax, false},
	} {
		asMaster(t, func(t *testing.T, r *fixture) {
			writer := r.blocking(1)
			done := r.beginSwitch(c.announcing)
			began := time.Now()
			writer.serve("incr k")
			<-writer.busy
			if took := time.Since(began); took != c.want {
				t.Errorf("announcing takes %v: the write took %v, want %v", c.announcing, took, c.want)
			}
			<-done
			if ran := r.client(2, 2).do(t, "EXISTS k") == ":1\r\n"; ran != c.runs {
				t.Errorf("announcing takes %v: the write has run: %v, want %v", c.announcing, ran, c.runs)
			}
		})
	}
}
