package router

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Whoever meets an intent must never abort a transaction that may still commit, or resolve an intent
// against the record.
func TestResolveFollowsTheRecord(t *testing.T) {
	const now = op.Timestamp(1 << 40)
	past, future := now.Add(-60_000), now.Add(60_000)
	primary, other := op.Key([]byte(lowKey)), op.Key([]byte(highKey))
	anchors := []op.Name{primary, other}
	record := func(state op.TxnState) op.Result { return op.Result{Found: true, Txn: &state} }
	committed, aborted := record(op.TxnState{Status: op.TxnCommitted, At: 9}), record(op.TxnState{Status: op.TxnAborted})
	pending := func(deadline op.Timestamp) op.Result {
		return record(op.TxnState{Status: op.TxnPending, Deadline: deadline})
	}
	staging := func(deadline op.Timestamp) op.Result {
		return record(op.TxnState{Status: op.TxnStaging, At: 8, Deadline: deadline, Anchors: anchors})
	}
	part := record(op.TxnState{Status: op.TxnStaging, At: 9, Anchors: anchors[:1]})
	for name, test := range map[string]struct {
		primary, part, decided op.Result // The records, and the result of a push or a decision.
		prewritten             op.Timestamp
		secondLook             bool
		want                   string
	}{
		"committed":                    {primary: committed, want: "commit"},
		"aborted":                      {primary: aborted, want: "remove"},
		"running":                      {primary: pending(future), want: "wait"},
		"past its deadline":            {primary: pending(past), decided: aborted, want: "push remove"},
		"committed before the push":    {primary: pending(past), decided: committed, want: "push commit"},
		"no record at the first look":  {prewritten: past},
		"no record yet":                {prewritten: now, secondLook: true, want: "wait"},
		"no record for long":           {prewritten: past, secondLook: true, decided: aborted, want: "push remove"},
		"staging at the first look":    {primary: staging(future), part: part},
		"all parts":                    {primary: staging(future), part: part, secondLook: true, decided: committed, want: "decide-commit commit"},
		"all parts, but aborted":       {primary: staging(future), part: part, secondLook: true, decided: aborted, want: "decide-commit remove"},
		"all parts, and finished":      {primary: staging(future), part: part, secondLook: true, want: "decide-commit"},
		"a part may still come":        {primary: staging(future), secondLook: true, want: "wait"},
		"a part can no longer come":    {primary: staging(past), secondLook: true, decided: aborted, want: "decide-abort remove"},
		"a part's record is damaged":   {primary: staging(past), part: damaged, secondLook: true, want: "fail"},
		"the record is damaged":        {primary: damaged, prewritten: past, secondLook: true, want: "fail"},
		"a part's record is not known": {primary: staging(past), part: op.Result{Status: op.Collected}, secondLook: true, want: "retry"},
	} {
		runScripted(t, twoRanges, func(s *scripted) {
			var steps []string
			s.scriptOps(func(m message, o op.Op) op.Result {
				switch o := o.(type) {
				case *op.TxnRead:
					if o.Primary.Equal(primary) {
						return test.primary
					}
					if m.at <= now || m.at > op.Timestamp(s.clock.Load()) {
						t.Errorf("%s: a part was read at %d, which does not bar a late one", name, m.at)
					}
					return test.part
				case *op.PushTxn:
					steps = append(steps, "push")
				case *op.DecideTxn:
					steps = append(steps, map[op.Timestamp]string{0: "decide-abort", 9: "decide-commit"}[o.At])
				case *op.Resolve:
					steps = append(steps, map[[2]any]string{{false, op.Timestamp(0)}: "remove", {true, op.Timestamp(9)}: "commit"}[[2]any{o.Committed, o.At}])
				}
				return test.decided
			})
			intent := &op.Intent{Txn: 5, Primary: primary, Name: other, Prewritten: test.prewritten}
			var resolver IntentResolver
			wait, err := resolver.Resolve(s.ctx, s.Router, intent)
			if test.secondLook {
				wait, err = resolver.Resolve(s.ctx, s.Router, intent)
			}
			if wait {
				steps = append(steps, "wait")
			}
			if errors.Is(err, ErrTryAgain) {
				steps = append(steps, "retry")
			} else if err != nil {
				steps = append(steps, "fail")
			}
			if got := strings.Join(steps, " "); got != test.want {
				t.Errorf("%s: the steps are %q, want %q (%v)", name, got, test.want, err)
			}
		})
	}
}

