package router

import (
	"context"
	"errors"
	"slices"
	"testing"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

var count = &op.Count{Space: op.SpaceKey}

func alwaysDone(message, op.Op) op.Result { return done }

// The read behind a rejected write has a result, but that result is from before the write.
func TestRejectionRepeatsTheLaterOperations(t *testing.T) {
	runScripted(t, oneRange, func(s *scripted) {
		s.scriptOps(func(m message, o op.Op) op.Result {
			if m.number == 0 && o.Kind() == op.KindDelete {
				return op.Result{Status: op.Again}
			}
			return op.Result{Int: int64(m.number)}
		})
		out := s.Do(s.ctx, []op.Op{set(lowKey), &op.Delete{Key: []byte(lowKey)}, get(lowKey)})
		s.expectOps("Set Delete Get, Delete Get")
		if out[0].Int != 0 || out[1].Int != 1 || out[2].Int != 1 {
			t.Errorf("the outcomes are %+v", out)
		}
	})
}

func TestSmallOperationDoesNotPassALargeOne(t *testing.T) {
	large := &op.Set{Key: []byte(lowKey), Value: make([]byte, BatchBytesMax/2+1)}
	runScripted(t, oneRange, func(s *scripted) {
		s.scriptOps(alwaysDone)
		s.expectError("in two batches", s.Do(s.ctx, []op.Op{large, large, get(lowKey)}), nil)
		s.expectOps("Set, Set Get")

		s.script(func(context.Context, message) (rpc.Raw, error) { return rpc.Raw{codeQueueFull}, nil })
		if out := s.DoFirstRun(s.ctx, []op.Op{large, large, get(lowKey)}, nil); len(out) != 1 {
			t.Errorf("a run whose first batch has failed has %d outcomes", len(out))
		}
		s.expectOps("Set")
	})
}

func TestRangeOperationKeepsItsPlace(t *testing.T) {
	runScripted(t, oneRange, func(s *scripted) {
		s.scriptOps(alwaysDone)
		s.expectError("around a count", s.Do(s.ctx, []op.Op{set(lowKey), count, get(lowKey)}), nil)
		s.expectOps("Set, Count, Get")
	})
}

func TestRunEndsAtAnotherPartitionOrARange(t *testing.T) {
	runScripted(t, twoRanges, func(s *scripted) {
		s.scriptOps(alwaysDone)
		for want, runs := range map[int][][]op.Op{
			1: {{set(lowKey), set(highKey), set(lowKey)}, {set(lowKey), count}, {count, set(lowKey)}},
			2: {{set(lowKey), set(otherLowKey), set(highKey)}},
		} {
			for i, ops := range runs {
				if out := s.DoFirstRun(s.ctx, ops, nil); len(out) != want {
					t.Errorf("run %d has %d operations, want %d", i, len(out), want)
				}
			}
		}
	})
}

func TestOversizedOperationKeepsItsPlace(t *testing.T) {
	push := &op.ListPush{Key: []byte(lowKey), Elements: [][]byte{{1}}}
	huge := &op.ListPush{Key: []byte(lowKey), Elements: [][]byte{make([]byte, EntryBytesMax)}}
	for o, want := range map[op.Op]string{push: "ListPush Get, Delete, Get, Count", huge: "Delete, Get, Count"} {
		runScripted(t, oneRange, func(s *scripted) {
			s.scriptOps(func(_ message, o op.Op) op.Result {
				if o.Kind() == op.KindListPush {
					return op.Result{Status: op.Oversized}
				}
				return done
			})
			s.OnOversized(func(ctx context.Context, _ op.Timestamp, _ op.Op) op.Outcome {
				return s.Do(ctx, []op.Op{&op.Delete{Key: []byte(lowKey)}})[0]
			})
			s.expectError("oversized", s.Do(s.ctx, []op.Op{o, get(lowKey), count}), nil)
			s.expectOps(want)
		})
	}
}

func TestRefusedOperationIsNotSent(t *testing.T) {
	runScripted(t, oneRange, func(s *scripted) {
		s.scriptOps(alwaysDone)
		s.expectError("too large", s.Do(s.ctx, []op.Op{&op.Set{Key: []byte(lowKey), Value: make([]byte, EntryBytesMax)}}), ErrTooLarge)
		s.diskFull.Store(true)
		s.expectError("on a full disk", s.Do(s.ctx, []op.Op{set(lowKey), get(lowKey)})[:1], ErrTryAgain)
		s.expectOps("Get")
	})
	old := &Router{Table: NewTable("self", func(uint32) *partition.Replica { return nil }, nil)}
	old.SetRoutes(&placement.State{Version: op.V3, Ranges: oneRange}, 1)
	if out := old.run(t.Context(), mvcc.Latest, []op.Op{&op.Changes{Exact: true}}, waitForIntents); !errors.Is(out[0].Err, op.ErrClusterVersion) {
		t.Errorf("an operation of a later cluster version ended with %v", out[0].Err)
	}
}

// splitOnFirstMessage makes the leader reject the first message as moved, and run the others.
func (s *scripted) splitOnFirstMessage(run func(m message, o op.Op) op.Result) {
	s.scriptOps(func(m message, o op.Op) op.Result {
		if m.number == 0 {
			return op.Result{Status: op.Moved}
		}
		return run(m, o)
	})
}

func TestOperationsAfterASplit(t *testing.T) {
	runScripted(t, oneRange, func(s *scripted) {
		s.splitOnFirstMessage(func(m message, _ op.Op) op.Result { return op.Result{Int: int64(m.partition)} })
		out := s.Do(s.ctx, []op.Op{&op.Multi{Ops: []op.Op{set(lowKey), set(highKey)}}, set(highKey)})
		if !errors.Is(out[0].Err, ErrParted) || out[1].Int != 2 {
			t.Errorf("the outcomes are %+v, want ErrParted and a result of the child", out)
		}
	})
}

func TestWriteFollowsAMerge(t *testing.T) {
	runScripted(t, twoRanges, func(s *scripted) {
		s.script(func(_ context.Context, m message) (rpc.Raw, error) {
			if m.partition == 2 {
				return (&extent{id: 1, epoch: 2}).append([]byte{codeSubsumed}), nil
			}
			return allAre(m, done)
		})
		s.expectError("after a merge", s.Do(s.ctx, []op.Op{set(highKey)}), nil)
		s.expectOps("Set, Set")
	})
}

func TestSpans(t *testing.T) {
	routes := newRoutes(&placement.State{Ranges: twoRanges}, 1)
	low := op.Key([]byte(lowKey))
	for key, to := range map[string]op.Position{otherLowKey: middle, highKey: {Slot: middle.Slot + 1}, highKey + "{a}": {}} {
		name, want := op.Key([]byte(key)), to.Slot != middle.Slot
		multi := op.Multi{Ops: []op.Op{set(lowKey), set(key)}}
		prewrite := op.Prewrite{Primary: low, Writes: []op.Write{{Name: low}, {Name: name}}}
		validate := op.ValidateReads{Reads: []op.ReadVersion{{Name: low}, {Name: name}}}
		scans := []op.ScannedRange{{To: to}}
		for i, o := range []op.Op{
			&multi, &op.Multi{Ops: multi.Ops[:1], Watches: []op.ReadVersion{{Name: name}}},
			&op.Prepare{Multi: multi}, &op.CommitMulti{Multi: multi, Primary: low}, &op.CommitMulti{Ops: multi.Ops[1:], Primary: low},
			&prewrite, &op.PrewriteSince{Prewrite: prewrite}, &op.Prewrite{Primary: name, AtPrimary: true, Writes: prewrite.Writes[:1]},
			&validate, &op.ValidateReadsSince{ValidateReads: validate}, &op.ValidateReads{Scans: scans},
			&op.Resolve{Names: []op.Name{low, name}}, &op.PessimisticLock{Names: []op.Name{low, name}}, &op.PessimisticLock{Scans: scans},
			&op.Scan{To: to},
		} {
			if got := routes.spans(o); got != want {
				t.Errorf("operation %d (%T) with key %q: spans is %v", i, o, key, got)
			}
		}
	}
	if routes.spans(&op.Prewrite{Primary: op.Key([]byte(highKey)), Writes: []op.Write{{Name: low}}}) || routes.spans(&op.Scan{From: middle}) {
		t.Error("a prewrite away from its primary, or a scan of the last partition, spans partitions")
	}
}

// An operation without names goes to the partition of its first range, and all others must lie there too.
func TestRoutesOfScannedRanges(t *testing.T) {
	routes := newRoutes(&placement.State{Ranges: twoRanges}, 1)
	scans, low := []op.ScannedRange{{From: middle}}, op.Key([]byte(lowKey))
	for i, o := range []op.Op{
		&op.ValidateReads{Scans: scans}, &op.ValidateReadsSince{Scans: scans}, &op.PessimisticLock{Scans: scans},
	} {
		if id := routes.Find(o); id != 2 {
			t.Errorf("operation %d goes to partition %d, want 2", i, id)
		}
	}
	if !routes.spans(&op.ValidateReads{Reads: []op.ReadVersion{{Name: low}}, Scans: scans}) {
		t.Error("a read of one partition and a scan of another do not span partitions")
	}
}

func TestOnlyUpdatesOfOneValueAreCoalesced(t *testing.T) {
	grow := func(key string) op.Op { return &op.AppendTo{Key: []byte(key), Value: []byte("v")} }
	field := &op.HashSet{Key: []byte(lowKey)}
	b := &batch{}
	for _, o := range []op.Op{set(lowKey), grow(lowKey), grow(lowKey), grow(otherLowKey), set(otherLowKey), field, field} {
		if !b.coalesce(o, 1) {
			b.ops = append(b.ops, o)
		}
	}
	if len(b.ops) != 6 || len(b.coalesced) != 1 || b.coalesced[1] == nil {
		t.Fatalf("the batch has %d operations, and has coalesced %v", len(b.ops), b.coalesced)
	}
	for want, multi := range map[op.Status]op.Result{
		op.OK:    {Done: true, Sub: []op.Result{done, done}},
		op.Again: {Status: op.Again},
	} {
		all := slices.Repeat([]op.Result{{Status: op.WrongType}}, 6)
		all[1] = multi
		if got := b.expand(all); len(got) != 7 || got[1].Status != want || got[2].Status != want || len(got[1].Sub) > 0 || got[3].Status != op.WrongType {
			t.Errorf("the results are %+v", got)
		}
	}
}

func TestResponseFitsIntoAFrame(t *testing.T) {
	value := make([]byte, responseBytesMax)
	got := limitSize([]op.Result{{Value: value}, {Value: value[:1]}})
	if got[0].Status != op.OK || got[1].Status != op.Again {
		t.Errorf("the statuses are %d and %d, want the first result and a rejection", got[0].Status, got[1].Status)
	}
}

// After a full log entry, batches are small and updates are coalesced, but not past another operation.
func TestCoalescingKeepsTheOrder(t *testing.T) {
	grow := func(key string) op.Op { return &op.AppendTo{Key: []byte(key), Value: []byte("v")} }
	runScripted(t, oneRange, func(s *scripted) {
		s.scriptOps(func(m message, o op.Op) op.Result {
			if multi, ok := o.(*op.Multi); ok {
				return op.Result{Done: true, Sub: make([]op.Result, len(multi.Ops))}
			}
			if m.number == 0 && o.Kind() != op.KindSet {
				return op.Result{Status: op.Again}
			}
			return done
		})
		s.expectError("coalesced", s.Do(s.ctx, []op.Op{set(lowKey), grow(highKey), grow(highKey), grow(lowKey), get(lowKey), grow(lowKey)}), nil)
		s.expectOps("Set AppendTo AppendTo AppendTo Get AppendTo, Multi AppendTo, Get AppendTo")
	})
}
