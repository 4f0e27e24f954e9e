package commands

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

func fixedReplyTimes() ReplyTimes {
	return ReplyTimes{Usual: 40 * time.Millisecond, Longest: 6 * time.Second}
}

func (c *client) wantReplyTimes(t *testing.T, usual, longest int) {
	t.Helper()
	want := fmt.Sprintf("usual-reply-ms\r\n:%d\r\n$16\r\nlongest-reply-ms\r\n:%d\r\n", usual, longest)
	if got := c.do(t, "HELLO 2 REPLYTIME"); !strings.HasSuffix(got, want) {
		t.Errorf("got %q, want the suffix %q", got, want)
	}
}

func TestReplyTimesCoverThePausedCommandsOfTheUser(t *testing.T) {
	paused(t, func(r *fixture) {
		r.replyTimes = fixedReplyTimes
		writer, same, other := r.blocking(1), r.client(2, 2), r.client(3, 2)
		other.do(t, "ACL SETUSER other on >secret -@all")
		other.do(t, "AUTH other secret")
		same.do(t, "CLIENT PAUSE 10000 WRITE")
		writer.serve("SET k v")
		time.Sleep(4 * time.Second)
		same.wantReplyTimes(t, 8000, 8000)
		other.wantReplyTimes(t, 40, 6000)
		time.Sleep(7 * time.Second)
		writer.want(t, "+OK\r\n")
		same.wantReplyTimes(t, 40, 6000)
		if got := same.do(t, "HELLO 2"); strings.Contains(got, "reply-ms") {
			t.Errorf("HELLO without the option returns %q", got)
		}
	})
}

func TestReplyTimesCoverARunningCommand(t *testing.T) {
	for name, usual := range map[string]int{"echo": 2000, "monitor": 40} { // MONITOR is administrative.
		paused(t, func(r *fixture) {
			r.replyTimes = fixedReplyTimes
			row := r.Table.Find([]byte(name))
			row.Arity = 1
			row.Direct = func(h command.Host) {
				time.Sleep(time.Second)
				r.client(2, 2).wantReplyTimes(t, usual, 6000)
				sessionOf(h).directExecution.w.SimpleString("OK")
			}
			if got := r.client(1, 2).do(t, name); got != "+OK\r\n" {
				t.Errorf("%s returns %q", name, got)
			}
		})
	}
}

func TestReplyTimesCoverAWaitOnlyAfterItsTimeout(t *testing.T) {
	paused(t, func(r *fixture) {
		r.replyTimes = fixedReplyTimes
		r.Open(command.Conn{ID: 1}).block.blocked.Store(&blockedCommand{ctx: newWaitContext(3 * time.Second)})
		c := r.client(2, 2)
		time.Sleep(2 * time.Second)
		c.wantReplyTimes(t, 40, 6000)
		time.Sleep(2 * time.Second)
		c.wantReplyTimes(t, 2000, 6000)
	})
}

func TestReplyTimesIgnoreAClientThatDoesNotRead(t *testing.T) {
	paused(t, func(r *fixture) {
		r.replyTimes = fixedReplyTimes
		observer := r.client(2, 2)
		var w resp.Writer
		checks := 0
		s := r.Open(command.Conn{ID: 1, Flush: func() error {
			time.Sleep(time.Minute)
			observer.wantReplyTimes(t, 40, 6000)
			checks++
			w.Reset()
			return nil
		}})
		r.Table.Find([]byte("ping")).Direct = func(command.Host) {
			time.Sleep(time.Second)
			observer.wantReplyTimes(t, 2000, 6000)
			checks++
			w.SimpleString("PONG")
		}
		pipeline := []Request{{Args: [][]byte{[]byte("ECHO"), make([]byte, sendBytes)}}, {Args: [][]byte{[]byte("PING")}}}
		for range 2 {
			s.Serve(t.Context(), pipeline, &w)
		}
		if checks != 4 {
			t.Errorf("%d checks ran, want 4", checks)
		}
	})
}

func TestReplyTimesIgnoreAWaitThatHasItsOutcome(t *testing.T) {
	paused(t, func(r *fixture) {
		r.replyTimes = fixedReplyTimes
		s := r.Open(command.Conn{ID: 1, Suspend: func(func(error)) func() { return func() {} }})
		begin := func(_ context.Context, done func(op.Outcome)) { done(op.Outcome{}) }
		s.block.suspend(&execution{ctx: t.Context(), w: new(resp.Writer)}, time.Second, begin, &blockedCommand{})
		time.Sleep(time.Minute)
		r.client(2, 2).wantReplyTimes(t, 40, 6000)
	})
}
