package commands

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/wait"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// interfering is a Backend that calls a function before it returns each result.
type interfering struct {
	*fake
	during func()
}

func (b interfering) Do(ctx context.Context, ops []op.Op) []op.Outcome {
	defer b.during()
	return b.fake.Do(ctx, ops)
}

func (b interfering) Transact(ctx context.Context, job *coord.Job) (coord.Outcome, error) {
	defer b.during()
	return b.fake.Transact(ctx, job)
}

// scriptedWaits is a KeyWaits whose attempts the test makes.
type scriptedWaits struct {
	fakeKeyWaits
	reserved []bool // for the first attempt
	first    wait.TryResult
	try      func(reserved []bool) wait.TryResult
	tryLast  func() wait.TryResult
	done     func(error)
}

func (w *scriptedWaits) TryKeys(_ context.Context, c wait.KeyCommand) (wait.Block, error) {
	if w.reserved == nil {
		w.reserved = make([]bool, len(c.Keys))
	}
	w.try = func(reserved []bool) wait.TryResult { return c.Try(c.Keys[:len(reserved)], reserved) }
	w.tryLast = func() wait.TryResult { return c.TryLast(c.Keys) }
	w.first = w.try(w.reserved)
	if w.first == wait.Complete {
		return nil, nil
	}
	return func(_ context.Context, done func(error)) { w.done = done }, nil
}

// A client that has gone takes nothing and gets no reply, whenever it leaves. The rest of its
// pipeline does not run.
func TestPopForClientThatHasGone(t *testing.T) {
	const state = "LRANGE k 0 -1;LRANGE to 0 -1;ZRANGE z 0 -1 WITHSCORES;EXISTS later"
	for _, pop := range []string{
		"BLPOP k 0", "BRPOP none k 0", "BLMPOP 0 1 k LEFT COUNT 2", "BLMPOP 0 2 none k RIGHT COUNT 2",
		"BZPOPMAX z 0", "BZMPOP 0 2 none z MIN COUNT 2", "BLMOVE k to LEFT RIGHT 0", "BRPOPLPUSH k to 0",
	} {
		for _, when := range []string{"during a slow first attempt", "before the wake-up", "during the pop", "before the reply"} {
			synctest.Test(t, func(t *testing.T) {
				r := newFixture(command.Limits{})
				c, b, waits := r.client(1, 2), r.blocking(2), &scriptedWaits{}
				var gone atomic.Bool
				var want string
				b.s.Conn.Gone, r.KeyWaits = gone.Load, waits
				fill := func() {
					c.send(lines("RPUSH k a b c;RPUSH to c x a;ZADD z 1.5 a 2 b inf c")...)
					want = c.send(lines(state)...)
				}
				if when == "during a slow first attempt" {
					fill()
					r.Backend = interfering{r.fake, func() { time.Sleep(200 * time.Millisecond); gone.Store(true) }}
					b.serve(pop + ";SET later 1")
				} else {
					b.serve(pop + ";SET later 1")
					fill()
					gone.Store(when == "before the wake-up")
					r.Backend = interfering{r.fake, func() { gone.CompareAndSwap(false, when == "during the pop") }}
					if got := waits.try(waits.reserved); got != wait.Complete {
						t.Fatalf("%s: the attempt returned %d", pop, got)
					}
					gone.Store(true)
					waits.done(nil)
				}
				<-b.busy
				r.Backend = r.fake
				if got := c.send(lines(state)...); got != want || b.sent != "" || !b.s.closing {
					t.Errorf("%s, gone %s: sent %q, closing %v, left %q, want %q", pop, when, b.sent, b.s.closing, got, want)
				}
			})
		}
	}
}

// As in Redis, a command that does not wait is answered after the client has closed its sending half.
func TestPromptPopAfterHalfClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(command.Limits{}).blocking(1)
		b.s.Conn.Gone = func() bool { return true }
		b.serve("RPUSH k a;BLPOP k 0;PING")
		b.want(t, ":1\r\n*2\r\n$1\r\nk\r\n$1\r\na\r\n+PONG\r\n")
	})
}

