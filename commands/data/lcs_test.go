package data

import (
	"bytes"
	"runtime"
	"testing"
)

// Every connection can run an LCS at the same time, so the table must be small.
func TestLCSTakesLittleMemory(t *testing.T) {
	a, b := bytes.Repeat([]byte("ab"), 2000), bytes.Repeat([]byte("ba"), 2000)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	if n := newLCSTable(a, b).length; n != 3999 {
		t.Errorf("length %d", n)
	}
	runtime.ReadMemStats(&after)
	if took := after.TotalAlloc - before.TotalAlloc; took > 4<<20 {
		t.Errorf("took %d bytes", took)
	}
}
