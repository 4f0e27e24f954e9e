package collection

import (
	"bytes"
	"iter"
	"testing"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
)

// txView is a memView that acts as the view of a transaction.
type txView struct {
	*memView
	buffer Buffer
	staged int // calls of Stage
}

func (v *txView) Prefetch(iter.Seq[op.Name]) error       { return nil }
func (v *txView) Expect(int) error                       { return nil }
func (v *txView) NewGeneration() uint64                  { return uint64(v.next().now) }
func (v *txView) Buffer() *Buffer                        { return &v.buffer }
func (v *txView) BeginStagedCopy() (op.Timestamp, error) { return v.next().now, nil }

func (v *txView) Stage(o *op.StagePages) error {
	v.staged++
	_, err := Stage(v.memView, o)
	return err
}

func (v *txView) flush(t *testing.T) {
	t.Helper()
	if err := v.buffer.Flush(v); err != nil || v.buffer.Bytes() != 0 {
		t.Fatalf("Flush left %d bytes and returned %v", v.buffer.Bytes(), err)
	}
}

// A third of the operations fail after their changes, and must leave the buffered pages as they were.
func TestBufferAgainstModel(t *testing.T) {
	for seed := range uint64(scaled(12, 4)) {
		m := newRun(t, kinds[seed%4], seed, int(seed*6))
		v := &txView{memView: m.v}
		for i := range 600 {
			m.growing = i%300 < 170
			m.stepOn(v, []op.Status{op.OK, op.OK, op.NotFinite}[m.r.IntN(3)])
			if m.r.IntN(40) == 0 {
				v.flush(t)
				m.v.sweep(t)
				m.compare()
			}
		}
	}
}

func TestFailedClearKeepsBufferedPages(t *testing.T) {
	v := &txView{memView: newView()}
	for _, step := range []func(*List) op.Result{
		func(l *List) op.Result {
			for i := range 500 {
				l.Insert(i, element(i))
			}
			return op.Result{}
		},
		func(l *List) op.Result {
			l.Set(250, long(600))
			l.Clear()
			l.Insert(0, long(600))
			return op.Result{Status: op.NotFinite}
		},
	} {
		if _, err := UseList(v, key, step); err != nil {
			t.Fatal(err)
		}
	}
	v.flush(t)
	do(t, v.memView, UseList, func(l *List) {
		if l.Len() != 500 || !bytes.Equal(l.At(250), element(250)) || v.unreachable() > 0 {
			t.Errorf("the list has %d elements, %.20s at 250, and %d unreachable pages", l.Len(), l.At(250), v.unreachable())
		}
	})
}

func TestTransactionWritesEachPageOnce(t *testing.T) {
	const pushes = 5000
	v := &txView{memView: listOf(t, 1000)}
	v.work = work{}
	for i := range pushes {
		_, err := UseList(v, key, func(l *List) op.Result { l.Insert(l.Len(), element(i)); return op.Result{} })
		if err != nil {
			t.Fatal(err)
		}
	}
	v.flush(t)
	// Each operation reads and writes the head.
	if reads, writes := v.work.reads-pushes, v.work.writes-pushes; reads > 2 || writes >= len(v.rows) {
		t.Errorf("%d reads and %d writes of pages, for a list of %d records", reads, writes, len(v.rows))
	}
}

