package client

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// feedServers are the servers a and b, whose KWATCH and KCHANGES commands the test answers.
type feedServers struct {
	t     *testing.T
	pool  *Pool
	calls chan feedCall
	dials atomic.Int64
	down  atomic.Bool
}

// feedCall is a command, preceded by the name of its server.
type feedCall struct {
	line string
	conn net.Conn
}

func (c feedCall) reply(format string, args ...any) {
	fmt.Fprintf(c.conn, format+"\r\n", args...)
	synctest.Wait()
}

// event answers a READ.
func (c feedCall) event(tag, position int, changes, err string) {
	c.reply("*1\r\n*4\r\n+%d\r\n:%d\r\n%s\r\n%s", tag, position, changes, err)
}

const oneChange, noChange, noError = "*1\r\n*3\r\n:15\r\n+k\r\n:1", "*0", "$-1"

func withFeedServers(t *testing.T, test func(f *feedServers)) {
	synctest.Test(t, func(t *testing.T) {
		f := &feedServers{t: t, calls: make(chan feedCall, 1000)}
		f.pool = NewPool(Options{Addrs: []string{"a", "b"}, Dial: f.dial})
		defer f.pool.Close()
		test(f)
	})
}

func (f *feedServers) dial(_ context.Context, _, addr string) (net.Conn, error) {
	if f.down.Load() {
		return nil, net.ErrClosed
	}
	f.dials.Add(1)
	time.Sleep(time.Millisecond)
	ours, theirs := net.Pipe()
	go func() {
		for in := bufio.NewReader(theirs); ; {
			args, err := request(in)
			if err != nil {
				return
			}
			if len(args) == 3 && args[1] == "READ" && args[2] == millis(nextSlice()) {
				args[2] = "slice"
			}
			if strings.HasPrefix(args[0], "K") {
				f.calls <- feedCall{addr + " " + strings.Join(args, " "), theirs}
			} else if args[len(args)-1] == "wrong" {
				io.WriteString(theirs, "-WRONGPASS no\r\n")
			} else {
				io.WriteString(theirs, "+OK\r\n")
			}
		}
	}()
	return ours, nil
}

// want returns the next command, which must arrive within 50 ms.
func (f *feedServers) want(line string) (c feedCall) {
	f.t.Helper()
	select {
	case c = <-f.calls:
	case <-time.After(50 * time.Millisecond):
	}
	if c.line != line {
		f.t.Fatalf("got the command %q, want %q", c.line, line)
	}
	return c
}

// watch starts a watch, whose consumer stalls until the test takes its result.
func (f *feedServers) watch(ctx context.Context, prefix string, since int64) <-chan error {
	results := make(chan error)
	go func() {
		for _, err := range f.pool.Watch(ctx, prefix, since) {
			select {
			case results <- err:
			case <-f.t.Context().Done():
				return
			}
		}
	}()
	synctest.Wait()
	return results
}

// first starts the watch x, and returns the blocked READ.
func (f *feedServers) first() (<-chan error, feedCall) {
	x := f.watch(f.t.Context(), "x", 10)
	f.want("a KWATCH OPEN KEEP").reply("+OK")
	f.want("a KWATCH ADD 1 x SINCE 10").reply(":10")
	return x, f.want("a KWATCH READ slice")
}

// interrupt expects a command while a READ is blocked, answers both, and returns the next READ.
func (f *feedServers) interrupt(line, reply string) feedCall {
	f.t.Helper()
	f.want(line).reply("*0\r\n%s", reply)
	return f.want("a KWATCH READ slice")
}