// A stopping server closes the connection of a blocked client without a reply.
func TestBlockedCommandAtStop(t *testing.T) {
	for _, line := range []string{"BRPOP k 0", "BZPOPMIN k 0", "BLMOVE k to LEFT LEFT 0", "LOCK l p 1000 WAIT 5000", "KCHANGES a BLOCK 0"} {
		synctest.Test(t, func(t *testing.T) {
			r := newFixture(command.Limits{})
			r.send(t, "LOCK l o 60000")
			b := r.blocking(2)
			b.serve(line + ";PING")
			b.s.block.suspended.ctx.cancel(errors.New("the server is closed"))
			<-b.busy
			if b.sent != "" || !b.s.closing {
				t.Errorf("%s: sent %q, closing %v", line, b.sent, b.s.closing)
			}
		})
	}
}

// An attempt takes from the first key that has elements, and nothing if that key is reserved. A key
// of another type is an error only before the command has blocked.
func TestPopAttempt(t *testing.T) {
	const high, low = "*2\r\n$4\r\nhigh\r\n$1\r\nh\r\n", "*2\r\n$3\r\nlow\r\n$1\r\nl\r\n"
	wrongType := "-" + command.StatusText[op.WrongType] + "\r\n"
	for _, test := range []struct {
		fill     string
		reserved []bool
		blocked  bool
		result   wait.TryResult
		reply    string
	}{
		{"RPUSH low l;RPUSH high h", []bool{false, false}, true, wait.Complete, high},
		{"RPUSH low l;RPUSH high h", []bool{false, true}, true, wait.Complete, high},
		{"RPUSH low l;RPUSH high h", []bool{true, false}, true, wait.Reserved, ""},
		{"RPUSH low l", []bool{true, false}, true, wait.Complete, low},
		{"RPUSH low l", []bool{true, true}, false, wait.Reserved, ""},
		{"RPUSH low l", []bool{false}, true, wait.Empty, ""},
		{"RPUSH low l;SET high text", []bool{false, false}, true, wait.Complete, low},
		{"SET high text", []bool{false}, true, wait.Empty, ""},
		{"RPUSH low l;SET high text", []bool{false, false}, false, wait.Complete, wrongType},
		{"SET high text", []bool{true, true}, false, wait.Complete, wrongType},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newFixture(command.Limits{})
			c, b, waits := r.client(1, 2), r.blocking(2), &scriptedWaits{}
			r.KeyWaits = waits
			if test.blocked {
				b.serve("BLPOP high low high 0")
				c.send(lines(test.fill)...)
				waits.first = waits.try(test.reserved)
			} else {
				c.send(lines(test.fill)...)
				waits.reserved = test.reserved
				b.serve("BLPOP high low high 0")
			}
			if waits.done != nil {
				waits.done(nil)
			}
			<-b.busy
			if want := cmp.Or(test.reply, "*-1\r\n"); waits.first != test.result || b.sent != want {
				t.Errorf("%+v: the attempt returned %d and sent %q", test, waits.first, b.sent)
			}
		})
	}
}

// oneEntry is a Backend that runs an op.Multi, or returns a given outcome for it.
type oneEntry struct {
	*fake
	outcome *op.Outcome
}

func (b oneEntry) Do(ctx context.Context, ops []op.Op) []op.Outcome {
	if b.outcome != nil {
		return []op.Outcome{*b.outcome}
	}
	results, done, err := fakeLeaseBackend{b.fake}.Atomic(ctx, op.MultiOf(ops[0]).Ops, nil)
	return []op.Outcome{{Done: done, Sub: results, Err: err}}
}

