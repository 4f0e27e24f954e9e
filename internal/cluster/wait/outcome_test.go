package wait

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/cluster/pace"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/partition/locktable"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/ship"
	"kahuna/internal/guard"
	"kahuna/internal/net/rpc"
	"kahuna/internal/net/rpc/rpctest"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

var (
	wanted          = &op.LockAcquire{Name: []byte("l"), Owner: []byte("me"), TTLMilli: 1000}
	grant           = op.Result{Done: true, Int: 77}
	turn            = locktable.Woken.Result()
	errResponseLost = errors.New("the response was lost")
)

// scriptedLeader is another node at which a Service waits for the lock wanted.
type scriptedLeader struct {
	diskFull bool
	s        *Service
	// attempt responds to a call or a watch. ctx ends with the attempt's timeout or its cancellation.
	attempt func(ctx context.Context, number int) (rpc.Raw, error)
	// acquire, unless it is nil, responds to an ordinary write that acquires the lock.
	acquire func() (rpc.Raw, error)
	// logged is what the cancellation of a call finds in the log, and renewed is the result of renewing that grant.
	logged, renewed op.Result
	// history has the results of reads. The last one is repeated.
	history []op.Result

	// unreachable makes the leader refuse updates and writes, as if they had not arrived.
	unreachable atomic.Bool
	// noTime makes the allocation of timestamps fail.
	noTime atomic.Bool
	// updateTime is how long an update takes to arrive.
	updateTime time.Duration
	// flags is the response to a keyRequest.
	flags []byte

	call                              atomic.Pointer[lockRequest] // The last one.
	attempts, pages, releases, leaves atomic.Int32
	cancels                           sync.Map // The function that ends an attempt, by waiter number, or 0 for a direct call.
	results                           chan waitResult
}

const scriptedNow = op.Timestamp(1 << 40)

// damaged stands for a read that fails with an error.
var damaged = op.Result{Status: op.BadSettings}

func (l *scriptedLeader) Next(context.Context, int) (op.Timestamp, error) {
	if l.noTime.Load() {
		return 0, partition.ErrNoTimestamp
	}
	return scriptedNow, nil
}

func (l *scriptedLeader) NextForEntry(ctx context.Context, n int, _ *guard.Notice) (op.Timestamp, guard.Answers, error) {
	first, err := l.Next(ctx, n)
	return first, nil, err
}

func respond(res op.Result) (rpc.Raw, error) {
	return router.EncodeResponse(nil, []op.Result{res}, nil), nil
}

func withScriptedLeader(t *testing.T, test func(t *testing.T, l *scriptedLeader)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		l := &scriptedLeader{history: []op.Result{{TS: scriptedNow}}, results: make(chan waitResult, 100)}
		net, began := rpctest.NewNetwork("self", "leader"), time.Now()
		l.listen(ctx, net.Start("leader").Endpoint)
		mono, noReplica := func() time.Duration { return time.Since(began) }, func(uint32) *partition.Replica { return nil }
		endpoint := net.Start("self").Endpoint
		r := router.New(ctx, router.DefaultConfig(), router.Deps{
			Table: router.NewTable("self", noReplica, mono), Endpoint: endpoint, Timestamps: l, CheckDisk: func(o op.Op) error {
				if l.diskFull && !o.ReadOnly() {
					return router.ErrTryAgain
				}
				return nil
			},
			MergedInto: noReplica,
		})
		r.SetRoutes(&placement.State{Version: op.Newest, Ranges: []placement.Range{{ID: 1, Replicas: []string{"leader"}}}}, 1)
		r.SetHint(1, "leader")
		l.s = New(ctx, "self", Deps{Router: r, Shipper: ship.New(r, endpoint), Endpoint: endpoint, Replica: noReplica, Mono: mono})
		defer r.Close()
		defer l.s.Close()
		defer cancel()
		test(t, l)
	})
}

// begin starts an attempt, and returns the function that waits for its response.
func (l *scriptedLeader) begin(ctx context.Context, waiter uint64, timeout time.Duration) func() (rpc.Raw, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	l.cancels.Store(waiter, cancel)
	number := int(l.attempts.Add(1))
	return func() (rpc.Raw, error) {
		defer cancel()
		return l.attempt(ctx, number)
	}
}

