package gc_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/gc"
)

func TestHoldsBelongToUsers(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		cfg := clustertest.Config(dir, 1)
		cfg.GC.HoldsMax, cfg.GC.UserHoldsMax = 7, 2
		n := clustertest.Open(t, cfg)
		defer clustertest.Close(t, n)
		h, ctx := n.GC().History(), t.Context()
		jobs, web, admin := gc.Holder{User: "jobs\xff"}, gc.Holder{User: "jobs\xfe"}, gc.Holder{User: "root", Admin: true}
		hold := func(by gc.Holder, want error) gc.Hold {
			t.Helper()
			hold, err := h.Hold(ctx, by, 0, 1000)
			if !errors.Is(err, want) {
				t.Fatalf("hold by %+v: got %v, want %v", by, err, want)
			}
			return hold
		}
		backup, own := hold(gc.BackupHolder, nil), hold(jobs, nil)
		hold(jobs, nil)
		hold(jobs, gc.ErrTooManyHolds)
		other, unowned := hold(web, nil), hold(gc.Holder{}, nil)
		for range 3 {
			hold(admin, nil)
		}
		hold(admin, gc.ErrTooManyHolds)
		hold(gc.BackupHolder, nil)

		for by, want := range map[gc.Holder]int{jobs: 3, web: 2, admin: 9} {
			if holds, _, err := h.Holds(ctx, by); err != nil || len(holds) != want {
				t.Errorf("%+v sees %d holds (%v), want %d", by, len(holds), err, want)
			}
		}
		for _, foreign := range []gc.Hold{other, backup} {
			_, renewErr := h.Renew(ctx, jobs, foreign.ID, 1)
			_, releaseErr := h.Release(ctx, jobs, foreign.ID)
			if !errors.Is(renewErr, gc.ErrNotHolder) || !errors.Is(releaseErr, gc.ErrNotHolder) {
				t.Errorf("changing %+v: %v, %v", foreign, renewErr, releaseErr)
			}
		}
		for by, hold := range map[gc.Holder]gc.Hold{jobs: own, web: unowned, admin: other} {
			if found, err := h.Release(ctx, by, hold.ID); !found || err != nil {
				t.Errorf("%+v releasing %+v: %v, %v", by, hold, found, err)
			}
		}

		// Expired holds do not count, even before the collector has removed them.
		hold(jobs, nil)
		time.Sleep(15 * time.Second)
		hold(jobs, nil)
	})
}