// An attempt on the last key takes nothing while an earlier key exists. It is repeated only if it has
// certainly changed nothing.
func TestPopOfLastKey(t *testing.T) {
	for _, test := range []struct {
		fill    string
		outcome *op.Outcome
		result  wait.TryResult
		reply   string
	}{
		{"RPUSH low l", nil, wait.Complete, "*2\r\n$3\r\nlow\r\n$1\r\nl\r\n"},
		{"RPUSH low l;RPUSH high h", nil, wait.Reserved, "*-1"},
		{"RPUSH low l;RPUSH middle m", nil, wait.Reserved, "*-1"},
		{"SET low text", nil, wait.Reserved, "*-1"},
		{"PING", nil, wait.Empty, "*-1"},
		{"PING", &op.Outcome{Err: router.ErrParted}, wait.Reserved, "*-1"},
		{"PING", &op.Outcome{Err: router.ErrTooLarge}, wait.Reserved, "*-1"},
		{"PING", &op.Outcome{Status: op.TooLarge}, wait.Reserved, "*-1"},
		{"PING", &op.Outcome{Err: router.ErrUncertain}, wait.Complete, "-UNCERTAIN"},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newFixture(command.Limits{})
			c, b, waits := r.client(1, 2), r.blocking(2), &scriptedWaits{}
			r.KeyWaits = waits
			b.serve("BLPOP high middle low 0")
			c.send(lines(test.fill)...)
			r.Backend = oneEntry{r.fake, test.outcome}
			got := waits.tryLast()
			waits.done(nil)
			<-b.busy
			if got != test.result || !strings.HasPrefix(b.sent, test.reply) {
				t.Errorf("%+v: the attempt returned %d and sent %q", test, got, b.sent)
			}
		})
	}
}

// overtaken is a Backend that calls a function before an operation outside a transaction or snapshot.
type overtaken struct {
	*fake
	before func()
}

func (b overtaken) Do(ctx context.Context, ops []op.Op) []op.Outcome {
	b.before()
	return b.fake.Do(ctx, ops)
}

// A woken command selects its key on a snapshot. It goes on waiting if the key loses its elements before
// the pop.
func TestKeyChangesBeforeWokenPop(t *testing.T) {
	for change, want := range map[string]wait.TryResult{"LPOP low": wait.Empty, "SET low text": wait.Empty, "RPUSH high h": wait.Complete} {
		synctest.Test(t, func(t *testing.T) {
			r := newFixture(command.Limits{})
			c, b, waits := r.client(1, 2), r.blocking(2), &scriptedWaits{}
			r.KeyWaits = waits
			b.serve("BLPOP high low 0")
			c.do(t, "RPUSH low l")
			r.Backend = overtaken{r.fake, func() {
				r.Backend = r.fake
				c.do(t, change)
			}}
			got := waits.try([]bool{true, false})
			waits.done(nil)
			<-b.busy
			if got != want || strings.Contains(b.sent, "low") != (want == wait.Complete) {
				t.Errorf("after %s, the attempt returned %d and sent %q", change, got, b.sent)
			}
		})
	}
}

// A blocked move delivers any element. A destination of the wrong type ends it and moves nothing.
func TestBlockedMove(t *testing.T) {
	for _, test := range []struct{ before, push, want, left string }{
		{"PING", `RPUSH from ""`, "$0\r\n\r\n", ":0\r\n"},
		{"PING", `RPUSH from "-a\r\nb"`, "$5\r\n-a\r\nb\r\n", ":0\r\n"},
		{"SET to text", "RPUSH from a", "-" + command.StatusText[op.WrongType] + "\r\n", ":1\r\n"},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newFixture(command.Limits{})
			c, b := r.client(1, 2), r.blocking(2)
			c.do(t, test.before)
			b.serve("BLMOVE from to LEFT LEFT 0")
			c.do(t, test.push)
			b.want(t, test.want)
			if got := c.do(t, "LLEN from"); got != test.left {
				t.Errorf("after %s, LLEN is %q", test.push, got)
			}
		})
	}
}
