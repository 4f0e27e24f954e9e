package router

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/mvcc"
	"kahuna/raftgroup"
)

// Only the request ID keeps a resent write from being applied twice.
func TestWriteOfUnknownOutcomeIsResentWithItsID(t *testing.T) {
	for name, first := range map[string]struct {
		response rpc.Raw
		err      error
	}{
		"lost":               {err: errResponseLost},
		"uncertain":          {response: rpc.Raw{codeUncertain}},
		"empty":              {},
		"of an unknown kind": {response: rpc.Raw{99}},
		"too short":          {response: rpc.Raw{codeResults}},
		"too long":           {response: op.AppendResult(op.AppendResult(op.AppendResult(rpc.Raw{codeResults}, &done), &done), &done)},
		"with a bad extent":  {response: rpc.Raw{codeSubsumed}},
	} {
		onBothPaths(t, set(lowKey), func(s *scripted, ops []op.Op) {
			s.script(func(_ context.Context, m message) (rpc.Raw, error) {
				switch m.number {
				case 0:
					return first.response, first.err
				case 1:
					return rpc.Raw{codeNotLeader}, nil
				}
				return allAre(m, done)
			})
			s.expectError(name, s.Do(s.ctx, ops), nil)
			s.expectError(name, s.Do(s.ctx, ops), nil)
			got := s.received()
			if len(got) != 4 || got[1].id != got[0].id || got[2].id != got[0].id || got[3].id == got[0].id {
				t.Errorf("after a response that is %s, the leader has received %+v", name, got)
			}
		})
	}
}

// A refusal proves that nothing was changed only if no earlier attempt can have reached a log.
func TestRefusedWrite(t *testing.T) {
	for code, certain := range map[byte]error{
		codeNotLeader: ErrClusterDown, codeStopped: ErrClusterDown, codeNoTimestamp: ErrClusterDown,
		codeQueueFull: ErrTryAgain, codeDiskLow: ErrTryAgain, codeDamaged: ErrFault,
	} {
		for lost, want := range []error{certain, ErrUncertain} {
			onBothPaths(t, set(lowKey), func(s *scripted, ops []op.Op) {
				s.script(func(_ context.Context, m message) (rpc.Raw, error) {
					if m.number < lost {
						return nil, errResponseLost
					}
					return rpc.Raw{code}, nil
				})
				s.expectError("refused", s.Do(s.ctx, ops), want)
				time.Sleep(2 * DefaultTimeout)
				sent := len(s.received())
				time.Sleep(DefaultTimeout)
				synctest.Wait()
				q := s.queue(1, queueWrites)
				q.mu.Lock()
				defer q.mu.Unlock()
				if got := s.received(); len(got) > sent || len(q.free) < slotsMax || lost > 0 && got[sent-1].id != got[0].id {
					t.Errorf("after code %d, the write is still sent, or was sent with another ID", code)
				}
			})
		}
	}
}

func TestEvictedRequestID(t *testing.T) {
	for lost, want := range []error{nil, ErrUncertain} {
		onBothPaths(t, set(lowKey), func(s *scripted, ops []op.Op) {
			s.script(func(_ context.Context, m message) (rpc.Raw, error) {
				switch {
				case m.number < lost:
					return nil, errResponseLost
				case m.id.Incarnation == s.received()[0].id.Incarnation && m.number < 5:
					return allAre(m, op.Result{Status: op.Unknown})
				}
				return allAre(m, done)
			})
			out := s.Do(s.ctx, ops)
			s.expectError("evicted", out, want)
			if sent := len(s.received()); sent != 2 || out[0].Done != (want == nil) {
				t.Errorf("after %d lost responses: %d messages, and the outcome %+v", lost, sent, out[0])
			}
		})
	}
}

