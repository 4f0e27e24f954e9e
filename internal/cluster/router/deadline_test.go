package router

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"kahuna/internal/cluster/pace"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

const slowSync = 900 * time.Millisecond

func blockedByTxn(id op.TxnID) op.Result {
	return op.Result{Status: op.Blocked, Intent: &op.Intent{Txn: id, Name: op.Key([]byte(lowKey)), Primary: op.Key([]byte(highKey))}}
}

// scriptIntents makes each write take a time. An operation on a key meets the intents of some committed transactions in turn.
func (s *scripted) scriptIntents(write time.Duration, intents op.TxnID) {
	s.scriptOps(func(_ message, o op.Op) op.Result {
		if !o.ReadOnly() {
			time.Sleep(write)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		switch o.(type) {
		case *op.TxnRead:
			return op.Result{Found: true, Txn: &op.TxnState{Status: op.TxnCommitted, At: 1}}
		case *op.Resolve:
			intents--
		default:
			if intents > 0 {
				return blockedByTxn(intents)
			}
		}
		return done
	})
}

func TestWriteBehindIntentsHasTheTimeOfASlowCluster(t *testing.T) {
	for name, test := range map[string]struct {
		sync, within time.Duration
		intents      op.TxnID
		done         bool
	}{
		"slow disks":         {slowSync, time.Minute, 3, true},
		"endless contention": {slowSync, 2 * time.Minute, 1000, false},
		"a backlog":          {time.Millisecond, DefaultTimeout, 3, false},
	} {
		runScripted(t, oneRange, func(s *scripted) {
			s.Pace().Set(pace.Reading{Sync: test.sync})
			s.scriptIntents(5*slowSync, test.intents)
			began := time.Now()
			out := s.Do(s.ctx, []op.Op{set(lowKey)})[0]
			if took := time.Since(began); out.Done != test.done || took > test.within {
				t.Errorf("%s: the write ended after %v with %v", name, took, out.Err)
			}
			time.Sleep(time.Minute)
		})
	}
}

// The partition without a leader has the key, or the record of an intent on the key.
func TestOutageOfASlowClusterFailsAtTheRequestTimeout(t *testing.T) {
	for _, key := range []string{highKey, lowKey} {
		runScripted(t, twoRanges, func(s *scripted) {
			s.Pace().Set(pace.Reading{Sync: slowSync})
			s.script(func(_ context.Context, m message) (rpc.Raw, error) {
				if m.partition == 1 {
					return allAre(m, blockedByTxn(1))
				}
				return rpc.Raw{codeNotLeader}, nil
			})
			began := time.Now()
			out := s.Do(s.ctx, []op.Op{set(key)})[0]
			if took := time.Since(began); !errors.Is(out.Err, ErrClusterDown) || took > DefaultTimeout {
				t.Errorf("the write of %q ended after %v with %v", key, took, out.Err)
			}
		})
	}
}

// scriptRunningCommit makes reads wait for an intent, and writes for a latch, until the leader is lost.
func (s *scripted) scriptRunningCommit(delay, lostAfter time.Duration) {
	began := time.Now()
	s.script(func(_ context.Context, m message) (rpc.Raw, error) {
		time.Sleep(delay)
		switch {
		case time.Since(began) > lostAfter:
			return rpc.Raw{codeNotLeader}, nil
		case m.ops[0].Kind() == op.KindTxnRead:
			return allAre(m, op.Result{Found: true, Txn: &running})
		case m.ops[0].ReadOnly():
			return allAre(m, blockedByTxn(1))
		}
		return allAre(m, op.Result{Status: op.Again})
	})
}

// With these delays, the deadline falls into each call of a round.
func TestBlockedOperationReportsAnOutageOnlyIfThereIsOne(t *testing.T) {
	for _, o := range []op.Op{&op.Get{Key: []byte(lowKey)}, set(lowKey)} {
		for delay := time.Millisecond; delay < 200*time.Millisecond; delay += 13 * time.Millisecond {
			for lostAfter, want := range map[time.Duration]error{time.Second: ErrClusterDown, time.Hour: ErrTryAgain} {
				runScripted(t, oneRange, func(s *scripted) {
					s.scriptRunningCommit(delay, lostAfter)
					err := s.Do(s.ctx, []op.Op{o})[0].Err
					wasInFlight := !o.ReadOnly() && errors.Is(err, ErrUncertain)
					if !errors.Is(err, want) && !wasInFlight {
						t.Errorf("with a delay of %v and a leader for %v, %T ended with %v", delay, lostAfter, o, err)
					}
					time.Sleep(time.Minute)
				})
			}
		}
	}
}

func TestTimeoutErrorStatesTheTimeWaited(t *testing.T) {
	for name, test := range map[string]struct {
		o               op.Op
		caller, atLeast time.Duration
	}{
		"a deadline that moves": {set(lowKey), time.Hour, 2 * DefaultTimeout},
		"an earlier deadline":   {set(highKey), 2 * time.Second, 2 * time.Second},
		"a range":               {&op.Count{}, 2 * time.Second, 2 * time.Second},
	} {
		runScripted(t, oneRange, func(s *scripted) {
			s.Pace().Set(pace.Reading{Sync: slowSync})
			began := time.Now()
			lose := func() {
				s.script(func(context.Context, message) (rpc.Raw, error) { return rpc.Raw{codeNotLeader}, nil })
			}
			if test.atLeast > DefaultTimeout {
				s.scriptIntents(slowSync, 1000)
				time.AfterFunc(test.atLeast, lose)
			} else {
				lose()
			}
			ctx, cancel := context.WithTimeout(s.ctx, test.caller)
			defer cancel()
			err := s.Do(ctx, []op.Op{test.o})[0].Err
			took := time.Since(began).Round(100 * time.Millisecond)
			if err == nil || took < test.atLeast || !strings.Contains(err.Error(), " "+took.String()) {
				t.Errorf("%s: the call ended after %v with %v", name, took, err)
			}
			time.Sleep(time.Minute)
		})
	}
}

func TestReadThatDoesNotWaitStopsAtTheNextIntent(t *testing.T) {
	for intents, want := range map[op.TxnID]op.Status{1: op.OK, 2: op.Conflict} {
		runScripted(t, oneRange, func(s *scripted) {
			s.scriptIntents(time.Millisecond, intents)
			if out := s.Try(s.ctx, []op.Op{&op.Version{Name: op.Key([]byte(lowKey))}})[0]; out.Err != nil || out.Status != want {
				t.Errorf("behind %d intents, the read ended with %+v", intents, out)
			}
		})
	}
}

// An intent without a record may be that of a slow commit, or of a coordinator that has failed.
func TestRecordHasTheTimeOfASlowCommit(t *testing.T) {
	runScripted(t, oneRange, func(s *scripted) {
		s.Pace().Set(pace.Reading{Sync: slowSync})
		for age, want := range map[time.Duration]bool{10 * slowSync: true, RecordDelay + s.Pace().Commit(): false} {
			intent := &op.Intent{Prewritten: op.Timestamp(s.clock.Load()).Add(-age.Milliseconds() - 1)}
			if got, err := mayCreateRecord(s.ctx, s.Router, intent); got != want || err != nil {
				t.Errorf("after %v, mayCreateRecord returned %v, %v", age, got, err)
			}
		}
	})
}
