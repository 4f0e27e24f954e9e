package cursor

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/net/rpc/rpctest"
	"kahuna/internal/op"
)

func position(name string) Position {
	return Position{Slot: 900, Name: []byte(name), Pages: 3, Seen: 77}
}

func issue(table *Table, name string) uint64 {
	cursor, _ := table.Issue(op.SpaceKey, position(name), op.Newest)
	return cursor
}

// Nodes of different versions exchange cursors, so the function must not change.
func TestCursorFormat(t *testing.T) {
	for version, want := range map[op.ClusterVersion]uint64{op.V10: 7991979929731081, op.V11: 83445104607237} {
		c, at := New(2), Position{Slot: 9, Name: []byte("a")}
		if got, _ := c.Issue(op.SpaceKey, at, version); got != want {
			t.Errorf("at version %s, the cursor of a name is %d", version, got)
		}
		if got := c.Lookup(t.Context(), op.SpaceKey, want); !reflect.DeepEqual(got, at) {
			t.Errorf("at version %s, the cursor stands for %+v", version, got)
		}
		if got, _ := c.Issue(op.SpaceKey, Position{Slot: 77}, version); got != 77 {
			t.Errorf("at version %s, the cursor of a slot is %d", version, got)
		}
	}
}

// Lua prints 14 digits, and a scan with a forgotten cursor must not skip its slot.
func TestCursorsAreShortAndResumeBeforeTheirPosition(t *testing.T) {
	c := New(1)
	for slot := range uint16(op.Slots) {
		cursor, _ := c.Issue(op.SpaceKey, Position{Slot: slot, Name: []byte("a")}, op.Newest)
		if printed := fmt.Sprintf("%.14g", float64(cursor)); printed != fmt.Sprint(cursor) {
			t.Fatalf("Lua prints the cursor %d as %s", cursor, printed)
		}
		if at := New(1).Lookup(t.Context(), op.SpaceKey, cursor); at.Slot > slot || slot-at.Slot >= slotSpread || at.Name != nil {
			t.Fatalf("a forgotten cursor of slot %d resumes at %+v", slot, at)
		}
	}
}

func TestEvictsLeastRecentlyUsed(t *testing.T) {
	c := New(2)
	a, b := issue(c, "a"), issue(c, "b")
	c.Lookup(t.Context(), op.SpaceKey, a)
	for cursor, want := range map[uint64]Position{a: position("a"), b: {Slot: slotOf(b)}, issue(c, "c"): position("c")} {
		if got := c.Lookup(t.Context(), op.SpaceKey, cursor); !reflect.DeepEqual(got, want) {
			t.Errorf("cursor %d: %+v; want %+v", cursor, got, want)
		}
	}
	if got := c.Lookup(t.Context(), op.SpaceLock, a); got.Name != nil {
		t.Errorf("a key cursor was accepted for locks: %+v", got)
	}
	c.limit = 10
	issue(c, strings.Repeat("x", storedBytesMax-5))
	if len(c.byCursor) != 1 || c.bytes != storedBytesMax {
		t.Errorf("%d positions of %d bytes are kept", len(c.byCursor), c.bytes)
	}
}

func TestCollisionIsRefused(t *testing.T) {
	first, second := Position{Name: []byte("394323")}, Position{Name: []byte("1120998")} // These names have the same hash.
	c := New(2)
	cursor, _ := c.Issue(op.SpaceKey, first, op.V10)
	if same, ok := c.Issue(op.SpaceKey, second, op.V10); same != cursor || ok {
		t.Errorf("Issue returned %d, %v; want %d, false", same, ok, cursor)
	}
	if got := c.Lookup(t.Context(), op.SpaceKey, cursor); !reflect.DeepEqual(got, first) {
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
		if got := b.Lookup(t.Context(), op.SpaceKey, 9); got.Slot != 9 || net.Calls.Load() > 0 {
			t.Error("the cursor of a slot was not resolved locally")
		}
		if got := b.Lookup(t.Context(), op.SpaceKey, issue(a, "x")); string(got.Name) != "x" || time.Since(began) > 0 {
			t.Errorf("got %+v after %v", got, time.Since(began))
		}
		if got := b.Lookup(t.Context(), op.SpaceKey, issue(New(1), "y")); got.Name != nil || time.Since(began) != peerTimeout {
			t.Errorf("got %+v after %v", got, time.Since(began))
		}
	})
}
