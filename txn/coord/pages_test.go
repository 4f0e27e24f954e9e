package coord_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"

	"kahuna/internal/base/codec"
	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
	"kahuna/internal/state/collection"
	"kahuna/txn/coord"
)

// hashModel holds the fields of some hashes in insertion order. Its slices are never modified.
type hashModel map[string][]op.Field

func (m hashModel) apply(o op.Op) {
	key := string(o.Target().Key)
	fields := slices.Clone(m[key])
	find := func(name []byte) int {
		return slices.IndexFunc(fields, func(f op.Field) bool { return bytes.Equal(f.Name, name) })
	}
	switch o := o.(type) {
	case *op.Delete:
		fields = nil
	case *op.HashSet:
		for _, f := range o.Fields {
			if i := find(f.Name); i >= 0 {
				fields[i] = f
			} else {
				fields = append(fields, f)
			}
		}
	case *op.HashDelete:
		for _, name := range o.Fields {
			if i := find(name); i >= 0 {
				fields = slices.Delete(fields, i, i+1)
			}
		}
	}
	m[key] = fields
}

func flatHash(fields []op.Field) (b []byte) {
	for i, f := range fields {
		if i == 0 {
			b = []byte{1}
		}
		b = codec.AppendBytes(codec.AppendBytes(b, f.Name), f.Value)
	}
	return b
}

func wholeHash(key string) op.Op { return &op.HashGet{Key: []byte(key), Whole: true} }

// withOversized returns a coordinator that also runs the node's oversized operations.
func withOversized(n *node.Node) *coord.Coordinator {
	c := coord.New(n.Router(), coord.DefaultOptions())
	n.Router().OnOversized(c.RunOversized)
	return c
}

func firstError(out []op.Outcome) error {
	for i := range out {
		if out[i].Err != nil || out[i].Status != op.OK {
			return errors.Join(out[i].Err, fmt.Errorf("operation %d has status %d", i, out[i].Status))
		}
	}
	return nil
}

// rename does what the command does.
func rename(ctx context.Context, c *coord.Coordinator, from, to string) error {
	_, err := c.Transact(ctx, nil, func(tx coord.Doer) error {
		src := tx.Do(ctx, []op.Op{&op.Dump{Key: []byte(from), MaxBytes: collection.BytesMax}})
		if err := firstError(src); err != nil {
			return err
		}
		put := &op.Restore{Key: []byte(to), Type: src[0].Key().Type, Value: src[0].Value}
		return firstError(tx.Do(ctx, []op.Op{put, &op.Delete{Key: []byte(from)}}))
	})
	return err
}

// pagesRun changes some hashes of a cluster through every kind of transaction.
type pagesRun struct {
	t      *testing.T
	c      *clustertest.Cluster
	coords []*coord.Coordinator
	r      *rand.Rand
	model  hashModel
	past   map[op.Timestamp]hashModel
}

var hashKeys = []string{"h1", "h2", "h3"}

func (p *pagesRun) randomOp() op.Op {
	key := []byte(hashKeys[p.r.IntN(len(hashKeys))])
	set, del := &op.HashSet{Key: key}, &op.HashDelete{Key: key}
	for range 1 + p.r.IntN(60) {
		name := fmt.Append(nil, "field", p.r.IntN(400))
		value := bytes.Repeat([]byte{byte(p.r.IntN(256))}, []int{0, 20, 100, 1500}[p.r.IntN(4)])
		set.Fields, del.Fields = append(set.Fields, op.Field{Name: name, Value: value}), append(del.Fields, name)
	}
	switch n := p.r.IntN(20); {
	case n == 0:
		return &op.Delete{Key: key}
	case n < 6:
		return del
	}
	return set
}

// interactive runs each operation as a step, after a step that fails and must leave no trace.
func (p *pagesRun) interactive(c *coord.Coordinator, ops []op.Op, pessimistic bool) error {
	ctx := p.t.Context()
	tx, err := c.Begin(ctx, coord.BeginOptions{Pessimistic: pessimistic})
	if err != nil {
		return err
	}
	defer tx.Rollback()
	for _, o := range ops {
		_ = tx.Step(ctx, func(d coord.Doer) error {
			d.Do(ctx, []op.Op{p.randomOp(), p.randomOp()})
			return errors.ErrUnsupported
		})
		if err := tx.Step(ctx, func(d coord.Doer) error { return firstError(d.Do(ctx, []op.Op{o})) }); err != nil {
			return err
		}
	}
	_, err = tx.Commit(ctx)
	return err
}

