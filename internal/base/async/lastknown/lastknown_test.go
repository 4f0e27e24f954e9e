package lastknown

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestHangingSourceDelaysOnlyTheFirstCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var v Value[int]
		expect := func(delay time.Duration, want int, wantWait time.Duration) {
			t.Helper()
			began := time.Now()
			got, err := v.Get(t.Context(), func(previous int) int {
				time.Sleep(delay)
				return previous + 1
			})
			if waited := time.Since(began); got != want || err != nil || waited != wantWait {
				t.Errorf("got %d, %v after %v; want %d after %v", got, err, waited, want, wantWait)
			}
		}
		expect(time.Minute, 1, time.Minute) // There is no previous value.
		expect(Patience/2, 2, Patience/2)
		expect(time.Hour, 2, Patience)
		expect(0, 2, 0) // The load that hangs is not repeated.
		if running := v.Running(); running != Patience {
			t.Errorf("the load has run for %v", running)
		}
		time.Sleep(time.Hour)
		expect(0, 4, 0)
	})
}

func TestFirstLoadEndsWithTheContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		answer := make(chan int)
		defer close(answer)
		if _, err := new(Value[int]).Get(ctx, func(int) int { return <-answer }); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v", err)
		}
	})
}
