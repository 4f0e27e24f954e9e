package clients

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidislock"
)

// TestRueidislock checks rueidislock, whose waiters are woken by client-side cache invalidations.
func TestRueidislock(t *testing.T) {
	for name, option := range map[string]rueidislock.LockerOption{"one by one": {}, "NOLOOP": {NoLoopTracking: true}, "SETPX": {FallbackSETPX: true}} {
		t.Run(name, func(t *testing.T) {
			option.ClientOption, option.KeyValidity = rueidis.ClientOption{InitAddress: []string{addr}}, time.Minute
			// After the default of 20 ms all callers may wait forever, as they do with a
			// KeyMajority of 1.
			option.TryNextAfter = time.Minute
			lockers := make([]rueidislock.Locker, 2)
			for i := range lockers {
				var err error
				if lockers[i], err = rueidislock.NewLocker(option); err != nil {
					t.Fatal(err)
				}
				defer lockers[i].Close()
			}
			held, release, err := lockers[0].WithContext(t.Context(), "rueidislock:m")
			if err != nil {
				t.Fatal(err)
			}
			if _, _, err := lockers[1].TryWithContext(t.Context(), "rueidislock:m"); !errors.Is(err, rueidislock.ErrNotLocked) {
				t.Errorf("a second lock gives %v", err)
			}
			if held.Err() != nil {
				t.Error("the lock is lost:", held.Err())
			}
			time.AfterFunc(50*time.Millisecond, release)
			if _, release, err := lockers[1].WithContext(t.Context(), "rueidislock:m"); err != nil {
				t.Error(err)
			} else {
				release()
			}
			c := connect(t)
			count(t, c, "rueidislock:"+name, func(ctx context.Context) (func() error, error) {
				_, release, err := lockers[0].WithContext(ctx, "rueidislock:c")
				return func() error { release(); return nil }, err
			})
		})
	}
}