func (p *pagesRun) step() {
	i, ctx := p.r.IntN(len(p.coords)), p.t.Context()
	c, ops := p.coords[i], []op.Op{p.randomOp(), p.randomOp(), p.randomOp()}
	var err error
	switch how := p.r.IntN(7); how {
	case 0, 1:
		err = firstError(p.c.Nodes[i].Router().Do(ctx, ops))
	case 2:
		_, _, err = c.Atomic(ctx, ops, nil)
	case 3:
		_, err = transact(c, ops...)
	case 4, 5:
		err = p.interactive(c, ops, how == 5)
	default:
		order := p.r.Perm(len(hashKeys))
		if from, to := hashKeys[order[0]], hashKeys[order[1]]; len(p.model[from]) > 0 {
			err = rename(ctx, c, from, to)
			p.model[to], p.model[from] = p.model[from], nil
		}
		ops = nil
	}
	if err != nil {
		p.t.Fatal(err)
	}
	for _, o := range ops {
		p.model.apply(o)
	}
	p.past[clustertest.Now(p.t, p.c.Nodes[i])] = maps.Clone(p.model)
}

// checkAt compares every way to read the hashes at a timestamp with the model.
func (p *pagesRun) checkAt(at op.Timestamp) {
	router := p.c.Nodes[p.r.IntN(len(p.coords))].Router()
	scan := router.ReadAt(p.t.Context(), at, []op.Op{&op.Scan{Space: op.SpaceKey, ByName: true, Values: true, Limit: 100}}, true)[0]
	for _, key := range hashKeys {
		want := flatHash(p.past[at][key])
		out := router.ReadAt(p.t.Context(), at, []op.Op{
			wholeHash(key), &op.GetRaw{Key: []byte(key), Values: true}, &op.History{Key: []byte(key), Limit: 1}}, true)
		if err := errors.Join(scan.Err, firstError(out)); err != nil {
			p.t.Fatal(err)
		}
		got := [][]byte{out[0].Value, out[1].Value}
		if len(want) > 0 {
			old := router.Do(p.t.Context(), []op.Op{&op.GetRaw{Key: []byte(key), Values: true, AtRev: out[1].Rev}})[0]
			got = append(got, out[2].Items[0].Value, old.Value, scan.Items[0].Value)
			scan.Items = scan.Items[1:]
		}
		if i := slices.IndexFunc(got, func(b []byte) bool { return !bytes.Equal(b, want) }); i >= 0 {
			p.t.Fatalf("read %d of %s at %d returned %d bytes that differ from the model's %d", i, key, at, len(got[i]), len(want))
		}
	}
	if len(scan.Items) > 0 {
		p.t.Fatalf("the scan at %d also returned %q", at, scan.Items[0].Key)
	}
}

// checkFeed replays the change feed in small pages and compares it with the model.
func (p *pagesRun) checkFeed(since op.Timestamp) {
	state := map[string][]byte{}
	for _, at := range slices.Sorted(maps.Keys(p.past)) {
		for since < at {
			o := &op.Changes{Space: op.SpaceKey, Since: since, Limit: 100, MaxBytes: 1 << 10}
			out := []op.Outcome{p.c.Nodes[0].Router().ChangesUpTo(p.t.Context(), o, at)}
			if err := firstError(out); err != nil {
				p.t.Fatal(err)
			}
			for _, it := range out[0].Items {
				state[string(it.Key)] = it.Value
			}
			since = out[0].TS
		}
		for _, key := range hashKeys {
			if !bytes.Equal(state[key], flatHash(p.past[at][key])) {
				p.t.Fatalf("the feed's value of %s at %d differs from the model", key, at)
			}
		}
	}
}

func TestCollectionsAgainstModel(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		p := &pagesRun{t: t, c: c, r: rand.New(rand.NewPCG(1, 2)), model: hashModel{}, past: map[op.Timestamp]hashModel{}}
		for _, n := range c.Nodes {
			p.coords = append(p.coords, withOversized(n))
			defer p.coords[len(p.coords)-1].Close()
		}
		began := clustertest.Now(t, c.Nodes[0])
		partition := func(key string) uint32 { return c.Nodes[0].Router().Partition(op.Key([]byte(key))) }
		var parent, child uint32
		for i := range 60 {
			switch p.step(); i {
			case 15, 30:
				key := hashKeys[i/15]
				parent = partition(key)
				child = c.Split(0, parent, clustertest.Position(key))
			case 45:
				c.Merge(0, parent, child)
			}
		}
		for _, at := range slices.Sorted(maps.Keys(p.past)) {
			p.checkAt(at)
		}
		p.checkFeed(began)
		c.CheckReplicas()
	})
}

