package sentinel

import (
	"context"
	"testing"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/net/rpc"
)

func TestSubscriberAtAnyNodeCausesAPause(t *testing.T) {
	for name, subscribe := range map[string]func(f *fixture){
		"none":       func(*fixture) {},
		"master":     func(f *fixture) { f.master.isSubscribed.Store(true) },
		"successor":  func(f *fixture) { f.leader.isSubscribed.Store(true) },
		"third node": func(f *fixture) { f.third.isSubscribed.Store(true) },
	} {
		t.Run(name, func(t *testing.T) {
			withServices(t, func(f *fixture) {
				subscribe(f)
				if got, want := f.handOverPauses(), name != "none"; got != want {
					f.t.Errorf("the master has paused writes: %v, want %v", got, want)
				}
			})
		})
	}
}

func TestAnswersOfOtherNodes(t *testing.T) {
	for name, c := range map[string]struct {
		unknown bool // The node does not know the question.
		answer  rpc.Uint
		delay   time.Duration
		pauses  bool
	}{
		"none, just in time": {delay: subscribersTimeout - time.Millisecond},
		"none, too late":     {delay: subscribersTimeout + time.Millisecond, pauses: true},
		"an error":           {unknown: true, pauses: true},
		"some":               {answer: someSubscribers, pauses: true},
	} {
		t.Run(name, func(t *testing.T) {
			withServices(t, func(f *fixture) {
				endpoint := f.net.Start(f.third.id).Endpoint
				if !c.unknown {
					subscribersRPC.Handle(endpoint, func(ctx context.Context, _ rpc.Empty) (rpc.Uint, error) {
						clock.Pause(ctx, c.delay)
						return c.answer, ctx.Err()
					})
				}
				if got := f.handOverPauses(); got != c.pauses {
					f.t.Errorf("the master has paused writes: %v, want %v", got, c.pauses)
				}
			})
		})
	}
}

func TestAnswerForTheMaster(t *testing.T) {
	withServices(t, func(f *fixture) {
		for isSubscribed, want := range map[bool]rpc.Uint{false: 0, true: someSubscribers} {
			f.third.isSubscribed.Store(isSubscribed)
			got, err := subscribersRPC.Call(f.t.Context(), f.master.endpoint, f.third.id, rpc.Empty{})
			if got != want || err != nil {
				f.t.Errorf("the node has subscribers: %v; it answers %d, %v, want %d", isSubscribed, got, err, want)
			}
		}
	})
}