// The source has trims and buffered changes. Sweep spares the copy until its head must have committed.
func TestStagedCopy(t *testing.T) {
	longtest.SkipIfShort(t)
	m := newRun(t, op.TypeList, 7, 90)
	for m.growing = true; len(flatOf(m.kind, m.model)) < 2*stagedBytesMin; {
		m.step()
	}
	v := &txView{memView: m.v}
	for i := range 12 {
		m.growing = i%2 == 0
		m.stepOn(v, op.OK)
	}
	dump, err := Dump(v, &op.Dump{Key: key, MaxBytes: 1})
	m.equal("the error of Dump", err, nil)
	source := m.v.head()
	_, err = Restore(v, &op.PutRaw{Key: key, Type: m.kind, Value: dump.Value}, putRaw)
	if err != nil || v.staged < 2 {
		t.Fatalf("Restore called Stage %d times and returned %v", v.staged, err)
	}
	copied := m.v.head()

	delete(m.v.rows, "") // the transaction has not committed yet
	m.v.sweep(t)
	m.v.rows[""] = copied
	m.compare()

	m.v.rows[""] = source
	m.v.now = m.v.now.Add(StagedLifetimeMilli)
	m.v.sweep(t)
	m.equal("the number of records after the staging time", len(m.v.rows), 1)
}

func TestBufferKeepsThePagesOfSuccessfulOperations(t *testing.T) {
	for what, c := range map[string]struct {
		fn     func(*List)
		status op.Status
		want   int
	}{
		"a read":        {func(l *List) { l.At(0) }, op.OK, bufferedNodeBytes},
		"a failed read": {func(l *List) { l.At(0) }, op.NotFound, 0},
		"a write":       {func(l *List) { l.Set(399, long(700)) }, op.OK, bufferedNodeBytes + 2*bufferedNameBytes + 700},
	} {
		v := &txView{memView: listWith(t, 400, long(600))}
		_, err := UseList(v, key, func(l *List) op.Result {
			c.fn(l)
			return op.Result{Status: c.status}
		})
		if err != nil || v.buffer.Bytes() != c.want {
			t.Errorf("%s left %d bytes, want %d (%v)", what, v.buffer.Bytes(), c.want, err)
		}
	}
}

func TestBufferIgnoresAReplacedGeneration(t *testing.T) {
	v := &txView{memView: listWith(t, 1, long(600))}
	c := openHead(v)
	(&List{c}).Set(0, long(700))
	c.save()
	do(t, v.memView, UseList, func(l *List) { l.rebuild([][]byte{long(800)}) })
	if got := (&List{openHead(v)}).At(0); len(got) != 800 {
		t.Errorf("the element has %d bytes, want 800", len(got))
	}
}

// Only a copy that will be staged may exceed the limit of its Dump.
func TestDumpLimit(t *testing.T) {
	const overhead = 4 // of the flat encoding
	for _, c := range []struct {
		rules    op.ClusterVersion
		size     int
		maxBytes uint64
		want     op.Status
	}{
		{op.V3, stagedBytesMin, 1, op.OK},
		{op.V3, stagedBytesMin - 1, 1, op.ReadLimit},
		{op.V2, stagedBytesMin, stagedBytesMin - 1, op.ReadLimit},
		{op.V2, stagedBytesMin, stagedBytesMin, op.OK},
	} {
		v := &txView{memView: listWith(t, 1, long(c.size-overhead))}
		v.rules = c.rules
		if res, err := Dump(v, &op.Dump{Key: key, MaxBytes: c.maxBytes}); err != nil || res.Status != c.want {
			t.Errorf("%+v: status %d, %v", c, res.Status, err)
		}
	}
	if res, err := Dump(newView(), &op.Dump{Key: key}); err != nil || res.Found {
		t.Errorf("a missing key: found %v, %v", res.Found, err)
	}
}

func TestStagedPagesFillTheirRequests(t *testing.T) {
	half := stageBytesMax/2 - stagedPageBytes - 10*len(key)
	for extra, want := range []int{1, 2} {
		v := &txView{memView: listWith(t, 2, long(half+extra))}
		dump, err := Dump(v, &op.Dump{Key: key})
		if err == nil {
			_, err = Restore(v, &op.PutRaw{Key: key, Type: op.TypeList, Value: dump.Value}, putRaw)
		}
		if err != nil || v.staged != want {
			t.Errorf("two pages of %d bytes took %d requests, want %d (%v)", half+extra, v.staged, want, err)
		}
	}
}
