package notify

import "testing"

func ready(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func TestSendCoalesces(t *testing.T) {
	c := make(chan struct{}, 1)
	Send(c)
	Send(c)
	if !ready(c) {
		t.Error("the notification was lost")
	}
	if ready(c) {
		t.Error("two notifications were queued")
	}
}

func TestBroadcastWakesOnlyEarlierWaiters(t *testing.T) {
	var b Broadcast
	b.Notify()
	first, second := b.Next(), b.Next()
	if ready(first) {
		t.Error("a waiter woke for an earlier notification")
	}
	b.Notify()
	if !ready(first) || !ready(second) {
		t.Error("a waiter did not wake")
	}
	if ready(b.Next()) {
		t.Error("a later waiter woke")
	}
}
