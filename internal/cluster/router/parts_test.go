package router

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
)

// The partitions of a range operation are read separately. A failed one must fail the whole operation.
func TestRangeOperationFailsWithOnePartition(t *testing.T) {
	for _, o := range []op.Op{
		count, &op.CountDatabase{Count: *count}, &op.Scan{Limit: 9}, &op.Scan{Limit: 9, ByName: true}, &op.BeginFlush{}, &op.Changes{Since: 1, Limit: 9, MaxBytes: 99},
	} {
		for failing := uint32(1); failing <= 2; failing++ {
			for _, failure := range []op.Result{{Status: op.Collected}, damaged} {
				runScripted(t, twoRanges, func(s *scripted) {
					s.scriptOps(func(m message, _ op.Op) op.Result {
						if m.partition == failing {
							return failure
						}
						return op.Result{Done: true, TS: m.at}
					})
					if out := s.doRange(o); out.Status != failure.Status && !errors.Is(out.Err, ErrFault) {
						t.Errorf("%T with a failure in partition %d returned %+v", o, failing, out)
					}
				})
			}
		}
	}
}

func (s *scripted) doRange(o op.Op) op.Outcome {
	if changes, ok := o.(*op.Changes); ok {
		return s.Changes(s.ctx, changes)
	}
	return s.Do(s.ctx, []op.Op{o})[0]
}

func (s *scripted) expectInOnePartition(o op.Op) {
	if s.Routes().spans(o) {
		s.t.Errorf("%+v spans partitions", o)
	}
}

func TestRangeOperationCoversBothHalvesOfASplit(t *testing.T) {
	for _, o := range []op.Op{
		count, &op.CountDatabase{Count: *count}, &op.Scan{Limit: 9}, &op.Scan{Limit: 9, ByName: true}, &op.Changes{Since: 1, Limit: 9, MaxBytes: 99},
	} {
		runScripted(t, oneRange, func(s *scripted) {
			s.splitOnFirstMessage(func(m message, part op.Op) op.Result {
				s.expectInOnePartition(part)
				return op.Result{Done: true, Int: 1, TS: m.at, Items: []op.Item{{Key: []byte{byte(m.partition)}, TS: 2}}}
			})
			if out := s.doRange(o); out.Err != nil || out.Int != 2 && len(out.Items) != 2 {
				t.Errorf("%T returned %+v", o, out)
			}
		})
	}
}

// A key that is renamed between two reads of the current state would be missed or counted twice.
func TestDatabaseIsCountedAtOneTimestamp(t *testing.T) {
	runScripted(t, twoRanges, func(s *scripted) {
		s.scriptOps(alwaysDone)
		s.doRange(&op.CountDatabase{Count: *count})
		if got := s.received(); len(got) != 2 || got[0].at != got[1].at || got[0].at == mvcc.Latest {
			t.Errorf("the reads are %+v", got)
		}
	})
}

// Only a count of the current state may include keys that have expired.
func TestCountOfASnapshotIsExact(t *testing.T) {
	runScripted(t, twoRanges, func(s *scripted) {
		s.scriptOps(func(m message, o op.Op) op.Result {
			if part := o.(*op.CountDatabase); m.at != 7 || part.AllowExpired || part.DB != 3 {
				t.Errorf("%+v was read at %d", part, m.at)
			}
			return op.Result{Int: int64(m.partition)}
		})
		if out := s.ReadAt(s.ctx, 7, []op.Op{&op.CountDatabase{Count: *count, DB: 3}}, true)[0]; out.Int != 3 {
			t.Errorf("the count returned %+v", out)
		}
	})
}

func TestScanDoesNotWaitForLaterTransactions(t *testing.T) {
	runScripted(t, oneRange, func(s *scripted) {
		s.scriptOps(blockedBy(running, func(m message) bool { return m.at == mvcc.Latest }))
		if out := s.doRange(&op.Scan{Limit: 9}); out.Err != nil || out.Status != op.OK {
			t.Errorf("the scan returned %+v", out)
		}
		if out := s.Try(s.ctx, []op.Op{&op.Scan{Limit: 9}})[0]; out.Status != op.Conflict {
			t.Errorf("a scan that must not wait returned %+v", out)
		}
		s.scriptOps(blockedBy(running, func(m message) bool { return m.at == 7 }))
		if out := s.ReadAt(s.ctx, 7, []op.Op{&op.Scan{Limit: 9}}, true)[0]; !errors.Is(out.Err, ErrTryAgain) {
			t.Errorf("a scan of a snapshot must wait at its timestamp, but returned %+v", out)
		}
	})
}

