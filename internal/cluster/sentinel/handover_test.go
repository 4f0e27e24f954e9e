package sentinel

import (
	"context"
	"slices"
	"testing"
	"time"
)

func TestMasterSwitchesDuringItsPause(t *testing.T) {
	stopWithin := func(d time.Duration) func(f *fixture) {
		return func(f *fixture) {
			ctx, cancel := context.WithTimeout(f.t.Context(), d)
			defer cancel()
			f.master.HandOver(ctx)
		}
	}
	drain := func(f *fixture) {
		f.cluster.Wait(func() error { return f.cluster.Nodes[1].Operator().Drain(f.t.Context(), f.master.id, false) })
		time.Sleep(pausedHandOverMax)
	}
	for name, c := range map[string]struct {
		event func(f *fixture)
		limit time.Duration
	}{
		"stop":       {stopWithin(time.Minute), pausedHandOverMax},
		"short stop": {stopWithin(3 * time.Second), 2 * time.Second},
		"drain":      {drain, pausedHandOverMax},
	} {
		t.Run(name, func(t *testing.T) {
			withServices(t, func(f *fixture) {
				f.third.isSubscribed.Store(true)
				c.event(f)
				want := []pauseCall{{limit: c.limit, before: "n0", after: "n1"}}
				if _, pauses := f.master.calls(); !slices.Equal(pauses, want) {
					f.t.Errorf("the pauses are %+v, want %+v", pauses, want)
				}
			})
		})
	}
}

func TestHandOverWithoutAPauseGivesClientsTimeToSwitch(t *testing.T) {
	withServices(t, func(f *fixture) {
		began := time.Now()
		f.master.HandOver(f.t.Context())
		if took := time.Since(began); took < switchTime || took >= 2*switchTime {
			f.t.Errorf("the handover took %v, want about %v", took, switchTime)
		}
	})
}

func TestStoppingNodeIsNoSuccessor(t *testing.T) {
	withServices(t, func(f *fixture) {
		f.leader.HandOver(f.t.Context())
		f.wantMaster(f.master, f.master, f.leader, f.third)
		f.master.HandOver(f.t.Context())
		f.wantMaster(f.third, f.master, f.leader, f.third)
	})
}

func TestMasterWithoutASuccessorDoesNotPause(t *testing.T) {
	withServices(t, func(f *fixture) {
		f.master.isSubscribed.Store(true)
		for _, m := range []*member{f.third, f.leader, f.master} {
			m.HandOver(f.t.Context())
		}
		f.wantMaster(f.master, f.master, f.leader, f.third)
		if _, pauses := f.master.calls(); len(pauses) > 0 {
			f.t.Errorf("the master has paused writes: %+v", pauses)
		}
	})
}
