package fsm

import (
	"bytes"
	"errors"
	"testing"

	"kahuna/internal/op"
)

// doAtV2 applies one entry of version 2, which the leader built in the given term.
func (r *replica) doAtV2(term uint64, ops ...op.Op) {
	r.t.Helper()
	e := Entry{Version: op.V2, Term: term, First: r.now + 1, Batches: []RequestBatch{ops}}
	r.now, r.index = r.now+op.Timestamp(len(ops))+1, r.index+1
	if _, err := r.Apply([]LogEntry{{Index: r.index, Term: testTerm, Data: AppendEntry(nil, &e)}}); err != nil {
		r.t.Fatal(err)
	}
}

func (r *replica) expectVersion(when string, want op.ClusterVersion) {
	r.t.Helper()
	if stored, read := r.State().Version, r.Version(); stored != want || read != want {
		r.t.Errorf("%s: the record has version %s and reads use %s, want %s", when, stored, read, want)
	}
}

func TestEntryMark(t *testing.T) {
	for v, want := range map[op.ClusterVersion][]byte{op.V1: {1, 3, 4, 0}, op.V2: {2, 3, 4, 5, 0}} {
		b := AppendEntry(nil, &Entry{Version: v, Term: 3, First: 4, ServedMilli: 5})
		if e, err := DecodeEntry(b); !bytes.Equal(b, want) || err != nil || e.Version != v || IDOf(b) != (EntryID{Term: 3, First: 4}) {
			t.Errorf("version %s: encoded as %v, decoded as %+v, %v", v, b, e, err)
		}
	}
	for _, version := range []byte{0, byte(op.Newest.Number()) + 1} {
		if _, err := DecodeEntry([]byte{version, 3, 4, 0}); !errors.Is(err, ErrEntry) {
			t.Errorf("version %d: %v", version, err)
		}
	}
}

func TestVersionNeverDecreases(t *testing.T) {
	r := newReplica(t, op.Position{}, op.Position{})
	r.doAtV2(testTerm-1, set("a", "1"))
	r.expectVersion("after an entry of another term", op.V1)
	r.doAtV2(testTerm)
	r.expectVersion("after an empty entry of version 2", op.V2)
	r.restart()
	r.one(set("a", "2"))
	if got := r.applier.work.Version(); got != op.V2 {
		t.Errorf("an unmarked entry ran by the rules of version %s", got)
	}
	r.expectVersion("after a restart and an unmarked entry", op.V2)

	var stream bytes.Buffer
	if _, err := r.Snapshot(&stream); err != nil {
		t.Fatal(err)
	}
	other := newReplica(t, op.Position{}, op.Position{})
	if err := other.Restore(&stream); err != nil {
		t.Fatal(err)
	}
	other.expectVersion("after a snapshot", op.V2)

	r.split(2, at("m"), three...)
	r.child(2).expectVersion("in a split child", op.V2)
}

func TestMergeTakesTheHigherVersion(t *testing.T) {
	for side, name := range []string{"left", "right"} {
		left, right := pair(t, at("m"))
		[]*replica{left, right}[side].doAtV2(testTerm)
		right.freeze(left)
		if res := left.merge(right, three); !res.Done {
			t.Fatalf("%+v", res)
		}
		left.expectVersion("with the "+name+" partition upgraded", op.V2)
	}
}

// The replicas of a frozen partition are subsumed at different indexes, so they must not change.
func TestFrozenPartitionIsNotUpgraded(t *testing.T) {
	left, right := pair(t, at("m"))
	right.freeze(left)
	right.doAtV2(testTerm)
	right.expectVersion("while frozen", op.V1)
	right.doAtV2(testTerm, &op.Unfreeze{By: left.ID(), Left: left.State().Epoch, Epoch: right.State().Epoch}, set("m", "1"))
	right.expectVersion("after a write that follows Unfreeze in one entry", op.V2)
}