func (l *scriptedLeader) cancel(waiter uint64) {
	if cancel, ok := l.cancels.Load(waiter); ok {
		cancel.(context.CancelFunc)()
	}
}

func (l *scriptedLeader) listen(running context.Context, e *rpc.Endpoint) {
	lockMethod.Handle(e, func(ctx context.Context, req lockRequest) (rpc.Raw, error) {
		l.call.Store(&req)
		response, err := l.begin(ctx, 0, req.timeout)()
		return response, cmp.Or(ctx.Err(), err) // A caller that has given up gets no response.
	})
	leaveMethod.Handle(e, func(context.Context, leaveRequest) (rpc.Empty, error) {
		l.leaves.Add(1)
		return rpc.Empty{}, nil
	})
	updateMethod.Handle(e, func(_ context.Context, req updateRequest) (rpc.Empty, error) {
		if l.unreachable.Load() {
			return rpc.Empty{}, rpc.Refuse(errResponseLost)
		}
		time.Sleep(l.updateTime)
		for _, w := range req.waiters {
			response := l.begin(running, w.number, w.timeout)
			go func() {
				encoded, _ := response()
				l.results <- waitResult{w.number, encoded}
			}()
		}
		for _, number := range req.cancelled {
			l.cancel(number)
		}
		return rpc.Empty{}, nil
	})
	keysMethod.Handle(e, func(context.Context, keyRequest) (rpc.Raw, error) { return l.flags, nil })
	pollMethod.Handle(e, func(ctx context.Context, req pollRequest) (pollResponse, error) {
		select {
		case result := <-l.results:
			return pollResponse{result}, nil
		case <-time.After(req.timeout):
			return nil, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	})
	read := func(_ context.Context, body []byte) ([]byte, error) {
		if bytes.Contains(body, op.Append(nil, &op.LockInfo{Name: []byte{0}})) { // A probe of the leader monitor.
			return respond(op.Result{})
		}
		page := l.history[min(int(l.pages.Add(1)), len(l.history))-1]
		if page.Status == damaged.Status {
			return router.EncodeResponse(nil, nil, mvcc.ErrDamaged), nil
		}
		return respond(page)
	}
	rpctest.Handle(e, rpc.Read, read)
	rpctest.Handle(e, rpc.ReadForUser, read)
	rpctest.Handle(e, rpc.Write, l.handleWrite)
}

func (l *scriptedLeader) handleWrite(_ context.Context, body []byte) ([]byte, error) {
	has := func(o op.Op) bool { return bytes.Contains(body, op.Append(nil, o)) }
	renewal := op.LockRenew(*wanted)
	renewal.Token = op.Timestamp(grant.Int)
	switch call := l.call.Load(); {
	case l.unreachable.Load():
		return nil, rpc.Refuse(errResponseLost)
	case call != nil && has(&op.CancelRequest{Request: call.id}):
		return respond(l.logged)
	case has(&renewal):
		return respond(l.renewed)
	case has(op.ReleaseGrant(wanted, &grant)):
		l.releases.Add(1)
	case has(wanted) && l.acquire != nil:
		return l.acquire()
	}
	return respond(op.Result{})
}

// wait waits for the lock until a timeout. Its first attempt is a call.
func (l *scriptedLeader) wait(ctx context.Context, timeout time.Duration) op.Outcome {
	return l.await(ctx, timeout, Lock{Waited: time.Millisecond})
}

// await is wait with options.
func (l *scriptedLeader) await(ctx context.Context, timeout time.Duration, options Lock) op.Outcome {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	got := make(chan op.Outcome, 1)
	options.Acquire = wanted
	l.s.AwaitLock(ctx, options, func(out op.Outcome) { got <- out })
	return <-got
}

// afterEnd responds with a result a moment after the attempt has timed out or was cancelled.
func afterEnd(ctx context.Context, res op.Result) (rpc.Raw, error) {
	<-ctx.Done()
	time.Sleep(2 * time.Millisecond)
	return respond(res)
}

// after returns a function that responds with a result after a delay.
func after(delay time.Duration, res op.Result) func() (rpc.Raw, error) {
	return func() (rpc.Raw, error) {
		time.Sleep(delay)
		return respond(res)
	}
}

func TestLogDecidesALostCall(t *testing.T) {
	later := op.Result{Done: true, Int: grant.Int + 1}
	for name, test := range map[string]struct {
		lost, err       error
		logged, renewed op.Result
		token           int64
	}{
		"granted":             {lost: errResponseLost, logged: grant, renewed: grant, token: grant.Int},
		"granted and expired": {lost: errResponseLost, logged: grant, err: router.ErrUncertain},
		"not granted":         {lost: errResponseLost, token: later.Int},
		"forgotten":           {lost: errResponseLost, logged: op.Result{Status: op.Unknown}, err: router.ErrUncertain},
		"never sent":          {lost: rpc.Refuse(errResponseLost), logged: op.Result{Status: op.Unknown}, token: later.Int},
	} {
		withScriptedLeader(t, func(t *testing.T, l *scriptedLeader) {
			l.logged, l.renewed, l.acquire = test.logged, test.renewed, after(0, later)
			l.attempt = func(_ context.Context, number int) (rpc.Raw, error) {
				if number == 1 {
					return nil, test.lost
				}
				return respond(turn)
			}
			if out := l.wait(t.Context(), time.Minute); out.Int != test.token || !errors.Is(out.Err, test.err) {
				t.Errorf("%s: the wait ended with %v and the token %d", name, out.Err, out.Int)
			}
		})
	}
}

// onBothTransports runs a test in which the leader responds with last to a call, and one in which it does so to a watch.
func onBothTransports(t *testing.T, last func(ctx context.Context) (rpc.Raw, error), test func(t *testing.T, l *scriptedLeader)) {
	for retries := range 2 {
		withScriptedLeader(t, func(t *testing.T, l *scriptedLeader) {
			l.attempt = func(ctx context.Context, number int) (rpc.Raw, error) {
				if number <= retries {
					return respond(op.Result{Status: op.Again})
				}
				return last(ctx)
			}
			test(t, l)
		})
	}
}

// onBothWrites runs a test in which the leader takes some time to commit a call, and one in which it takes
// that time for the write that follows a watch.
func onBothWrites(t *testing.T, delay time.Duration, res op.Result, test func(t *testing.T, l *scriptedLeader)) {
	for _, watches := range []bool{false, true} {
		withScriptedLeader(t, func(t *testing.T, l *scriptedLeader) {
			l.logged, l.acquire = res, after(delay, res)
			l.attempt = func(ctx context.Context, number int) (rpc.Raw, error) {
				switch {
				case !watches:
					return l.acquire()
				case number == 1:
					return respond(op.Result{Status: op.Again})
				}
				return respond(turn)
			}
			test(t, l)
		})
	}
}

func TestGrantInFlightAtTheDeadlineIsReturned(t *testing.T) {
	onBothWrites(t, 2*time.Second, grant, func(t *testing.T, l *scriptedLeader) {
		if out := l.wait(t.Context(), time.Second); out.Int != grant.Int || out.Err != nil {
			t.Errorf("the wait ended with %v and the token %d", out.Err, out.Int)
		}
	})
}

func TestGrantAfterTheDeadlineHasTheTimeOfASlowCluster(t *testing.T) {
	for sync, want := range map[time.Duration]error{time.Millisecond: router.ErrUncertain, 900 * time.Millisecond: nil} {
		onBothWrites(t, 4500*time.Millisecond, grant, func(t *testing.T, l *scriptedLeader) {
			l.s.router.Pace().Set(pace.Reading{Sync: sync})
			if out := l.wait(t.Context(), 10*time.Millisecond); out.Done != (want == nil) || !errors.Is(out.Err, want) {
				t.Errorf("with syncs of %v, the wait ended with %v, granted %v", sync, out.Err, out.Done)
			}
		})
	}
}

func TestSliceThatIsWokenEarlyAtItsEndWritesNothing(t *testing.T) {
	withScriptedLeader(t, func(t *testing.T, l *scriptedLeader) {
		l.attempt = func(ctx context.Context, _ int) (rpc.Raw, error) { return afterEnd(ctx, locktable.WokenEarly.Result()) }
		l.acquire = after(0, grant)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		got := make(chan op.Outcome, 1)
		l.s.AwaitLock(ctx, Lock{Acquire: wanted, Waited: time.Hour, Keep: true}, func(out op.Outcome) { got <- out })
		if out := <-got; out.Done || out.Err != nil || l.leaves.Load() > 0 {
			t.Errorf("the slice ended with %v, granted %v, and has left the queue %d times", out.Err, out.Done, l.leaves.Load())
		}
	})
}

func TestGrantToACancelledWaitIsReleased(t *testing.T) {
	for name, test := range map[string]struct {
		res      op.Result
		releases int32
		err      error
	}{
		"no grant":                  {err: router.ErrTryAgain},
		"a grant":                   {res: grant, releases: 1, err: router.ErrUncertain},
		"a hold that the owner had": {res: op.Result{Done: true, Found: true, Int: grant.Int}, err: router.ErrUncertain},
	} {
		onBothWrites(t, 2*time.Second, test.res, func(t *testing.T, l *scriptedLeader) {
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(time.Second, cancel)
			began := time.Now()
			out := l.wait(ctx, time.Hour)
			took := time.Since(began)
			time.Sleep(3 * time.Second)
			if out.Done || !errors.Is(out.Err, test.err) || l.releases.Load() != test.releases || took > 2*time.Second+router.BackoffMax {
				t.Errorf("%s: after %v, the wait ended with %v, granted %v, and %d releases", name, took, out.Err, out.Done, l.releases.Load())
			}
		})
	}
}

// The position of an owner that has given up would delay the owners behind it.
func TestTimedOutCallLeavesTheQueue(t *testing.T) {
	withScriptedLeader(t, func(t *testing.T, l *scriptedLeader) {
		l.attempt = func(ctx context.Context, _ int) (rpc.Raw, error) { return afterEnd(ctx, op.Result{}) }
		if out := l.wait(t.Context(), time.Second); out.Done || out.Err != nil || l.call.Load().keep || l.attempts.Load() != 1 {
			t.Errorf("the wait ended with %v, granted %v, after %d attempts and the call %+v", out.Err, out.Done, l.attempts.Load(), l.call.Load())
		}
	})
}

// An owner that left the queue between two slices could be passed.
func TestLongWaitStaysInTheQueue(t *testing.T) {
	withScriptedLeader(t, func(t *testing.T, l *scriptedLeader) {
		l.attempt = func(ctx context.Context, number int) (rpc.Raw, error) {
			switch number {
			case 1:
				return afterEnd(ctx, op.Result{})
			case 2: // One failure does not end the wait.
				return router.EncodeResponse(nil, nil, partition.ErrNoTimestamp), nil
			}
			return respond(turn)
		}
		l.acquire = after(0, grant)
		if out := l.wait(t.Context(), time.Hour); !out.Done || !l.call.Load().keep || l.leaves.Load() > 0 {
			t.Errorf("the wait ended with %v, granted %v, and has left the queue %d times", out.Err, out.Done, l.leaves.Load())
		}
	})
}

// An error status ends the wait. So does a wait of the owner in another mode, which must keep its position.
func TestFinalAnswerEndsTheWait(t *testing.T) {
	for _, res := range []op.Result{{Status: op.WrongType}, locktable.Superseded.Result()} {
		onBothTransports(t, func(context.Context) (rpc.Raw, error) { return respond(res) }, func(t *testing.T, l *scriptedLeader) {
			out := l.wait(t.Context(), time.Second)
			if out.Status != res.Status || out.Found != res.Found || l.attempts.Load() > 2 || res.Found && l.leaves.Load() > 0 {
				t.Errorf("after %d attempts and %d leaves, the wait ended with %+v", l.attempts.Load(), l.leaves.Load(), out)
			}
		})
	}
}

func TestNoWaitOnAFullDisk(t *testing.T) {
	withScriptedLeader(t, func(t *testing.T, l *scriptedLeader) {
		l.attempt = func(context.Context, int) (rpc.Raw, error) { return respond(grant) }
		l.diskFull = true
		if out := l.wait(t.Context(), time.Second); !errors.Is(out.Err, router.ErrTryAgain) || l.attempts.Load() > 0 {
			t.Errorf("the wait ended with %v after %d attempts", out.Err, l.attempts.Load())
		}
	})
}

// The request gets one outcome, and not a second one when the leader's result arrives after all.
func TestTurnLongAfterTheDeadlineIsGivenUp(t *testing.T) {
	withScriptedLeader(t, func(t *testing.T, l *scriptedLeader) {
		l.attempt = func(ctx context.Context, number int) (rpc.Raw, error) {
			if number == 1 {
				return respond(op.Result{Status: op.Again})
			}
			time.Sleep(2 * router.DefaultTimeout)
			return respond(turn)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		got := make(chan op.Outcome, 9)
		l.s.WaitThen(ctx, wanted, func(out op.Outcome) { got <- out })
		out := <-got
		l.leaves.Store(0)
		time.Sleep(4 * router.DefaultTimeout)
		if len(got) > 0 || !errors.Is(out.Err, router.ErrClusterDown) || l.leaves.Load() != 1 {
			t.Errorf("the wait ended with %v and %d further outcomes, and then left the queue %d times", out.Err, len(got), l.leaves.Load())
		}
	})
}

// The last attempt, which does not wait, fails too. Only an attempt that may have arrived makes that uncertain.
func TestLeaderThatBecomesUnreachable(t *testing.T) {
	for lost, want := range map[error]error{nil: router.ErrClusterDown, errResponseLost: router.ErrUncertain} {
		withScriptedLeader(t, func(t *testing.T, l *scriptedLeader) {
			l.attempt = func(context.Context, int) (rpc.Raw, error) {
				l.unreachable.Store(true)
				response, _ := respond(op.Result{Status: op.Again})
				return response, lost
			}
			if out := l.wait(t.Context(), time.Second); !errors.Is(out.Err, want) {
				t.Errorf("after an attempt that ended with %v, the wait ended with %v, want %v", lost, out.Err, want)
			}
		})
	}
}

func TestLastingRefusalEndsTheWait(t *testing.T) {
	for refusal, want := range map[error]error{locktable.ErrTooManyWaiters: router.ErrTryAgain, partition.ErrNoTimestamp: router.ErrClusterDown} {
		refuse := func(context.Context) (rpc.Raw, error) { return router.EncodeResponse(nil, nil, refusal), nil }
		onBothTransports(t, refuse, func(t *testing.T, l *scriptedLeader) {
			if out := l.wait(t.Context(), 2*router.DefaultTimeout); !errors.Is(out.Err, want) {
				t.Errorf("after %q, the wait ended with %v", refusal, out.Err)
			}
		})
	}
}

// A command blocks, or passes over a key, only if a read has shown that the key has no elements.
func TestFailedReadDoesNotShowAnAbsentKey(t *testing.T) {
	withScriptedLeader(t, func(t *testing.T, l *scriptedLeader) {
		l.history = []op.Result{{Status: op.Collected}}
		req := keyRequest{typ: op.TypeList, keys: []string{"k"}, at: scriptedNow}
		for _, leader := range []string{"leader", ""} { // Without a leader, the reads end with an error.
			l.s.router.SetRoutes(&placement.State{Version: op.Newest, Ranges: []placement.Range{{ID: 1}}}, 2)
			l.s.router.SetHint(1, leader)
			ctx := t.Context()
			confirmed, _ := l.s.keys.confirmAbsent(ctx, req, []byte{keyReserved})
			if flags := append(confirmed, l.s.keys.readAt(ctx, req)...); !bytes.Equal(flags, []byte{keyReserved, keyReserved}) {
				t.Errorf("the flags are %v", flags)
			}
		}
	})
	q := keyQuery{flags: []byte{keyFree, keyAbsent, keyFilled}}
	q.discardReads()
	if !bytes.Equal(q.flags, []byte{keyFree, keyReserved, keyReserved}) {
		t.Errorf("without a confirmation, the flags are %v", q.flags)
	}
}
