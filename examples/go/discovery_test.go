package main

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/client"
)

func TestRepeatPausesBetweenAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		began := time.Now()
		attempts := 0
		repeat(ctx, func() error {
			attempts++
			if attempts > 11 {
				t.Fatalf("%d attempts in %v", attempts, time.Since(began))
			}
			return client.ErrLost
		})
		if took := time.Since(began); took != 5*time.Second {
			t.Errorf("repeat returned after %v, want 5s", took)
		}
	})
}
