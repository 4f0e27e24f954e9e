package guard

import (
	"fmt"
	"slices"
	"testing"

	"kahuna/internal/op"
)

var (
	lock, me, other = []byte("lock"), []byte("me"), []byte("other")
	lease           = op.LeaseID(77)
	key             = op.Key([]byte("key"))

	lockCell, myCell, leaseCell = CellOf(lock), SubCell(lock, me), CellOf(lease.Name().Key)
)

// withoutRow returns the kinds of writes that have no rule.
func withoutRow(rules *[256]rule) (names []string) {
	for number, announces := range rules {
		if kind := op.Kind(number); kind.Info().Name != "" && !kind.ReadOnly() && announces == nil {
			names = append(names, kind.Info().Name)
		}
	}
	return names
}

func TestEveryWriteHasOneRow(t *testing.T) {
	if names := withoutRow(&rules); len(names) > 0 {
		t.Errorf("add %q to the rows of announce.go", names)
	}
	seen := map[op.Kind]bool{}
	for _, row := range rows {
		for _, kind := range row.kinds {
			if seen[kind] {
				t.Errorf("%s has two rows", kind.Info().Name)
			}
			seen[kind] = true
		}
	}
	incomplete := rules
	incomplete[op.KindUnlock] = nil
	if names := withoutRow(&incomplete); !slices.Equal(names, []string{"LockRelease"}) {
		t.Errorf("negative control: got %q", names)
	}
}

func TestWriteWithoutARowAnnouncesEverything(t *testing.T) {
	defer func(saved rule) { rules[op.KindSet] = saved }(rules[op.KindSet])
	rules[op.KindSet] = nil
	var n Notice
	n.Add(&op.Get{}, 0)
	if n.Everything {
		t.Error("a read announces everything")
	}
	n.Add(&op.Set{}, 1)
	if !n.Everything {
		t.Error("the write does not announce everything")
	}
}

func TestAnnouncements(t *testing.T) {
	hold, attached := op.Member{ID: lease, Name: op.Holder(lock, me)}, op.Member{ID: lease, Name: key}
	attachment := lease.Attachment(key)
	release := op.Multi{Ops: []op.Op{&op.Set{Key: lock}, &op.LockRelease{Name: lock, Owner: me}}}
	pipelined := func(deleted bool) *op.Prewrite {
		value := op.EncodePipelinedWrites([]op.PipelinedWrite{{Deleted: deleted}})
		return &op.Prewrite{Pipelined: true, Writes: []op.Write{{Name: attachment, Value: value}}}
	}
	for cell, ops := range map[op.Cell][]op.Op{
		myCell: {
			&op.LockAcquire{Name: lock, Owner: me}, &op.LockRenew{Name: lock, Owner: me}, &op.LockRelease{Name: lock, Owner: me},
			&op.LockExtend{Name: lock, Owner: me}, &op.LockExpire{Name: lock, Owner: me}, &op.LockBreak{Name: lock, Owner: me},
			&op.LeaseRelease{Member: hold}, &release, &op.Prepare{Multi: release}, &op.CommitMulti{Multi: release},
		},
		lockCell: {
			&op.LockBreak{Name: lock, Owner: me, AnyOwner: true}, &op.Import{Name: op.Lock(lock)},
			&op.Prewrite{Writes: []op.Write{{Name: op.Lock(lock)}}}, &op.Effects{Writes: []op.Write{{Name: hold.Name}}},
			&op.PrewriteSince{Writes: []op.Write{{Name: op.Lock(lock)}, op.ReadIntent(lease.Name())}, ReadIntents: 1},
		},
		leaseCell: {
			&op.LeaseGrant{ID: lease}, &op.LeaseSeal{ID: lease}, &op.LeaseDelete{ID: lease}, &op.LeaseRenew{ID: lease, Rebind: true},
			&op.Prewrite{Writes: []op.Write{{Name: attachment, Deleted: true}}}, pipelined(true),
		},
		SubCell(attachment.Key, attachment.Sub): {&op.LeaseDetach{Member: attached}},
		0: {
			&op.Set{Key: lock}, &op.BeginFlush{}, &op.LeaseRenew{ID: lease}, &op.LeaseAttach{Member: hold}, &op.LeaseHeld{ID: lease},
			&op.LockHeld{Name: lock}, &op.LockInfo{Name: lock}, &op.LeaseRelease{Member: attached}, &op.Resolve{Names: []op.Name{op.Lock(lock)}},
			&op.Prewrite{Writes: []op.Write{{Name: attachment}, {Name: key}}}, pipelined(false), &op.DeleteExpired{Name: op.Barrier(lock, me)},
		},
	} {
		for _, o := range ops {
			var n Notice
			n.Add(o, 10)
			var want []Announcement
			if cell != 0 {
				want = []Announcement{{cell, uint32(9 + op.Timestamps(o))}}
			}
			if !slices.Equal(n.Announcements, want) || n.Everything {
				t.Errorf("%T%+v announces %+v, want %+v", o, o, n, want)
			}
		}
	}
}

func TestNoticeOfALargeEntryIsBounded(t *testing.T) {
	var n Notice
	m := new(op.Multi)
	for i := range 3 * cellsMax {
		m.Ops = append(m.Ops, &op.Guard{Cells: []op.Cell{op.Cell(i)}}, &op.LockRelease{Name: fmt.Append(nil, i), Owner: me})
	}
	n.Add(m, 0)
	if len(n.Announcements) != cellsMax || len(n.Asked) != cellsMax || !n.Everything {
		t.Errorf("%d announcements and %d questions; everything: %t", len(n.Announcements), len(n.Asked), n.Everything)
	}
	if _, passes := n.Answers(make([]op.Timestamp, cellsMax)).Check(m, 1); passes {
		t.Error("guards without answers have passed")
	}
}

// Nodes of different builds must agree on them.
func TestCells(t *testing.T) {
	if got := [...]op.Cell{CellOf([]byte("123456789")), SubCell([]byte("12"), []byte("3"))}; got != [...]op.Cell{0xe3069283, CellOf([]byte("12\x003"))} {
		t.Errorf("got %x", got)
	}
}

// A request for timestamps carries the notices of several entries. The cells beyond the bound must still refuse guards.
func TestAppendKeepsTheCellsOfALargeEntry(t *testing.T) {
	var large, small Notice
	var cells []op.Cell
	for i := range cellsMax + 100 {
		var one Notice
		release := &op.LockRelease{Name: fmt.Append(nil, i), Owner: me}
		one.Add(release, 0)
		large.Add(release, i)
		cells = append(cells, one.Announcements[0].Cell)
	}
	small.Add(&op.LockRelease{Name: me, Owner: me}, 0)
	for _, order := range [][]*Notice{{&large, &small}, {&small, &large}} {
		var joined Notice
		for _, n := range order {
			joined.Append(n, 0)
		}
		if i := slices.IndexFunc(cells, func(c op.Cell) bool { return !joined.Announces(c) }); i >= 0 {
			t.Errorf("the joined notice lacks the cell of operation %d", i)
		}
	}
}
