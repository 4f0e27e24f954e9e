package mvcc_test

import (
	"fmt"
	"runtime"
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// memory is a store that supports only point reads.
type memory struct {
	mvcc.Reader
	values map[string][]byte
}

func (m memory) Get(key []byte) ([]byte, bool, error) {
	value, ok := m.values[string(key)]
	return value, ok, nil
}
func (m memory) Set(key, value []byte) { m.values[string(key)] = value }
func (m memory) Delete(key []byte)     { delete(m.values, string(key)) }

// The operations of one entry may read many large values, on all replicas at once, so these must
// not stay in memory.
func TestReadValuesAreNotRetained(t *testing.T) {
	const values, bytes = 64, 1 << 20
	m := memory{values: map[string][]byte{}}
	name := func(i int) op.Name { return op.Key(fmt.Append(nil, i)) }
	var w mvcc.Working
	for i := range values {
		w.Reset(m, op.Timestamp(i+1))
		if _, err := w.Put(name(i), mvcc.Record{Type: mvcc.TypeString, Value: make([]byte, bytes)}); err != nil {
			t.Fatal(err)
		}
		if err := w.Flush(mvcc.Writer{Batch: m}); err != nil {
			t.Fatal(err)
		}
	}
	w.ResetRange(m, 1000, values)
	before := heap()
	for i := range values {
		if rec, found, err := w.Get(name(i)); err != nil || !found || len(rec.Value) != bytes {
			t.Fatal(found, err)
		}
		if _, err := w.Delete(name(i)); err != nil {
			t.Fatal(err)
		}
	}
	if held := heap() - before; held > values*bytes/4 {
		t.Errorf("%d values of %d bytes hold %d bytes", values, bytes, held)
	}
	runtime.KeepAlive(&w)
	runtime.KeepAlive(m)
}

func heap() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
