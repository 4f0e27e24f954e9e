package participant_test

import (
	"errors"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
	"kahuna/txn/participant"
)

func TestDecision(t *testing.T) {
	a, b := op.Key([]byte("a")), op.Key([]byte("b"))
	part := func(at, expiry op.Timestamp) *op.TxnState {
		return &op.TxnState{At: at, Expiry: expiry, Anchors: []op.Name{a, b}, Names: []op.Name{a}}
	}
	for name, c := range map[string]struct {
		parts []*op.TxnState
		want  op.Timestamp
	}{
		"the primary is later": {[]*op.TxnState{part(9, 0), part(5, 0)}, 9},
		"the other is later":   {[]*op.TxnState{part(5, 0), part(9, 0)}, 9},
		"a part is missing":    {[]*op.TxnState{part(5, 0)}, 0},
		"before an expiry":     {[]*op.TxnState{part(5, 10), part(9, 0)}, 9},
		"at an expiry":         {[]*op.TxnState{part(5, 9), part(9, 20)}, 0},
	} {
		if o := participant.Decision(1, c.parts); o.At != c.want || len(o.Names) != len(c.parts) || !o.Primary.Equal(a) {
			t.Errorf("%s: %+v, want the timestamp %d", name, o, c.want)
		}
	}
	large := part(5, 0)
	large.Names = []op.Name{op.Key(make([]byte, participant.RecordBytesMax/2))}
	if o := participant.Decision(1, []*op.TxnState{large, large}); !op.Unlisted(o.Names) {
		t.Errorf("a decision lists %d bytes", op.Size(o))
	}
}

// A part writes its intents and its record together, or nothing.
func TestPartIsAtomic(t *testing.T) {
	a := op.Key([]byte("a"))
	prewrite := func(deadline op.Timestamp, reads ...op.ReadVersion) *op.Prewrite {
		return &op.Prewrite{Txn: 1, Primary: a, Writes: []op.Write{{Name: a, Type: op.TypeString}}, Reads: reads,
			Part: &op.Part{Anchors: []op.Name{a}, Deadline: deadline}}
	}
	w := newWriter(t)
	if res, err := participant.Prewrite(w, 10, prewrite(10), 1); err != nil || res.Status != op.Aborted {
		t.Errorf("a proposal after the deadline: %+v, %v", res, err)
	}
	if res, err := participant.Prewrite(w, 10, prewrite(11, op.ReadVersion{Name: a, TS: 1}), 1); err != nil || res.Status != op.Conflict {
		t.Errorf("a tombstone that has been collected: %+v, %v", res, err)
	}
	intentBytes, resolved, err := mvcc.Admit(w.Batch, 1, 1, a, &prewrite(11).Writes[0])
	if err != nil {
		t.Fatal(err)
	}
	if _, err := participant.Prewrite(withRoom(w, max(intentBytes, resolved)), 10, prewrite(11), 1); !errors.Is(err, mvcc.ErrNoRoom) {
		t.Errorf("without room for the record: %v", err)
	}
	_, found, _ := participant.Load(w.Batch, a, 1)
	if _, _, err := mvcc.NewAt(w.Batch, 20).Get(a); err != nil || found {
		t.Fatalf("the refused parts have left a record (%v) or an intent (%v)", found, err)
	}
	done(t)(participant.Prewrite(w, 10, prewrite(11), 1))
	if state, _, err := participant.Load(w.Batch, a, 1); err != nil || state.Status != op.TxnStaging || state.At != 11 {
		t.Errorf("the record is %+v, %v", state, err)
	}
}

func noIntents(w mvcc.Writer) (op.Result, error) { return op.Result{Done: true}, w.CheckRoom(0) }

func primaryPart(id op.TxnID) *participant.Part {
	return &participant.Part{Anchors: []op.Name{home}, Deadline: 10, Txn: id, Primary: home, Anchor: home, At: 10}
}

func TestPartLimits(t *testing.T) {
	w, p := newWriter(t), primaryPart(1)
	staging := op.TxnState{Status: op.TxnStaging, At: 10, Deadline: 10, Anchors: p.Anchors}
	p.Names = namesOfSize(staging, participant.RecordBytesMax+1)
	if res, err := p.Apply(w, noIntents); err != nil || res.Status != op.TooLarge {
		t.Errorf("an oversized record: status %d, %v", res.Status, err)
	}
	p.Names = namesOfSize(staging, participant.RecordBytesMax)
	need := len(storage.AppendRecord(nil, home, 1)) + participant.RecordBytesMax + mvcc.RowBytes
	if _, err := p.Apply(withRoom(w, need-1), noIntents); !errors.Is(err, mvcc.ErrNoRoom) {
		t.Errorf("without room: %v", err)
	}
	done(t)(p.Apply(withRoom(w, need), noIntents))
}

