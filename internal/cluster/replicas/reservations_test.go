package replicas

import (
	"testing"

	"kahuna/internal/op"
)

func atSlot(n uint16) op.Position { return op.Position{Slot: n} }

func TestReservations(t *testing.T) {
	var c reservations
	if !c.take(1, atSlot(10), atSlot(20)) || c.take(2, atSlot(19), atSlot(30)) || !c.take(2, atSlot(20), atSlot(30)) {
		t.Error("a range was reserved twice, or a free range was refused")
	}
	if !c.take(1, atSlot(10), atSlot(15)) || !c.take(3, atSlot(15), atSlot(20)) {
		t.Error("a replaced reservation is still held")
	}
	c.release(2)
	if !c.take(4, atSlot(20), op.Position{}) {
		t.Error("a released reservation is still held")
	}
}