// A cancellation has the status Unknown if the partition has forgotten the cancelled request. Its own message was applied.
func TestForgottenRequestIsNoEvictedMessage(t *testing.T) {
	forgotten, release := &op.CancelRequest{Request: op.RequestID{Incarnation: 1, Seq: 1}}, &op.LockRelease{Name: []byte("l"), Owner: []byte("o")}
	for want, ops := range map[int][]op.Op{1: {forgotten, release}, 2: {forgotten}} {
		runScripted(t, oneRange, func(s *scripted) {
			s.script(func(_ context.Context, m message) (rpc.Raw, error) {
				if m.number > 5 {
					return allAre(m, done)
				}
				return EncodeResponse(nil, []op.Result{{Status: op.Unknown}, done}[:len(ops)], nil), nil
			})
			results, err := s.Await(s.ctx, s.queue(1, queueUrgentWrites).put(0, ops, time.Time{}), 0)
			if sent := len(s.received()); err != nil || results[0].Status != op.Unknown || sent != want {
				t.Errorf("%d operations took %d messages, and ended with %+v, %v", len(ops), sent, results, err)
			}
		})
	}
}

// The partition that has taken over the key does not know the request ID, so the write must not go there
// until a last member of the merged partition has reported that it was not applied.
func TestWriteInFlightDuringAMerge(t *testing.T) {
	for name, test := range map[string]struct {
		answer    *op.Result // Of the last members; nil if they have no copy of the table.
		err       error
		successor bool // Whether the write is sent to the partition that has taken over the key.
	}{
		"applied":     {answer: &done},
		"not applied": {answer: &op.Result{Status: op.Moved}, successor: true},
		"unknown":     {err: ErrUncertain},
	} {
		onBothPaths(t, set(highKey), func(s *scripted, ops []op.Op) {
			s.script(func(_ context.Context, m message) (rpc.Raw, error) {
				switch {
				case m.number == 0:
					s.setRanges([]placement.Range{{ID: 1, Epoch: 2}})
					return nil, errResponseLost
				case m.partition != 2:
					return allAre(m, done)
				case test.answer == nil:
					return rpc.Raw{codeNotLeader}, nil
				}
				return allAre(m, *test.answer)
			})
			s.expectError(name, s.Do(s.ctx, ops), test.err)
			if all := s.received(); (all[len(all)-1].partition == 1) != test.successor {
				t.Errorf("%s: the last message went to partition %d", name, all[len(all)-1].partition)
			}
		})
	}
}

