package client

import (
	"context"
	"errors"
	"testing"
)

func TestAnotherClusterEndsTheLifetime(t *testing.T) {
	c := newCluster()
	first := c.lifetime()
	for _, id := range []string{"", "a", "", "a"} { // A server before 1.11.0 gives no ID.
		c.note(id)
	}
	if first.Err() != nil || c.hasReplaced("a") || c.hasReplaced("") {
		t.Fatalf("one cluster counts as replaced: %v", context.Cause(first))
	}
	c.note("b")
	if !errors.Is(context.Cause(first), ErrCollected) || c.lifetime().Err() != nil || !c.hasReplaced("a") || c.hasReplaced("b") {
		t.Errorf("after another cluster, the lifetime has ended with %v", context.Cause(first))
	}
}