func TestFirstDecisionIsFinal(t *testing.T) {
	w := newWriter(t)
	committed := op.TxnState{Status: op.TxnCommitted, At: 10, Deadline: 10, Anchors: []op.Name{home}}
	for _, c := range []struct {
		first    op.DecideTxn
		want     op.TxnStatus
		unlisted bool
	}{
		{op.DecideTxn{Txn: 1, Names: []op.Name{home}}, op.TxnAborted, false},
		{op.DecideTxn{Txn: 2, At: 10, Names: namesOfSize(committed, participant.RecordBytesMax)}, op.TxnCommitted, false},
		{op.DecideTxn{Txn: 3, At: 10, Names: namesOfSize(committed, participant.RecordBytesMax+1)}, op.TxnCommitted, true},
	} {
		c.first.Primary = home
		if res, err := participant.Decide(w, &c.first); err != nil || res.Found {
			t.Errorf("without a record: found %v, %v", res.Found, err)
		}
		done(t)(primaryPart(c.first.Txn).Apply(w, noIntents))
		for _, o := range []*op.DecideTxn{&c.first, {Txn: c.first.Txn, Primary: home, At: 99}} {
			res, err := participant.Decide(w, o)
			if s := res.Txn; err != nil || s.Status != c.want || s.At != c.first.At || op.Unlisted(s.Names) != c.unlisted {
				t.Errorf("transaction %d: status %d at %d, unlisted %v, %v", o.Txn, s.Status, s.At, op.Unlisted(s.Names), err)
			}
		}
	}
}

// The last ReadIntents writes of a part block other writers, but change nothing.
func TestReadIntentsOfAPart(t *testing.T) {
	written, read, absent := op.Key([]byte("written")), op.Key([]byte("read")), op.Key([]byte("absent"))
	for _, pipelined := range []bool{false, true} {
		w := newWriter(t)
		done(t)(participant.Prewrite(w, 2, &op.Prewrite{Txn: 1, Primary: read, Writes: []op.Write{{Name: read, Type: op.TypeString}}}, 1))
		done(t)(participant.Resolve(w, &op.Resolve{Txn: 1, Names: []op.Name{read}, Committed: true, At: 5}))
		write := op.Write{Name: written, Type: op.TypeString, Value: []byte("v")}
		if pipelined {
			write = op.Write{Name: written, Value: op.EncodePipelinedWrites([]op.PipelinedWrite{{Type: op.TypeString, Value: []byte("v")}})}
		}
		o := &op.Prewrite{Txn: 6, Primary: written, Writes: []op.Write{write, op.ReadIntent(read), op.ReadIntent(absent)}, ReadIntents: 2,
			Pipelined: pipelined, Part: &op.Part{Anchors: []op.Name{written}, Deadline: 20}}
		if res, err := participant.Prewrite(w, 10, o, 4); err != nil || res.Status != op.Conflict {
			t.Errorf("a read intent on a key that has changed since the snapshot: %+v, %v", res, err)
		}
		res, err := participant.Prewrite(w, 10, o, 6)
		done(t)(res, err)
		for _, n := range []op.Name{read, absent} {
			var intent *mvcc.IntentError
			if _, _, err := mvcc.Admit(w.Batch, 7, 7, n, &op.Write{Name: n}); !errors.As(err, &intent) {
				t.Errorf("another write of %s returns %v", n.Key, err)
			}
		}
		done(t)(participant.Resolve(w, &op.Resolve{Txn: 6, Names: res.Txn.Names, Committed: true, At: res.Txn.At}))
		for _, want := range []op.ReadVersion{{Name: written, TS: res.Txn.At, Live: true}, {Name: read, TS: 5, Live: true}, {Name: absent}} {
			r, live, err := mvcc.NewAt(w.Batch, 30).Get(want.Name)
			if err != nil || live != want.Live || r.TS != want.TS {
				t.Errorf("pipelined %v: %s is %+v, %v, want the timestamp %d", pipelined, want.Name.Key, r, err, want.TS)
			}
		}
	}
}