func TestWatchesShareAConnection(t *testing.T) {
	withFeedServers(t, func(f *feedServers) {
		x, _ := f.first()
		ctx, cancel := context.WithCancel(f.t.Context())
		defer cancel()
		y := f.watch(ctx, "y", 10)
		f.interrupt("a KWATCH ADD 2 y SINCE 10", ":10").event(1, 20, oneChange, noError)
		read := f.want("a KWATCH READ slice")
		time.Sleep(consumerTime) // x stalls.
		read.reply("*0")
		f.want("a KWATCH CANCEL 1").reply(":1")
		f.want("a KWATCH READ slice").event(2, 30, oneChange, noError)
		if err := <-y; err != nil {
			f.t.Fatal(err)
		}
		f.want("a KWATCH READ slice")
		<-x
		f.interrupt("a KWATCH ADD 3 x SINCE 20", ":20")
		cancel()
		f.interrupt("a KWATCH CANCEL 2", ":1").event(3, 20, noChange, "+ERR the history was collected")
		if x, y := <-x, <-y; !errors.Is(x, ErrCollected) || !errors.Is(y, context.Canceled) || f.dials.Load() != 1 {
			f.t.Errorf("the watches ended with %v and %v on %d connections", x, y, f.dials.Load())
		}
	})
}

func TestWatchesLeaveASilentConnection(t *testing.T) {
	withFeedServers(t, func(f *feedServers) {
		x, read := f.first()
		for _, part := range []string{"*1", "*4", "+1\r\n:50\r\n*0\r\n$-1"} {
			time.Sleep(repeatPatience - time.Second)
			read.reply("%s", part)
		}
		f.want("a KWATCH READ slice")
		time.Sleep(repeatPatience)
		f.want("b KWATCH OPEN KEEP").reply("+OK")
		f.want("b KWATCH ADD 1 x SINCE 50")
		f.pool.Close()
		if err := <-x; !errors.Is(err, ErrClosed) {
			f.t.Error(err)
		}
	})
}

func TestNewWatchLeavesASilentConnectionWithTheOthers(t *testing.T) {
	withFeedServers(t, func(f *feedServers) {
		f.first()
		time.Sleep(time.Second)
		f.watch(f.t.Context(), "y", 10)
		f.want("a KWATCH ADD 2 y SINCE 10")
		f.want("a KWATCH READ slice")
		time.Sleep(repeatPatience - time.Second)
		f.want("b KWATCH OPEN KEEP")
	})
}

func TestOpenGetsTheTimeOfAPing(t *testing.T) {
	withFeedServers(t, func(f *feedServers) {
		f.watch(f.t.Context(), "x", 10)
		f.want("a KWATCH OPEN KEEP")
		time.Sleep(dialTimeoutDefault)
		open := f.want("b KWATCH OPEN KEEP")
		time.Sleep(dialTimeoutDefault - time.Millisecond)
		open.reply("+OK")
		f.want("b KWATCH ADD 1 x SINCE 10")
	})
}

func TestTransientErrorMovesASettledConnection(t *testing.T) {
	withFeedServers(t, func(f *feedServers) {
		f.first()
		f.watch(f.t.Context(), "y", 10)
		f.interrupt("a KWATCH ADD 2 y SINCE 10", "-CLUSTERDOWN")
		read := f.interrupt("a KWATCH ADD 3 y SINCE 10", ":10")
		time.Sleep(settleTime)
		read.event(3, 10, noChange, "+CLUSTERDOWN")
		f.want("b KWATCH OPEN KEEP")
	})
}

func TestOnlyAStartedWatchOutlastsAnOutage(t *testing.T) {
	withFeedServers(t, func(f *feedServers) {
		_, read := f.first()
		f.down.Store(true)
		read.conn.Close()
		began := time.Now()
		if err := <-f.watch(f.t.Context(), "y", 10); !Unchanged(err) || time.Since(began).Truncate(time.Second) != reachTimeout {
			f.t.Errorf("a new watch ended after %v with %v", time.Since(began), err)
		}
		time.Sleep(time.Minute)
		f.down.Store(false)
		time.Sleep(pauseMax)
		f.want("b KWATCH OPEN KEEP").reply("+OK")
		f.want("b KWATCH ADD 1 x SINCE 10").reply(":10")
		time.Sleep(settleTime)
		f.want("b KWATCH READ slice").conn.Close()
		f.want("a KWATCH OPEN KEEP") // The backoff has started over.
	})
}