func TestResolveKeepsToOnePartition(t *testing.T) {
	names := []op.Name{op.Key([]byte(otherLowKey)), op.Key([]byte(lowKey)), op.Key([]byte(highKey))}
	for _, listed := range [][]op.Name{names, op.UnlistedIntents()} {
		runScripted(t, twoRanges, func(s *scripted) {
			var resolved []op.Name
			s.scriptOps(func(_ message, o op.Op) op.Result {
				switch o := o.(type) {
				case *op.Resolve:
					resolved = o.Names
				case *op.FindIntents:
					return op.Result{Txn: &op.TxnState{Status: op.TxnPending, Names: names[:2]}}
				}
				return op.Result{Found: true, Txn: &op.TxnState{Status: op.TxnAborted, Names: listed}}
			})
			_, err := new(IntentResolver).Resolve(s.ctx, s.Router, &op.Intent{Txn: 5, Primary: names[2], Name: names[1]})
			if err != nil || !slices.EqualFunc(resolved, []op.Name{names[1], names[0]}, op.Name.Equal) {
				t.Errorf("resolved %v, %v", resolved, err)
			}
		})
	}
}

// blockedBy returns the results of a partition in which a transaction with a record blocks all operations
// for which blocks returns true.
func blockedBy(state op.TxnState, blocks func(m message) bool) func(m message, o op.Op) op.Result {
	return func(m message, o op.Op) op.Result {
		switch {
		case o.Kind() == op.KindTxnRead:
			return op.Result{Found: true, Txn: &state}
		case o.Kind() != op.KindResolve && blocks(m):
			return op.Result{Status: op.Blocked, Intent: &op.Intent{Txn: 5, Primary: op.Key([]byte(lowKey)), Name: op.Key([]byte(lowKey))}}
		}
		return done
	}
}

var running = op.TxnState{Status: op.TxnPending, Deadline: op.MaxTimestamp}

func TestBlockedOperation(t *testing.T) {
	always := func(message) bool { return true }
	runScripted(t, oneRange, func(s *scripted) {
		s.scriptOps(blockedBy(running, always))
		if out := s.Do(s.ctx, []op.Op{set(lowKey)})[0]; !errors.Is(out.Err, ErrTryAgain) || !strings.Contains(out.Err.Error(), "running transaction") {
			t.Errorf("behind a running transaction, Do returned %+v", out)
		}
		s.expectError("a read that waits", s.ReadAt(s.ctx, 7, []op.Op{get(lowKey)}, true), ErrTryAgain)
		for _, out := range [][]op.Outcome{s.Try(s.ctx, []op.Op{set(lowKey)}), s.ReadAt(s.ctx, 7, []op.Op{get(lowKey)}, false)} {
			if out[0].Status != op.Conflict || out[0].Intent == nil {
				t.Errorf("a call that does not wait returned %+v", out)
			}
		}
		s.scriptOps(blockedBy(op.TxnState{Status: op.TxnAborted}, func(m message) bool { return m.number < 2 }))
		if out := s.Try(s.ctx, []op.Op{set(lowKey)})[0]; !out.Done || out.Intent == nil || out.Intent.Txn != 5 {
			t.Errorf("behind an aborted transaction, Try returned %+v", out)
		}
		if out := s.Try(s.ctx, []op.Op{set(lowKey)})[0]; !out.Done || out.Intent != nil {
			t.Errorf("without an intent, Try returned %+v", out)
		}
	})
}

func TestIntentOfAnotherTransactionIsNew(t *testing.T) {
	var seen intentSet
	if name := op.Key([]byte(lowKey)); !seen.add(&op.Intent{Txn: 1, Name: name}) || !seen.add(&op.Intent{Txn: 2, Name: name}) {
		t.Error("the intent counts as seen before")
	}
}

// Each transaction has finished when the read asks for its record, but the next one has an intent by then.
func TestRangeReadOutlastsShortTransactions(t *testing.T) {
	for _, o := range []op.Op{&op.Scan{Limit: 1}, &op.Scan{Limit: 1, ByName: true}, &op.Count{}, &op.CountDatabase{}} {
		runScripted(t, oneRange, func(s *scripted) {
			blocked := 0
			s.scriptOps(blockedBy(op.TxnState{Status: op.TxnCommitted, At: 9}, func(m message) bool {
				if m.at == mvcc.Latest {
					blocked++
				}
				return m.at == mvcc.Latest && blocked < 100
			}))
			if out := s.doRange(o); !out.Succeeded() || blocked != 2 {
				t.Errorf("%T returned %+v after %d reads of the current state", o, out, blocked)
			}
		})
	}
}