// hold makes the leader keep all messages until the function that it returns is called.
func (s *scripted) hold(result func(m message) op.Result) (release func()) {
	released := make(chan struct{})
	s.script(func(ctx context.Context, m message) (rpc.Raw, error) {
		select {
		case <-released:
			return allAre(m, result(m))
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	})
	return func() { close(released) }
}

// fillWindow starts calls until no further message can be sent.
func fillWindow(calls *sync.WaitGroup, call func()) {
	for range windowSize {
		calls.Go(call)
		synctest.Wait()
	}
}

func TestOnlyAnUnsentWriteIsCertainAtItsDeadline(t *testing.T) {
	for _, o := range []op.Op{set(lowKey), &op.Set{Key: []byte(lowKey), Value: make([]byte, 400<<10)}} {
		onBothPaths(t, o, func(s *scripted, ops []op.Op) {
			release := s.hold(func(message) op.Result { return done })
			sent, cancelSent := context.WithCancel(s.ctx)
			var calls sync.WaitGroup
			fillWindow(&calls, func() { s.expectError("sent", s.Do(sent, ops), ErrUncertain) })
			queued, cancel := context.WithTimeout(s.ctx, time.Millisecond)
			defer cancel()
			s.expectError("queued", s.Do(queued, ops), ErrClusterDown)
			cancelSent()
			calls.Wait()
			release()
			synctest.Wait()
			if got := len(s.received()); got != windowSize {
				t.Errorf("the leader has received %d messages, want %d without the withdrawn one", got, windowSize)
			}
		})
	}
}

// A large write gets more time after its deadline, and must not count as withdrawn meanwhile.
func TestLargeWriteInFlightAtItsDeadline(t *testing.T) {
	large := &op.Set{Key: []byte(lowKey), Value: make([]byte, 400<<10)}
	onBothPaths(t, large, func(s *scripted, ops []op.Op) {
		time.AfterFunc(2*time.Millisecond, s.hold(func(message) op.Result { return done }))
		ctx, cancel := context.WithTimeout(s.ctx, time.Millisecond)
		defer cancel()
		s.expectError("in flight", s.Do(ctx, ops), nil)
	})
}

// A dial that blocks ends before the caller's deadline, so the caller learns that nothing was sent.
func TestUnreachableLeaderIsNotUncertain(t *testing.T) {
	runScripted(t, oneRange, func(s *scripted) {
		s.script(func(ctx context.Context, _ message) (rpc.Raw, error) {
			ctx, cancel := raftgroup.UntilSendDeadline(ctx)
			defer cancel()
			<-ctx.Done()
			return nil, rpc.Refuse(ctx.Err())
		})
		// The deadline is not a multiple of the backoff, so that it does not fall on an attempt.
		ctx, cancel := context.WithTimeout(s.ctx, 300*time.Millisecond+time.Microsecond)
		defer cancel()
		s.expectError("unreachable", s.Do(ctx, []op.Op{set(lowKey), set(lowKey)}), ErrClusterDown)
	})
}

func TestReadIsNeverUncertain(t *testing.T) {
	for lost, want := range map[int]error{3: nil, 1000: ErrClusterDown} {
		onBothPaths(t, get(lowKey), func(s *scripted, ops []op.Op) {
			s.script(func(_ context.Context, m message) (rpc.Raw, error) {
				if m.number < lost {
					return nil, errResponseLost
				}
				return allAre(m, done)
			})
			s.expectError("a read", s.Do(s.ctx, ops), want)
		})
	}
}

// A range read is sent outside the forward queues.
func TestCancelledRangeReadIsNotUncertain(t *testing.T) {
	runScripted(t, oneRange, func(s *scripted) {
		s.hold(func(message) op.Result { return done })
		ctx, cancel := context.WithCancel(s.ctx)
		time.AfterFunc(time.Millisecond, cancel)
		s.expectError("cancelled", s.Do(ctx, []op.Op{count}), ErrClusterDown)
	})
}

// The partition applies a request ID once, so two messages with the same ID would lose a write.
func TestWritesThatShareAQueue(t *testing.T) {
	runScripted(t, oneRange, func(s *scripted) {
		released := make(chan struct{})
		s.scriptOps(func(_ message, o op.Op) op.Result {
			<-released
			return op.Result{Int: o.(*op.Incr).Delta}
		})
		var calls sync.WaitGroup
		for i := range int64(2 * windowSize) {
			calls.Go(func() {
				if out := s.Do(s.ctx, []op.Op{&op.Incr{Key: []byte(lowKey), Delta: i}})[0]; out.Err != nil || out.Int != i {
					t.Errorf("write %d has the result of write %d, %v", i, out.Int, out.Err)
				}
			})
			synctest.Wait()
		}
		close(released)
		calls.Wait()
		ids, writes := map[op.RequestID]bool{}, 0
		for _, m := range s.received() {
			ids[m.id] = true
			writes += len(m.ops)
		}
		if len(ids) != len(s.received()) || writes != 2*windowSize {
			t.Errorf("the leader has received %+v", s.received())
		}
	})
}

func TestReadsThatShareAMessageKeepTheirTimestamps(t *testing.T) {
	runScripted(t, oneRange, func(s *scripted) {
		release := s.hold(func(m message) op.Result { return op.Result{TS: m.at} })
		var calls sync.WaitGroup
		for _, at := range []op.Timestamp{5, mvcc.Latest, 6, 7} {
			fillWindow(&calls, func() {
				if out := s.ReadAt(s.ctx, at, []op.Op{get(lowKey)}, true)[0]; out.Err != nil || out.TS != at {
					t.Errorf("a read at %d ran at %d, %v", at, out.TS, out.Err)
				}
			})
		}
		release()
		calls.Wait()
	})
}

func TestMessagesKeepToTheLimitsOfABatch(t *testing.T) {
	large := []op.Op{&op.Set{Key: []byte(lowKey), Value: make([]byte, BatchBytesMax/2+1)}}
	many := make([]op.Op, BatchOpsMax/2+1)
	for i := range many {
		many[i] = set(lowKey)
	}
	for _, ops := range [][]op.Op{large, many} {
		runScripted(t, oneRange, func(s *scripted) {
			release := s.hold(func(message) op.Result { return done })
			var calls sync.WaitGroup
			for range 3 {
				fillWindow(&calls, func() { s.expectError("queued", s.Do(s.ctx, ops), nil) })
			}
			release()
			calls.Wait()
			if got := len(s.received()); got != 3*windowSize {
				t.Errorf("%d batches that each fill half a message were sent in %d", 3*windowSize, got)
			}
		})
	}
}

// A message that waits in the leader's queue would lose its place there if it were sent again.
func TestSlowLeaderGetsEachMessageOnce(t *testing.T) {
	for _, o := range []op.Op{set(lowKey), get(lowKey)} {
		onBothPaths(t, o, func(s *scripted, ops []op.Op) {
			time.AfterFunc(DefaultTimeout-100*time.Millisecond, s.hold(func(message) op.Result { return done }))
			s.expectError("slow", s.Do(s.ctx, ops), nil)
			if got := len(s.received()); got != 1 {
				t.Errorf("a %T was sent %d times", o, got)
			}
		})
	}
}

func TestImpatientCallerDoesNotEndASharedMessage(t *testing.T) {
	for _, o := range []op.Op{set(lowKey), get(lowKey)} {
		runScripted(t, oneRange, func(s *scripted) {
			s.script(func(ctx context.Context, m message) (rpc.Raw, error) {
				if !clock.Pause(ctx, 400*time.Millisecond) {
					return nil, ctx.Err()
				}
				return allAre(m, done)
			})
			var calls sync.WaitGroup
			patient := func() { s.expectError("patient", s.Do(s.ctx, []op.Op{o}), nil) }
			fillWindow(&calls, patient)
			calls.Go(patient)
			// The first deadline is too close for the next message, and the second passes while it is in flight.
			for _, timeout := range []time.Duration{400*time.Millisecond + deadlineMargin/2, 600 * time.Millisecond} {
				calls.Go(func() {
					ctx, cancel := context.WithTimeout(s.ctx, timeout)
					defer cancel()
					err := s.Do(ctx, []op.Op{o, o})[0].Err
					if err == nil || errors.Is(err, ErrUncertain) != (!o.ReadOnly() && timeout == 600*time.Millisecond) {
						t.Errorf("a %T with a timeout of %v ended with %v", o, timeout, err)
					}
				})
			}
			calls.Wait()
			if got := len(s.received()); got != windowSize+1 {
				t.Errorf("the leader has received %d messages with a %T, want %d", got, o, windowSize+1)
			}
		})
	}
}

// The leader drops a write when its last caller has given up.
func TestMessageEndsWithItsLastCaller(t *testing.T) {
	runScripted(t, oneRange, func(s *scripted) {
		ended := make(chan time.Time, 10)
		s.script(func(ctx context.Context, _ message) (rpc.Raw, error) {
			<-ctx.Done()
			ended <- time.Now()
			return nil, ctx.Err()
		})
		began := time.Now()
		ctx, cancel := context.WithTimeout(s.ctx, time.Second)
		defer cancel()
		s.expectError("late", s.Do(ctx, []op.Op{set(lowKey), set(lowKey)}), ErrUncertain)
		time.Sleep(2 * DefaultTimeout)
		if took := (<-ended).Sub(began); took != time.Second || len(s.received()) != 1 {
			t.Errorf("the call ended after %v, and the leader has received %d messages", took, len(s.received()))
		}
	})
}
