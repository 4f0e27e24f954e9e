package cursor

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/net/rpc/rpctest"
	"kahuna/internal/op"
)

func position(name string) *op.Position { return &op.Position{Slot: 9, Name: []byte(name)} }

func issue(table *Table, name string) uint64 {
	cursor, _ := table.Issue(op.SpaceKey, position(name))
	return cursor
}

// Nodes of different versions exchange cursors, so the function must not change.
func TestCursorFormat(t *testing.T) {
	if got := Of(op.SpaceKey, *position("a")); got != 7991979929731081 {
		t.Errorf("the cursor of a name is %d", got)
	}
	if got := Of(op.SpaceKey, op.Position{Slot: 77}); got != 77 {
		t.Errorf("the cursor of a slot is %d", got)
	}
}

func TestEvictsLeastRecentlyUsed(t *testing.T) {
	c := New(2)
	a, b := issue(c, "a"), issue(c, "b")
	c.Lookup(t.Context(), op.SpaceKey, a)
	for cursor, want := range map[uint64]string{a: "a", b: "", issue(c, "c"): "c"} {
		if got, found := c.Lookup(t.Context(), op.SpaceKey, cursor); string(got.Name) != want || got.Slot != 9 || found != (want != "") {
			t.Errorf("cursor %d: %+v, %v; want %q", cursor, got, found, want)
		}
	}
	if got, found := c.Lookup(t.Context(), op.SpaceLock, a); found || got.Name != nil || got.Slot != 9 {
		t.Errorf("a key cursor was accepted for locks: %+v", got)
	}
	c.limit = 10
	issue(c, strings.Repeat("x", maxNameBytes))
	if len(c.byCursor) != 1 || c.bytes != maxNameBytes {
		t.Errorf("%d positions of %d bytes are kept", len(c.byCursor), c.bytes)
	}
}

func TestCollisionIsRefused(t *testing.T) {
	first, second := "394323", "1120998" // These names have the same hash.
	c := New(2)
	cursor := issue(c, first)
	if same, ok := c.Issue(op.SpaceKey, position(second)); same != cursor || ok {
		t.Errorf("Issue returned %d, %v; want %d, false", same, ok, cursor)
	}
	if got, _ := c.Lookup(t.Context(), op.SpaceKey, cursor); string(got.Name) != first {
		t.Errorf("the cursor stands for %q", got.Name)
	}
}

// A frozen peer delays only the lookups that no other peer can answer.
func TestLookupAsksPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := rpctest.NewNetwork("a", "b", "old", "dead", "frozen")
		a, b := New(2), New(2)
		a.Connect(net.Start("a"))
		b.Connect(net.Start("b"))
		net.Start("old")
		net.Freeze("frozen")
		began := time.Now()
		if _, found := b.Lookup(t.Context(), op.SpaceKey, 9); !found || net.Calls.Load() > 0 {
			t.Error("the cursor of a slot was not resolved locally")
		}
		if got, found := b.Lookup(t.Context(), op.SpaceKey, issue(a, "x")); !found || string(got.Name) != "x" || time.Since(began) > 0 {
			t.Errorf("got %+v, %v after %v", got, found, time.Since(began))
		}
		if got, found := b.Lookup(t.Context(), op.SpaceKey, Of(op.SpaceKey, *position("y"))); found || time.Since(began) != peerTimeout {
			t.Errorf("got %+v, %v after %v", got, found, time.Since(began))
		}
	})
}