func TestPageContinuesInTheNextPartition(t *testing.T) {
	for _, o := range []op.Op{&op.Scan{Limit: 1}, &op.Scan{Limit: 9, MaxBytes: 1}, &op.Export{}, &op.ExportVersions{}} {
		for _, next := range []*op.Position{nil, {Slot: 7}} {
			runScripted(t, twoRanges, func(s *scripted) {
				s.scriptOps(func(_ message, part op.Op) op.Result {
					s.expectInOnePartition(part)
					return op.Result{Items: []op.Item{{Key: []byte("k")}}, Next: next}
				})
				want := middle.Slot
				if next != nil {
					want = next.Slot
				}
				if out := s.doRange(o); len(out.Items) != 1 || out.Next == nil || out.Next.Slot != want {
					t.Errorf("%T returned %+v, want one item and to continue at slot %d", o, out, want)
				}
			})
		}
	}
	runScripted(t, twoRanges, func(s *scripted) {
		s.scriptOps(alwaysDone)
		for _, o := range []op.Op{&op.Export{To: middle}, &op.Export{From: middle, To: op.Position{Slot: op.Slots - 1}}, &op.Scan{To: middle, Limit: 9}} {
			if out := s.doRange(o); out.Next != nil {
				t.Errorf("%T continues beyond its range, at %v", o, out.Next)
			}
		}
		s.expectOps("Export, Export, Scan")
	})
}

// A transaction with an intent at the time of a flush may commit above it.
func TestFlushDeletesTheKeysWithIntents(t *testing.T) {
	for status, want := range map[op.Status]string{op.OK: "BeginFlush, Delete, BeginFlush, Delete", op.Conflict: "BeginFlush, Delete"} {
		runScripted(t, twoRanges, func(s *scripted) {
			s.scriptOps(func(_ message, o op.Op) op.Result {
				if o.Kind() == op.KindDelete {
					return op.Result{Status: status}
				}
				return op.Result{Done: true, Items: []op.Item{{Key: []byte(lowKey)}}}
			})
			if out := s.doRange(&op.BeginFlush{}); out.Done != (status == op.OK) {
				t.Errorf("after a deletion with status %d, the flush returned %+v", status, out)
			}
			s.expectOps(want)
		})
	}
	runScripted(t, twoRanges, func(s *scripted) {
		s.scriptOps(func(m message, _ op.Op) op.Result { return op.Result{Done: m.partition == 2} })
		if out := s.doRange(&op.BeginFlush{}); out.Done {
			t.Error("the flush succeeded although a partition has refused it")
		}
	})
}

// A partition that is asked for its share of a page may have many more keys before those of another.
func TestOrderedScanOfSkewedKeys(t *testing.T) {
	testOrderedScan(t, func(i int) bool { return i/140 == 1 })
	testOrderedScan(t, func(i int) bool { return i%4 != 0 })
}

func testOrderedScan(t *testing.T, inSecond func(i int) bool) {
	var all []string
	stored := map[uint32][]op.Item{}
	for i := range 300 {
		all = append(all, fmt.Sprintf("%03d", i))
		id := map[bool]uint32{false: 1, true: 2}[inSecond(i)]
		stored[id] = append(stored[id], op.Item{Key: []byte(all[i])})
	}
	for _, o := range []op.Scan{{Limit: 100}, {Limit: 1000, MaxBytes: 90}, {Limit: 60, MaxBytes: 90}} {
		runScripted(t, twoRanges, func(s *scripted) {
			s.scriptOps(func(m message, o op.Op) (res op.Result) {
				scan := o.(*op.Scan)
				for _, it := range stored[m.partition] {
					switch {
					case bytes.Compare(it.Key, scan.Start) <= 0 || len(scan.End) > 0 && bytes.Compare(it.Key, scan.End) >= 0:
					case len(res.Items) == int(scan.Limit):
						res.Next = &op.Position{Name: res.Items[len(res.Items)-1].Key}
					default:
						res.Items = append(res.Items, it)
					}
				}
				return res
			})
			var got []string
			o.ByName, o.After = true, true
			for next := new(op.Position); next != nil; {
				o.Start = next.Name
				out := s.doRange(&o)
				if want := map[uint32]int{100: 100, 1000: 30, 60: 30}[o.Limit]; len(out.Items) != want && (len(out.Items) > 0 || out.Next != nil) {
					s.t.Fatalf("a page has %d keys, want %d: %v", len(out.Items), want, out.Err)
				}
				for _, it := range out.Items {
					got = append(got, string(it.Key))
				}
				next = out.Next
			}
			if !slices.Equal(got, all) {
				t.Errorf("the scan returned %v", got)
			}
		})
	}
}