func TestWatchBeyondTheLimitGetsItsOwnConnection(t *testing.T) {
	withFeedServers(t, func(f *feedServers) {
		x, _ := f.first()
		y := f.watch(f.t.Context(), "y", 10)
		f.want("a KWATCH ADD 2 y SINCE 10")
		shared := f.want("a KWATCH READ slice")
		shared.reply("*0\r\n-ERR too many watches")
		f.want("a KWATCH OPEN KEEP").reply("+OK")
		f.want("a KWATCH ADD 1 y SINCE 10").reply(":10")
		f.want("a KWATCH READ slice").event(1, 20, oneChange, noError)
		shared.event(1, 20, oneChange, noError)
		if err := errors.Join(<-x, <-y); err != nil || f.dials.Load() != 2 {
			f.t.Errorf("%v on %d connections", err, f.dials.Load())
		}
	})
}

func TestHugePrefixGetsItsOwnConnection(t *testing.T) {
	withFeedServers(t, func(f *feedServers) {
		f.first()
		huge := strings.Repeat("x", sharedPrefixMax+1)
		result := f.watch(f.t.Context(), huge, 10)
		f.want("a KWATCH OPEN KEEP").reply("+OK")
		f.want("a KWATCH ADD 1 " + huge + " SINCE 10").reply("-ERR too many watches")
		if err := <-result; !refused(err) { // Another private connection would not help.
			f.t.Error(err)
		}
	})
}

func TestRefusedOpenEndsTheWatch(t *testing.T) {
	withFeedServers(t, func(f *feedServers) {
		result := f.watch(f.t.Context(), "x", 10)
		f.want("a KWATCH OPEN KEEP").reply("-NOAUTH")
		if err := <-result; !refused(err) || len(f.calls) > 0 {
			f.t.Errorf("the watch ended with %v after %d further commands", err, len(f.calls))
		}
	})
}

func TestWatchesShareAnUnsentStart(t *testing.T) {
	withFeedServers(t, func(f *feedServers) {
		f.first()
		ctx, cancel := context.WithCancel(f.t.Context())
		f.watch(ctx, "y", 0)
		f.watch(f.t.Context(), "y", 0)
		cancel() // The request outlives its first watch.
		f.watch(f.t.Context(), "y", 0)
		shared := f.want("a KCHANGES y")
		forbidden := f.watch(f.t.Context(), "forbidden", 0)
		f.watch(f.t.Context(), "allowed", 0)
		f.want("a KCHANGES forbidden").reply("-NOPERM")
		if err := <-forbidden; !refused(err) {
			f.t.Error(err)
		}
		f.interrupt("a KWATCH ADD 2 allowed", ":40")
		shared.reply("*2\r\n:30\r\n*0")
		started := 0
		for len(f.calls) > 0 {
			started += strings.Count((<-f.calls).line, " y SINCE 30")
		}
		if started != 2 {
			f.t.Errorf("%d watches have the shared position, want 2", started)
		}
	})
}

func TestOnlyWatchesThatBeginTogetherShareAStart(t *testing.T) {
	withFeedServers(t, func(f *feedServers) {
		f.down.Store(true)
		f.watch(f.t.Context(), "early", 0)
		began := time.Now()
		ctx, cancel := context.WithTimeout(f.t.Context(), time.Second)
		defer cancel()
		for _, result := range []<-chan error{f.watch(ctx, "x", 0), f.watch(ctx, "y", 0)} {
			if err := <-result; !Unchanged(err) || time.Since(began) != time.Second {
				f.t.Errorf("a watch with a deadline of 1s ended after %v with %v", time.Since(began), err)
			}
		}
		f.watch(f.t.Context(), "early", 0)
		time.Sleep(startShareTime)
		if _, first := f.pool.starter.join(f.t.Context(), &feedCursor{}); !first {
			f.t.Error("a later watch waits for the retries of an earlier one")
		}
	})
}

