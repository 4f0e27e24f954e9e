package node

import (
	"fmt"
	"testing"
)

// TestManyTailsDoNotLinger: each has a goroutine, and a client may wait for thousands of other keys each time.
func TestManyTailsDoNotLinger(t *testing.T) {
	f := &feeds{tails: map[tailKey]*tail{}}
	last := &tail{f: f}
	for i := range tailsLingering {
		f.tails[tailKey{prefix: fmt.Sprint(i)}] = last
	}
	if p := last.patience(); p != tailLinger {
		t.Errorf("a tail is kept for %v", p)
	}
	f.tails[tailKey{prefix: "more"}] = last
	if p := last.patience(); p != 0 {
		t.Errorf("one of too many is kept for %v", p)
	}
}
