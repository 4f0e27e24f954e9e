package storage

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"kahuna/internal/base/testutil/longtest"
)

// A bufferTable holds the last write of each key, and runs handed to readers never change.
func TestBufferTable(t *testing.T) {
	longtest.SkipIfShort(t)
	for seed := range uint64(10) {
		r := rand.New(rand.NewPCG(seed, 0))
		var table bufferTable
		model := map[string]string{}
		type seen struct {
			runs []run
			was  map[string]string
		}
		var views []seen
		for range 300 {
			writes := make([]write, 1+r.IntN(20))
			for i := range writes {
				key, value := fmt.Sprintf("%0*d", 1+r.IntN(10), r.IntN(200)), fmt.Sprint(r.Uint32())
				writes[i] = write{key: []byte(key), value: []byte(value)}
				model[key] = value
			}
			table.put(writes)
			key := fmt.Sprint(r.IntN(200))
			if w := table.find([]byte(key)); w == nil && model[key] != "" || w != nil && string(w.value) != model[key] {
				t.Fatalf("seed %d: found %v for key %s, want %q", seed, w, key, model[key])
			}
			switch r.IntN(10) {
			case 0:
				table.compact()
			case 1, 2, 3, 4:
				table.sortTail()
				views = append(views, seen{table.runs, maps.Clone(model)})
			}
			for i := 1; i < len(table.runs); i++ {
				if len(table.runs[i]) < runGrowth*len(table.runs[i-1]) {
					t.Fatalf("seed %d: a run of %d after one of %d", seed, len(table.runs[i]), len(table.runs[i-1]))
				}
			}
		}
		table.compact()
		views = append(views, seen{table.runs, model})
		for _, v := range views {
			checkRuns(t, r, v.runs, v.was)
		}
		bytes := 0
		for _, p := range table.runs[0] {
			bytes += p.size()
		}
		if table.keys != len(model) || table.bytes != bytes || len(table.runs) != 1 {
			t.Fatalf("seed %d: %d keys, %d bytes in %d runs; expected %d, %d and 1", seed, table.keys, table.bytes, len(table.runs), len(model), bytes)
		}
	}
}

// checkRuns compares runs with a model, by key and with cursors in both directions.
func checkRuns(t *testing.T, r *rand.Rand, runs []run, model map[string]string) {
	t.Helper()
	for key, value := range model {
		if w := find(runs, []byte(key)); w == nil || string(w.value) != value {
			t.Fatalf("%s is %v, not %s", key, w, value)
		}
	}
	if w := find(runs, []byte("x")); w != nil {
		t.Fatalf("there is %v", w)
	}
	lo, hi := fmt.Sprint(r.IntN(100)), fmt.Sprint(r.IntN(100))
	var keys []string
	for _, key := range slices.Sorted(maps.Keys(model)) {
		if key >= lo && key < hi {
			keys = append(keys, key)
		}
	}
	for _, reverse := range []bool{false, true} {
		m := mergeIterator{span: span{lo: []byte(lo), hi: []byte(hi), reverse: reverse}}
		for _, run := range runs {
			m.cursors = append(m.cursors, newRunCursor(run, m.span))
		}
		var walked []string
		for w := m.first(); w != nil; w = m.first() {
			if string(w.value) != model[string(w.key)] {
				t.Fatalf("%s is %s, not %s", w.key, w.value, model[string(w.key)])
			}
			walked = append(walked, string(w.key))
			m.pass(w.key)
		}
		if reverse {
			slices.Reverse(walked)
		}
		if !slices.Equal(walked, keys) {
			t.Fatalf("from %s to %s there are %q, not %q", lo, hi, walked, keys)
		}
	}
	for _, run := range runs {
		c, to := newRunCursor(run, span{}), fmt.Sprint(r.IntN(200))
		c.skip([]byte(to))
		at := slices.IndexFunc(run, func(p runEntry) bool { return string(p.key) >= to })
		if w := c.peek(); (w == nil) != (at < 0) || w != nil && w != run[at].write {
			t.Fatalf("after a skip to %s comes %v", to, w)
		}
	}
}