func TestWatchYieldsTheErrorOfAnEndedContext(t *testing.T) {
	pooled(t, func(t *testing.T, _ *fake, p *Pool) {
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(errEnough)
		var last error
		for _, last = range p.Watch(ctx, "k", 0) {
		}
		if last != context.Canceled {
			t.Errorf("the watch ended with %v", last)
		}
	})
}

func TestInterruptedWatchIsUncertain(t *testing.T) {
	withFeedServers(t, func(f *feedServers) {
		closed, _ := f.first()
		err := <-f.watch(seconds(f.t, 1), "y", 10)
		if !Uncertain(err) || !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, os.ErrDeadlineExceeded) {
			f.t.Errorf("at its deadline, the watch ended with %v", err)
		}
		f.pool.Close()
		if err := <-closed; !Uncertain(err) || !errors.Is(err, ErrClosed) {
			f.t.Errorf("in a closed pool, the watch ended with %v", err)
		}
	})
}

func TestWatchThatEndsInAnOutageIsUnchanged(t *testing.T) {
	for _, since := range []int64{0, 10} {
		withFeedServers(t, func(f *feedServers) {
			f.down.Store(true)
			ctx, cancel := context.WithCancel(f.t.Context())
			shared, closed := f.watch(ctx, "x", since), f.watch(f.t.Context(), "y", since)
			time.Sleep(time.Second)
			alone := f.watch(ctx, "z", since)
			cancel()
			if err := <-shared; !Unchanged(err) || !errors.Is(err, context.Canceled) {
				f.t.Errorf("since %d, one of two watches ended with %v", since, err)
			}
			if err := <-alone; !Unchanged(err) || !errors.Is(err, context.Canceled) || !errors.Is(err, net.ErrClosed) {
				f.t.Errorf("since %d, a cancelled watch ended with %v", since, err)
			}
			f.pool.Close()
			if err := <-closed; !Unchanged(err) || !errors.Is(err, net.ErrClosed) {
				f.t.Errorf("since %d, the watch of a closed pool ended with %v", since, err)
			}
		})
	}
}

func TestWatchIsUncertainSoonAfterALostConnection(t *testing.T) {
	for outage, uncertain := range map[time.Duration]bool{reachTimeout - time.Second: true, reachTimeout + 2*pauseMax: false} {
		withFeedServers(t, func(f *feedServers) {
			results, read := f.first()
			time.Sleep(settleTime)
			f.down.Store(true)
			read.conn.Close()
			time.Sleep(outage)
			f.pool.Close()
			if err := <-results; Uncertain(err) != uncertain || Unchanged(err) == uncertain {
				f.t.Errorf("after an outage of %v, the watch ended with %v", outage, err)
			}
		})
	}
}

func TestWatchConnectsWithTheValuesOfItsContext(t *testing.T) {
	type key struct{}
	withFeedServers(t, func(f *feedServers) {
		f.pool.o.GetPassword = func(ctx context.Context) (string, error) {
			if ctx.Value(key{}) == nil {
				return "", errors.New("the context has no credentials")
			}
			return "secret", nil
		}
		f.watch(context.WithValue(f.t.Context(), key{}, true), "x", 10)
		f.want("a KWATCH OPEN KEEP")
	})
}

func TestMuxDoesNotConnectAfterTheLastWatch(t *testing.T) {
	withFeedServers(t, func(f *feedServers) {
		f.down.Store(true)
		ctx, cancel := context.WithCancel(f.t.Context())
		results := f.watch(ctx, "x", 10)
		cancel()
		<-results
		f.down.Store(false)
		time.Sleep(pauseMax)
		if n := f.dials.Load(); n != 0 {
			f.t.Errorf("the pool opened %d connections", n)
		}
	})
}

func TestWatchesWithAPasswordFunctionShareNoStart(t *testing.T) {
	type key struct{}
	withFeedServers(t, func(f *feedServers) {
		f.pool.o.GetPassword = func(ctx context.Context) (string, error) {
			if ctx.Value(key{}) == nil {
				return "", errEnough
			}
			return "secret", nil
		}
		f.watch(f.t.Context(), "x", 0)
		f.watch(context.WithValue(f.t.Context(), key{}, true), "y", 0)
		f.want("a KCHANGES y")
	})
}

