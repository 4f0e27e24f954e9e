package client

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"
)

func helloReply(usualMilli, longestMilli int) string {
	return fmt.Sprintf("*4\r\n+usual-reply-ms\r\n:%d\r\n+longest-reply-ms\r\n:%d\r\n", usualMilli, longestMilli)
}

var (
	fastHello    = helloReply(40, 6000)
	slowHello    = helloReply(36_000, 77_000)
	patientHello = helloReply(40, 26_000) // The timeouts of this server are long.
	refusedHello = "-" + tooManyClients + "\r\n"
)

// serveEstimates is serveLeases with a reply to HELLO. It calls before for each call with a prefix.
func (f *fake) serveEstimates(hello, prefix string, before func()) {
	f.serveLeases(func(call string) string {
		if strings.HasPrefix(call, prefix) {
			before()
		}
		command, _, _ := strings.Cut(call, " ")
		return map[string]string{
			"HELLO": hello, "LOCKEXTEND": ":1\r\n", "BEGIN": ":1\r\n", "COMMIT": ":1\r\n", "EXEC": "*2\r\n:1\r\n:1\r\n",
			"MULTI": "+OK\r\n", "TXNSTATUS": "*2\r\n+committed\r\n:1\r\n",
		}[command]
	})
}

// perform makes a kind of call. d is the wait for a lock, or the timeout of a transaction.
func perform(ctx context.Context, p *Pool, kind string, d time.Duration) (err error) {
	switch kind {
	case "write":
		_, err = p.Set(ctx, "k", "v")
		return err
	case "locks":
		_, err = p.Acquire(ctx, LockRequest{Names: []string{"x", "y"}})
		return err
	case "transaction":
		return p.TxnWith(ctx, TxnOptions{Timeout: d}, func(tx *Tx) error {
			_, err := tx.Set(ctx, "k", "v")
			return err
		})
	}
	release, err := acquireX(ctx, p, kind, d)
	if err != nil {
		return err
	}
	return release(ctx)
}

func TestSilentConnectionCostsSecondsOnAFastCluster(t *testing.T) {
	for _, test := range []struct {
		kind, command string
		d             time.Duration
		seconds       int
	}{
		{"write", "KSET", 0, 30}, // It ignores the estimates.
		{"TTL", "LOCK ", Forever, 8},
		{"TTL", "UNLOCK", 0, 1},
		{"lease", "LOCK ", 0, 6},
		{"lease", "LOCK ", time.Second, 4},
		{"lease", "UNLOCK", 0, 1},
		{"locks", "EXEC", 0, 6},
		{"election", "LOCK ", 0, 8},
		{"election", "KSET", 0, 3 + 1}, // The release finds its reserved connection silent too.
		{"election", "LEASE REVOKE", 0, 1},
		{"transaction", "KSET", 0, 6},
		{"transaction", "COMMIT", 5 * time.Second, 6},
		{"transaction", "KSET", 20 * time.Second, 21},
	} {
		balanced(t, func(t *testing.T, f *fake, n *balancer, p *Pool) {
			f.serveEstimates(fastHello, test.command, func() {
				n.forgotten.Store(cmp.Or(n.forgotten.Load(), n.dialed.Load()))
			})
			err := perform(seconds(t, 60), p, test.kind, test.d)
			right := test.kind == "write" && Uncertain(err) || test.kind != "write" && err == nil
			if took := time.Since(f.began); !right || !about(took, time.Duration(test.seconds)*time.Second) {
				t.Errorf("%v: error %v after %v", test, err, took)
			}
		})
	}
}

func TestEstimatesKeepSlowRequestsAlive(t *testing.T) {
	for _, test := range []struct {
		kind, command string
		repeatable    bool
	}{
		{"write", "KSET", false}, {"transaction", "COMMIT", false}, {"locks", "EXEC", false},
		{"lease", "LOCK ", true}, {"lease", "UNLOCK", true}, {"election", "KSET", true},
	} {
		for _, hello := range []string{slowHello, patientHello, refusedHello} {
			pooled(t, func(t *testing.T, f *fake, p *Pool) {
				f.serveEstimates(hello, test.command, func() { f.stall(slowestTransaction) })
				want := 1
				if test.repeatable && hello == patientHello {
					want = 2
				}
				err := perform(t.Context(), p, test.kind, time.Second)
				if got := len(f.called(test.command)); err != nil || got != want {
					t.Errorf("%v with %q: error %v after %d requests", test, hello, err, got)
				}
			})
		}
	}
}

func TestLongWaitRepeatsASlowGrantOnce(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.serveEstimates(patientHello, "LOCK ", func() { f.stall(slowestTransaction) })
		if err := perform(seconds(t, 60), p, "lease", Forever); err != nil || len(f.called("LOCK ")) != 2 {
			t.Errorf("%v after %q", err, f.called("LOCK "))
		}
	})
}

func TestRequestOutlastsALateSlowdown(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.serveEstimates(fastHello, "EXEC", func() { f.stall(slowestTransaction) })
		time.AfterFunc(5*time.Second, func() { f.serveEstimates(slowHello, "", func() {}) })
		if err := perform(t.Context(), p, "locks", 0); err != nil || time.Since(f.began) < slowestTransaction {
			t.Errorf("%v after %v", err, time.Since(f.began))
		}
	})
}

func TestWriteOutlastsPacketLossOnAFastCluster(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.serveEstimates(fastHello, "KSET", func() { f.stall(29 * time.Second) })
		if err := perform(t.Context(), p, "write", 0); err != nil {
			t.Error(err)
		}
	})
}

