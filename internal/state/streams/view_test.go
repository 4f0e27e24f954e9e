package streams

import (
	"bytes"
	"errors"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/state/collection"
	"kahuna/mvcc"
)

var key, groupName = []byte("stream"), []byte("group")

// memView is a View of one key and its pages that counts the records that are read and written.
type memView struct {
	t             *testing.T
	now           op.Timestamp
	rows          map[string]mvcc.Record // by Name.Sub, which is empty for the key
	reads, writes int
	writtenBytes  int
}

func newView(t *testing.T) *memView {
	return &memView{t: t, now: op.Timestamp(1).Add(1_000_000), rows: map[string]mvcc.Record{}}
}

func (v *memView) Now() op.Timestamp                     { return v.now }
func (v *memView) Version() op.ClusterVersion            { return op.V3 }
func (v *memView) PutExpiry(op.Name, op.Timestamp) error { return errors.ErrUnsupported }

func (v *memView) Get(n op.Name) (mvcc.Record, bool, error) {
	v.reads++
	r, ok := v.rows[string(n.Sub)]
	return r, ok, nil
}

func (v *memView) Put(n op.Name, r mvcc.Record) (mvcc.Record, error) {
	v.writes++
	v.writtenBytes += len(r.Value)
	r.Value = bytes.Clone(r.Value)
	v.rows[string(n.Sub)] = r
	return r, nil
}

func (v *memView) Delete(n op.Name) (uint64, error) {
	v.writes++
	delete(v.rows, string(n.Sub))
	return 0, nil
}

// do runs an operation that must succeed.
func (v *memView) do(o op.Op) (op.Result, op.StreamResult) {
	v.t.Helper()
	v.now++
	res, _, err := Run(v, o)
	view, viewErr := res.Stream()
	if err != nil || viewErr != nil || res.Status != op.OK {
		v.t.Fatalf("%T returned status %d and the errors %v and %v", o, res.Status, err, viewErr)
	}
	return res, view
}

// inBulk applies a rule n times, many times in each operation.
func (v *memView) inBulk(n int, r func(s *stream, i int)) {
	const step = 20_000
	for from := 0; from < n; from += step {
		v.now++
		_, err := collection.UseStream(v, key, func(c *collection.Stream) op.Result {
			s := open(c, v.now)
			for i := from; i < min(from+step, n); i++ {
				r(s, i)
			}
			c.SetState(s.state.encode())
			return op.Result{}
		})
		if err != nil {
			v.t.Fatal(err)
		}
	}
}

// edit calls fn with the open stream. It stores the changes to the rows, but not those to the state.
func (v *memView) edit(fn func(s *stream)) {
	v.t.Helper()
	_, err := collection.UseStream(v, key, func(c *collection.Stream) op.Result {
		fn(open(c, v.now))
		return op.Result{}
	})
	if err != nil {
		v.t.Fatal(err)
	}
}

func id(milli int) op.StreamID { return op.StreamID{Milli: uint64(milli)} }

func addOp(value string) *op.StreamAdd {
	return &op.StreamAdd{Key: key, Fields: [][]byte{[]byte("f"), []byte(value)}}
}

// fill adds the entries 1-0 to n-0 and a group.
func (v *memView) fill(n int) *memView {
	o := addOp("a job of some bytes")
	o.Mode = op.ExplicitID
	v.inBulk(n, func(s *stream, i int) {
		o.ID = id(i + 1)
		s.add(o)
	})
	v.do(&op.GroupCreate{Key: key, Group: groupName, MakeStream: true})
	return v
}

func readOp(consumer string, count int) *op.GroupRead {
	return &op.GroupRead{Key: key, Group: groupName, Consumer: []byte(consumer), Count: int64(count)}
}

func (v *memView) length() int {
	res, _ := v.do(&op.StreamRange{Key: key})
	return int(res.Collection().Len)
}
