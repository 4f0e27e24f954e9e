package fsm

import (
	"fmt"
	"slices"
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

func writeOf(key, value string) op.Write {
	return op.Write{Name: op.Key([]byte(key)), Type: op.TypeString, Value: []byte(value)}
}

// seen returns the current version of a key.
func (r *replica) seen(key string) op.ReadVersion {
	n := op.Key([]byte(key))
	res := r.read(&op.Version{Name: n})
	return op.ReadVersion{Name: n, TS: res.TS, Live: res.Found}
}

func TestEffectsValidateTheirReads(t *testing.T) {
	r := newReplica(t, op.Position{}, op.Position{Slot: 8000})
	r.rules = op.V3
	foreign := op.Key([]byte("foo"))
	for i, c := range []struct {
		what    string
		change  func(*op.Effects)
		applied bool
		status  op.Status
	}{
		{"current reads", func(*op.Effects) {}, true, op.OK},
		{"another timestamp", func(o *op.Effects) { o.Versions[0].TS-- }, false, op.OK},
		{"an expired key", func(o *op.Effects) { o.Versions[0].Live = false }, false, op.OK},
		{"another content", func(o *op.Effects) { o.Digests[0].Digest[0]++ }, false, op.OK},
		{"the last timestamp", func(o *op.Effects) { o.Before = r.now + 2 }, true, op.OK},
		{"a late timestamp", func(o *op.Effects) { o.Before = r.now + 1 }, false, op.OK},
		{"a late second step", func(o *op.Effects) { o.Steps, o.Before = []uint32{1, 0}, r.now+2 }, false, op.OK},
		{"a foreign version", func(o *op.Effects) { o.Versions = append(o.Versions, op.ReadVersion{Name: foreign}) }, false, op.Moved},
		{"a foreign digest", func(o *op.Effects) { o.Digests[0].Name = foreign }, false, op.Moved},
	} {
		r.do(RequestBatch{set("b", "old"), set("c", fmt.Sprint(i))})
		digested := op.Key([]byte("c"))
		rec, err := r.Current(digested, 0)
		r.must(err)
		o := &op.Effects{Versions: []op.ReadVersion{r.seen("b")}, Writes: []op.Write{writeOf("b", "new")},
			Digests: []op.ReadDigest{{Name: digested, Digest: mvcc.Digest(digested, rec, true)}}}
		c.change(o)
		res := r.one(o)
		if value := string(r.read(get("b")).Value); res.Status != c.status || res.Done != c.applied || (value == "new") != c.applied {
			t.Errorf("%s: status %d, done %v, and the value is %q", c.what, res.Status, res.Done, value)
		}
	}
}

func TestEachStepOfEffectsHasItsOwnVersion(t *testing.T) {
	r := replicaAt(t, op.V3)
	deleted, before := writeOf("b", ""), r.now
	deleted.Deleted = true
	r.one(&op.Effects{Versions: []op.ReadVersion{r.seen("b")}, Steps: []uint32{1, 0, 1, 1},
		Writes: []op.Write{writeOf("b", "first"), writeOf("b", "second"), deleted}})
	var got []string
	for _, it := range r.read(&op.History{Key: []byte("b"), Limit: 9}).Items {
		got = append(got, fmt.Sprintf("%d %q %v", it.TS-before, it.Value, it.Deleted))
	}
	if want := []string{`4 "" true`, `3 "second" false`, `1 "first" false`}; !slices.Equal(got, want) {
		t.Errorf("the history is %q, want %q", got, want)
	}
}

// A request is either applied once or cancelled, whichever reaches the log first.
func TestEffectsRaceWithTheirCancellation(t *testing.T) {
	r := replicaAt(t, op.V3)
	effects := func(seq uint64) *op.Effects {
		return &op.Effects{Versions: []op.ReadVersion{r.seen("b")}, Writes: []op.Write{writeOf("b", "v")},
			Request: op.RequestID{Incarnation: 1, Seq: seq}, Reply: []byte("reply")}
	}
	cancel := func(seq uint64) op.Result { return r.one(&op.CancelRequest{Request: effects(seq).Request}) }
	r.one(effects(1))
	for _, res := range []op.Result{r.one(effects(1)), cancel(1)} {
		if !res.Found || !res.Done || string(res.Value) != "reply" {
			t.Errorf("after the request was applied: %+v", res)
		}
	}
	for _, res := range []op.Result{cancel(2), r.one(effects(2))} {
		if !res.Found || res.Done {
			t.Errorf("after the request was cancelled: %+v", res)
		}
	}
	if rev := r.read(get("b")).Rev; rev != 1 {
		t.Errorf("the key has revision %d, want 1", rev)
	}
}

func TestEffectsApplyAllWrites(t *testing.T) {
	r := replicaAt(t, op.V3)
	r.one(&op.Effects{Versions: []op.ReadVersion{r.seen("a"), r.seen("b")}, Writes: []op.Write{writeOf("a", "1"), writeOf("b", "2")}})
	expectEqual(t, "values", string(r.read(get("a")).Value)+string(r.read(get("b")).Value), "12")
}
