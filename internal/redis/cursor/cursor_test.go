package cursor

import (
	"math/rand/v2"
	"strings"
	"testing"

	"kahuna/internal/op"
)

func TestEvictsLeastRecentlyUsed(t *testing.T) {
	c := New(2, rand.New(rand.NewPCG(1, 2)).Uint64)
	at := func(name string) *op.Position { return &op.Position{Slot: 9, Name: []byte(name)} }
	a, b := c.Encode(op.SpaceKey, at("a")), c.Encode(op.SpaceKey, at("b"))
	c.Decode(op.SpaceKey, a)
	third := c.Encode(op.SpaceKey, at("c"))
	for cursor, want := range map[uint64]string{a: "a", b: "", third: "c"} {
		if got := c.Decode(op.SpaceKey, cursor); string(got.Name) != want || got.Slot != 9 {
			t.Errorf("cursor %d: %+v, want %q", cursor, got, want)
		}
	}
	if got := c.Decode(op.SpaceLock, a); got.Name != nil || got.Slot != 9 {
		t.Errorf("a key cursor was accepted for locks: %+v", got)
	}
	if got := c.Encode(op.SpaceKey, &op.Position{Slot: 77}); got != 77 {
		t.Errorf("the cursor of a slot is %d", got)
	}
	if len(c.byID) != 2 || c.used.Len() != 2 || c.bytes != 2 {
		t.Errorf("%d and %d positions of %d bytes are kept", len(c.byID), c.used.Len(), c.bytes)
	}
	c.limit = 10
	c.Encode(op.SpaceKey, at(strings.Repeat("x", maxNameBytes)))
	if len(c.byID) != 1 || c.bytes != maxNameBytes {
		t.Errorf("%d positions of %d bytes are kept", len(c.byID), c.bytes)
	}
}