// fastClockContext reaches its deadline an hour early, as one of a mock clock can.
type fastClockContext struct{ context.Context }

func (c fastClockContext) Deadline() (time.Time, bool) {
	deadline, bounded := c.Context.Deadline()
	return deadline.Add(time.Hour), bounded
}

func TestStartingWatchEndsWithAContextOnAnotherClock(t *testing.T) {
	withFeedServers(t, func(f *feedServers) {
		f.down.Store(true)
		began := time.Now()
		err := <-f.watch(fastClockContext{seconds(f.t, 1)}, "x", 0)
		if took := time.Since(began); took != time.Second || !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
			f.t.Errorf("the watch ended after %v with %v", took, err)
		}
	})
}

func TestWatchConnectsItselfIfTheMuxGetsNoValidPassword(t *testing.T) {
	for failures, failure := range map[int64]error{2: errEnough, 1: nil} { // After an error, the mux tries the other address.
		withFeedServers(t, func(f *feedServers) {
			var calls atomic.Int64
			f.pool.o.GetPassword = func(context.Context) (string, error) {
				if calls.Add(1) <= failures {
					return "wrong", failure
				}
				return "secret", nil
			}
			f.watch(f.t.Context(), "x", 10)
			f.want("a KWATCH OPEN KEEP").reply("+OK")
			f.want("a KWATCH ADD 2 x SINCE 10").reply(":10")
			f.want("a KWATCH READ slice")
			f.watch(f.t.Context(), "y", 10)
			f.want("a KWATCH ADD 3 y SINCE 10") // The connection is the shared one.
		})
	}
}

func TestWatchEndsIfItsOwnPasswordIsWrong(t *testing.T) {
	withFeedServers(t, func(f *feedServers) {
		f.pool.o.GetPassword = func(context.Context) (string, error) { return "wrong", nil }
		if err := <-f.watch(f.t.Context(), "x", 10); !refused(err) || f.dials.Load() != 2 {
			f.t.Errorf("the watch ended with %v after %d connections", err, f.dials.Load())
		}
	})
}

func TestShortWatchDividesItsTimeAmongTheAddresses(t *testing.T) {
	withFeedServers(t, func(f *feedServers) {
		f.pool.o.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr == "a" {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return f.dial(ctx, network, addr)
		}
		f.watch(f.t.Context(), "long", 10) // The shared connection waits for a.
		short := f.watch(seconds(f.t, 1), "x", 10)
		time.Sleep(time.Second / 2)
		f.want("b KWATCH OPEN KEEP").reply("+OK")
		f.want("b KWATCH ADD 1 x SINCE 10").reply(":10")
		f.want("b KWATCH READ slice")
		if err := <-short; !errors.Is(err, context.DeadlineExceeded) {
			f.t.Error(err)
		}
		f.want("b KWATCH CANCEL 1")
	})
}

func TestOnlyAShortWatchAvoidsTheSharedConnection(t *testing.T) {
	withFeedServers(t, func(f *feedServers) {
		for _, timeout := range []time.Duration{5 * time.Second, 6 * time.Second} {
			ctx, cancel := context.WithTimeout(f.t.Context(), timeout)
			defer cancel()
			f.watch(ctx, "x", 10)
			f.want("a KWATCH OPEN KEEP")
		}
		f.watch(f.t.Context(), "y", 10)
		if len(f.calls) > 0 || f.dials.Load() != 2 {
			f.t.Errorf("the watches have opened %d connections, want 2", f.dials.Load())
		}
	})
}

func TestWatchOfAPoolWithoutAddressesDoesNotStart(t *testing.T) {
	p := NewPool(Options{})
	cursor := &feedCursor{mux: p.watches, query: []string{"x"}}
	if _, err := cursor.nextPage(t.Context()); err == nil || p.starter.last != nil {
		t.Errorf("the watch began its request, and ended with %v", err)
	}
}