// onLargeStore runs a test on a node whose store has room for full log entries.
func onLargeStore(t *testing.T, v1 bool, test func(t *testing.T, n *node.Node, c *coord.Coordinator)) {
	longtest.SkipIfShort(t)
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		cfg := clustertest.Config(dir, 2)
		cfg.Store.MemTableBytes, cfg.ManualFinalize = 32<<20, v1
		if v1 {
			cfg.VersionsBehind = int(op.Newest - op.V1)
		}
		n := clustertest.Open(t, cfg)
		defer clustertest.Close(t, n)
		c := withOversized(n)
		defer c.Close()
		test(t, n, c)
		clustertest.AwaitIdle(t, n)
	})
}

// manyFields returns an operation of 3 MB whose pages exceed one log entry.
func manyFields(key, prefix string) *op.HashSet {
	o := &op.HashSet{Key: []byte(key), MaxBytes: 4 << 20}
	for i := range 5500 {
		o.Fields = append(o.Fields, op.Field{Name: fmt.Append(nil, prefix, i), Value: bytes.Repeat([]byte{byte(i)}, 520)})
	}
	return o
}

func setField(key, field, value string) *op.HashSet {
	return &op.HashSet{Key: []byte(key), Fields: []op.Field{{Name: []byte(field), Value: []byte(value)}}}
}

func TestOversizedOperations(t *testing.T) {
	onLargeStore(t, false, func(t *testing.T, n *node.Node, c *coord.Coordinator) {
		model := hashModel{}
		// The small writes before and after the oversized one keep their order.
		ops := []op.Op{setField("h", "a1", "before"), manyFields("h", "a"), setField("h", "a2", "after")}
		for _, field := range []string{"x", "y"} {
			ops = append(ops, setField("h", field, string(make([]byte, 3<<20))))
		}
		if err := firstError(n.Router().Do(t.Context(), ops)); err != nil {
			t.Fatal(err)
		}
		for _, o := range ops {
			model.apply(o)
		}
		before := clustertest.Now(t, n)
		if err := rename(t.Context(), c, "h", "other"); err != nil {
			t.Fatal(err)
		}
		old := n.Router().ReadAt(t.Context(), before, []op.Op{wholeHash("h")}, true)
		out := clustertest.Do(t, n, wholeHash("other"), &op.GetRaw{Key: []byte("other"), Values: true},
			&op.History{Key: []byte("other"), Limit: 1}, &op.Count{Space: op.SpaceKey})
		want := flatHash(model["h"])
		if !bytes.Equal(old[0].Value, want) || !bytes.Equal(out[0].Value, want) {
			t.Errorf("read %d bytes before the rename and %d after it, want %d (%v)", len(old[0].Value), len(out[0].Value), len(want), old[0].Err)
		}
		if out[1].Value != nil || out[1].Key().OmittedBytes != int64(len(want)) || !out[2].Items[0].Lost || out[3].Int != 1 {
			t.Errorf("GetRaw has %d bytes and size %d, History has Lost %v, Count is %d",
				len(out[1].Value), out[1].Key().OmittedBytes, out[2].Items[0].Lost, out[3].Int)
		}
	})
}

// The conversion of a large value of version 1 exceeds one log entry.
func TestLargeValueOfVersion1IsConverted(t *testing.T) {
	onLargeStore(t, true, func(t *testing.T, n *node.Node, _ *coord.Coordinator) {
		model, old, change := hashModel{}, manyFields("h", "a"), setField("h", "a7", "new")
		clustertest.Do(t, n, old)
		model.apply(old)
		model.apply(change)
		if err := n.Operator().Finalize(t.Context()); err != nil {
			t.Fatal(err)
		}
		<-n.Router().Version().Reached(op.V2)
		out := clustertest.Do(t, n, change, wholeHash("h"), &op.Version{Name: op.Key([]byte("h")), Full: true})
		if out[0].Rev != 2 || !bytes.Equal(out[1].Value, flatHash(model["h"])) || len(out[2].Value) > 1<<10 {
			t.Errorf("revision %d, a hash of %d bytes, a record of %d", out[0].Rev, len(out[1].Value), len(out[2].Value))
		}
	})
}
