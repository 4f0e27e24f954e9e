package storage

import (
	"strconv"
	"strings"
	"testing"
)

func TestCrashedStoreOpensWithSmallerMemtables(t *testing.T) {
	o := testOptions(t.TempDir())
	o.MemTableBytes *= 8
	s := mustOpen(t, o)
	defer s.Close()
	value := strings.Repeat("v", 50<<10)
	for i := range 80 {
		set(t, s, strconv.Itoa(i), value)
	}
	must(t, s.buffer.flush())
	if got := get(t, openTest(t, copyDir(t, o.Dir)), "79"); got != value {
		t.Fatalf("the last value has %d bytes, want %d", len(got), len(value))
	}
}
