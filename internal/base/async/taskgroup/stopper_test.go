package taskgroup

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestStopCancelsAndWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began := NewStopper(t.Context()), time.Now()
		s.Go(func() {
			<-s.Context().Done()
			time.Sleep(time.Second)
		})
		if !s.Enter() {
			t.Fatal("a running Stopper refused a task")
		}
		time.AfterFunc(2*time.Second, s.Leave)
		s.Stop()
		if took := time.Since(began); took != 2*time.Second {
			t.Errorf("Stop returned after %v, want 2s", took)
		}
		if s.Enter() || s.Go(func() { t.Error("a task ran after Stop") }) {
			t.Error("a task was admitted after Stop")
		}
	})
}

func TestStopperEndsWithItsParent(t *testing.T) {
	parent, cancel := context.WithCancel(t.Context())
	s := NewStopper(parent)
	cancel()
	if s.Enter() {
		t.Error("a task was admitted after the parent had ended")
	}
}
