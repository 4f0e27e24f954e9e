package backoff

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(time.Second, 5*time.Second)
		for range 2 {
			for _, want := range []time.Duration{time.Second, 2 * time.Second, 4 * time.Second, 5 * time.Second, 5 * time.Second} {
				began := time.Now()
				if !b.Pause(t.Context()) || time.Since(began) != want {
					t.Errorf("paused for %v, want %v", time.Since(began), want)
				}
			}
			b.Reset()
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if b.Pause(ctx) {
			t.Error("the pause outlasted its context")
		}
	})
}