func TestTimelyRepliesNeedNoEstimate(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.serveEstimates(fastHello, "LOCK ", func() { f.stall(waitSlice) })
		err := perform(t.Context(), p, "lease", Forever)
		time.Sleep(time.Minute)
		if err != nil || f.called("HELLO") != nil {
			t.Errorf("%v after %q", err, f.called(""))
		}
	})
}

func TestAcquireReplacesASilentIdleConnection(t *testing.T) {
	balanced(t, func(t *testing.T, f *fake, n *balancer, p *Pool) {
		f.serveEstimates(fastHello, "", func() {})
		perform(t.Context(), p, "write", 0)
		time.Sleep(time.Second)
		n.forget()
		if err := perform(t.Context(), p, "TTL", Forever); err != nil || time.Since(f.began) > 3*time.Second {
			t.Errorf("%v after %v", err, time.Since(f.began))
		}
	})
}

func TestRequestsOutlastAStalledServer(t *testing.T) {
	for command, stall := range map[string]time.Duration{
		"PING": 5500 * time.Millisecond, "LOCK ": 8500 * time.Millisecond, "UNLOCK": 9500 * time.Millisecond,
	} {
		pooled(t, func(t *testing.T, f *fake, p *Pool) {
			f.serveLeases(noOverride)
			perform(t.Context(), p, "write", 0)
			time.Sleep(time.Second)
			var resumes time.Time
			f.serveLeases(func(call string) string {
				if resumes.IsZero() && strings.HasPrefix(call, command) {
					resumes = time.Now().Add(stall)
				}
				f.stall(time.Until(resumes))
				return replyTo("HELLO", fastHello)(call)
			})
			if err := perform(t.Context(), p, "lease", time.Second); err != nil {
				t.Errorf("%s: %v", command, err)
			}
		})
	}
}

// slowlyConnecting returns a pool whose connections take some time, except those of the test's first instant.
func (f *fake) slowlyConnecting(d time.Duration) *Pool {
	o := f.options()
	o.Addrs = append(o.Addrs, "other")
	o.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if time.Since(f.began) > 0 && !sleep(ctx, d) {
			return nil, ctx.Err()
		}
		return f.options().Dial(ctx, network, addr)
	}
	return NewPool(o)
}

func TestReleaseKeepsItsConnectionIfNewOnesAreSlow(t *testing.T) {
	for _, connecting := range []time.Duration{1200 * time.Millisecond, time.Minute} {
		bubble(t, func(t *testing.T, f *fake) {
			p := f.slowlyConnecting(connecting)
			f.serveEstimates(fastHello, "UNLOCK", func() { f.stall(5 * time.Second) })
			if err := perform(t.Context(), p, "TTL", 0); err != nil || len(f.called("UNLOCK")) != 1 {
				t.Errorf("connections take %v: error %v after %q", connecting, err, f.called("UNLOCK"))
			}
			p.Close()
			time.Sleep(time.Minute) // A question outlasts the pool.
		})
	}
}

func TestLateGrantArrivesHoweverSlowNewConnectionsAre(t *testing.T) {
	const wait = time.Second
	for connecting := time.Duration(0); connecting <= 3*time.Second; connecting += 100 * time.Millisecond {
		bubble(t, func(t *testing.T, f *fake) {
			p := f.slowlyConnecting(connecting)
			granted := time.Now().Add(wait + waitSlack - 100*time.Millisecond)
			f.serveEstimates(fastHello, "LOCK ", func() { f.stall(time.Until(granted)) })
			if _, err := acquireX(t.Context(), p, "TTL", wait); err != nil || len(f.called("LOCK ")) != 1 {
				t.Errorf("connections take %v: error %v after %q", connecting, err, f.called("LOCK "))
			}
			p.Close()
			time.Sleep(time.Minute) // A question outlasts the pool.
		})
	}
}

func TestUnansweredQuestionShortensNoRequest(t *testing.T) {
	for _, test := range []struct {
		kind, command string
		reply         time.Duration
	}{{"TTL", "LOCK ", 7 * time.Second}, {"election", "LEASE REVOKE", 14 * time.Second}} {
		pooled(t, func(t *testing.T, f *fake, p *Pool) {
			f.serveLeases(func(call string) string {
				if strings.HasPrefix(call, test.command) || strings.HasPrefix(call, "HELLO") {
					f.stall(test.reply)
				}
				return replyTo("LOCKEXTEND", ":1\r\n")(call)
			})
			if err := perform(t.Context(), p, test.kind, waitSlice); err != nil || len(f.called(test.command)) != 1 {
				t.Errorf("%v: error %v after %q", test, err, f.called(test.command))
			}
		})
	}
}

func TestRepetitionConnectsMoreSlowlyThanTheQuestion(t *testing.T) {
	for _, command := range []string{"LOCK ", "UNLOCK"} {
		for _, ping := range []time.Duration{1100 * time.Millisecond, 3 * time.Second} {
			pooled(t, func(t *testing.T, f *fake, p *Pool) {
				asked := false
				f.serveLeases(func(call string) string {
					asked = asked || strings.HasPrefix(call, "HELLO")
					if !asked && strings.HasPrefix(call, command) {
						f.stall(4500 * time.Millisecond)
					}
					if asked && call == "PING" {
						f.stall(ping)
					}
					return cmp.Or(replyTo("HELLO", fastHello)(call), replyTo("LOCKEXTEND", ":1\r\n")(call))
				})
				if err := perform(t.Context(), p, "lease", time.Second); err != nil {
					t.Errorf("%s with a PING of %v: %v", command, ping, err)
				}
			})
		}
	}
}