// A page of changes must end where the first partition has stopped, or the next page would skip changes.
func TestPageOfChangesIsComplete(t *testing.T) {
	runScripted(t, twoRanges, func(s *scripted) {
		item := func(key string, at op.Timestamp) op.Item { return op.Item{Key: []byte(key), TS: at} }
		s.scriptOps(func(m message, o op.Op) op.Result {
			switch changes := o.(*op.Changes); {
			case m.at != op.Timestamp(s.clock.Load()):
				t.Errorf("a partition was read at %d, and not at the fresh timestamp", m.at)
			case m.partition == 2:
				return op.Result{Items: []op.Item{item("a", 20), item("late", 31)}, TS: changes.UpTo}
			case changes.From.Slot == 0:
				return op.Result{Items: []op.Item{item("b", 20)}, TS: changes.UpTo, Next: &op.Position{Slot: 7}}
			}
			return op.Result{Items: []op.Item{item("c", 10)}, TS: 30}
		})
		out := s.Changes(s.ctx, &op.Changes{Since: 1, Limit: 9, MaxBytes: 999})
		var keys []string
		for _, it := range out.Items {
			keys = append(keys, string(it.Key))
		}
		if got := strings.Join(keys, " "); got != "c a b" || out.TS != 30 || !out.Found {
			t.Errorf("the page has %q, ends at %d, and Found is %v", got, out.TS, out.Found)
		}

		s.scriptOps(alwaysDone)
		if out := s.Changes(s.ctx, &op.Changes{Since: op.MaxTimestamp}); !errors.Is(out.Err, ErrFuture) {
			t.Errorf("changes after a future time: %+v", out)
		}
		if out := s.Changes(s.ctx, &op.Changes{}); out.TS != op.Timestamp(s.clock.Load()) {
			t.Errorf("without Since, the page ends at %d", out.TS)
		}
		s.expectOps("")
	})
}

func TestOnlyACompleteHashTagNarrowsAPrefix(t *testing.T) {
	for prefix, narrowed := range map[string]bool{"{a}x": true, "x{a}": true, "{a": false, "{}{a}": false, "a}": false, "": false} {
		from, to := rangeOf(&op.Changes{Prefix: []byte(prefix)})
		if got := from.Slot == op.Slot([]byte("a")) && to.Slot == from.Slot+1; got != narrowed || !got && from.Slot+to.Slot != 0 {
			t.Errorf("prefix %q is read in the slots from %d to %d", prefix, from.Slot, to.Slot)
		}
	}
}

func TestPartitionsOfAPageOfChanges(t *testing.T) {
	runScripted(t, twoRanges, func(s *scripted) {
		for o, want := range map[*op.Changes][2]bool{
			{Prefix: []byte(lowKey)}: {true, true}, {From: middle}: {false, true}, {To: middle}: {true, false},
			{Prefix: []byte(lowKey), Exact: true}: {true, false},
		} {
			if got := [2]bool{s.Covers(o, 1), s.Covers(o, 2)}; got != want || !s.Covers(o, fsm.Meta) {
				t.Errorf("%+v covers the partitions %v", o, got)
			}
		}
	})
}

// A partition reads its share of a page of changes, and a whole page only if the shares have left the page short.
func TestPartitionsReadTheirShareOfChanges(t *testing.T) {
	for _, c := range []struct {
		busy       uint32 // how many partitions have changes
		valueBytes int
		items      int
		limits     string
	}{
		{2, 1, 100, "[73 73]"},
		{1, 1, 100, "[73 73 100 100]"},
		{1, 999, 8, "[73 73]"},
	} {
		runScripted(t, twoRanges, func(s *scripted) {
			var limits []uint32
			var mu sync.Mutex
			s.scriptOps(func(m message, o op.Op) op.Result {
				mu.Lock()
				defer mu.Unlock()
				read, res := o.(*op.Changes), op.Result{Done: true, TS: m.at}
				limits = append(limits, read.Limit)
				for i := 0; m.partition <= c.busy && i < int(read.Limit) && i*c.valueBytes < int(read.MaxBytes); i++ {
					res.TS = op.Timestamp(2*i) + op.Timestamp(m.partition) + 1
					res.Items = append(res.Items, op.Item{TS: res.TS, Value: make([]byte, c.valueBytes)})
				}
				return res
			})
			out := s.ChangesUpTo(s.ctx, &op.Changes{Since: 1, Limit: 100, MaxBytes: 10_000}, 1000)
			if len(out.Items) != c.items || out.TS != out.Items[c.items-1].TS || fmt.Sprint(limits) != c.limits {
				t.Errorf("%+v: %d changes up to %d, after requests for %v (%v)", c, len(out.Items), out.TS, limits, out.Err)
			}
		})
	}
}
