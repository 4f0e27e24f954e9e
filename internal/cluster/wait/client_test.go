package wait

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// manualSubscription returns a subscription to the leader that sends and polls nothing by itself.
// Its requests do not retry, so each ends with its first attempt.
func (l *scriptedLeader) manualSubscription() *subscription {
	stopped, stop := context.WithCancel(context.Background())
	stop()
	l.s.ctx = stopped
	c := l.s.client
	sub := &subscription{Subscription: c.longpoll.Subscribe("leader"), c: c, waiters: map[uint64]*remoteWaiter{}, newest: map[queueID]*keyCondition{}}
	c.byNode["leader"] = sub
	return sub
}

func forEachOrder(events []string, from int, f func(order []string)) {
	if from == len(events) {
		f(events)
	}
	for i := from; i < len(events); i++ {
		order := slices.Clone(events)
		order[from], order[i] = order[i], order[from]
		forEachOrder(order, from+1, f)
	}
}

// In any order of events, an attempt has one outcome. A watch changes nothing, so no failure is uncertain.
// A turn that the request does not get is given up.
func TestRemoteWaiterInEveryOrderOfEvents(t *testing.T) {
	granted := errors.New("granted")
	forEachOrder([]string{"send", "cancel", "new leader", "grant", "lose"}, 0, func(order []string) {
		withScriptedLeader(t, func(t *testing.T, l *scriptedLeader) {
			sub, got := l.manualSubscription(), make(chan op.Outcome, 9)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			r := l.s.newRequest(ctx, turnCondition{acquire: wanted}, func(out op.Outcome) { got <- out })
			sub.c.enqueue("leader", 1, r)
			w := r.remote

			var want error // It is nil while the attempt runs.
			failure, queued, releases := router.ErrTryAgain, false, int32(0)
			for _, event := range order {
				switch event {
				case "send":
					batch, _ := sub.nextUpdate(new(updateRequest))
					queued = len(batch) > 0
					if queued != (want == nil) {
						t.Errorf("%q: the update has %d waiters", order, len(batch))
					}
				case "cancel":
					cancel()
					if want != nil { // The end of the attempt came too late to stop this callback.
						sub.contextDone(w)
					}
					if !queued {
						want = cmp.Or(want, failure)
					}
				case "new leader":
					sub.abandon(w, errLeaderChanged)
					want = cmp.Or(want, failure)
				case "lose":
					sub.OnLost(errResponseLost, true)
					want, queued = cmp.Or(want, failure), false
				case "grant":
					if !queued {
						break
					}
					encoded, _ := respond(turn)
					sub.deliver(sub.take(w.number), encoded)
					if want == nil && ctx.Err() == nil {
						want = granted
					} else {
						want, releases = cmp.Or(want, failure), 1
					}
					queued = false
				}
				synctest.Wait()
				if (len(got) > 0) != (want != nil) {
					t.Fatalf("%q: there are %d outcomes after %q", order, len(got), event)
				}
				if queued && (want != nil || ctx.Err() != nil) && !slices.Contains(sub.cancelled, w.number) {
					t.Errorf("%q: after %q, the waiter stays in the leader's queue", order, event)
				}
			}
			time.Sleep(2 * router.DefaultTimeout)
			out := <-got
			if len(got) > 0 || out.Done != (want == granted) || !out.Done && !errors.Is(out.Err, want) || l.leaves.Load() != releases {
				t.Errorf("%q: granted %v, %v, %d further outcomes and %d releases; want %v and %d releases",
					order, out.Done, out.Err, len(got), l.leaves.Load(), want, releases)
			}
		})
	})
}

func TestWaitersBeyondOneUpdateAreSent(t *testing.T) {
	const waiters = 3 * updateBatch
	withScriptedLeader(t, func(t *testing.T, l *scriptedLeader) {
		l.attempt = func(context.Context, int) (rpc.Raw, error) { return respond(turn) }
		l.updateTime = time.Millisecond
		got := make(chan op.Outcome, waiters)
		for range waiters {
			l.s.newRequest(t.Context(), turnCondition{acquire: wanted}, func(out op.Outcome) { got <- out }).enqueue()
		}
		time.Sleep(time.Second)
		if len(got) != waiters || l.attempts.Load() != waiters {
			t.Errorf("%d of %d waits have ended, after %d attempts", len(got), waiters, l.attempts.Load())
		}
	})
}

// The update for a new waiter may be delayed only while an earlier waiter of this node holds up the key's queue.
func TestOnlyAWaiterBehindAnotherIsDelayed(t *testing.T) {
	withScriptedLeader(t, func(t *testing.T, l *scriptedLeader) {
		sub := l.manualSubscription()
		add := func(step string, ticket op.Timestamp, delayed bool) *remoteWaiter {
			r := l.s.newRequest(context.Background(), &keyCondition{queueID{key: "k"}, "self", ticket}, func(op.Outcome) {})
			sub.c.enqueue("leader", 1, r)
			if (sub.delayed != nil) != delayed {
				t.Errorf("%s: delayed is %v", step, !delayed)
			}
			sub.nextUpdate(new(updateRequest))
			return r.remote
		}
		add("the first", 5, false)
		add("an earlier ticket", 3, false)
		sub.take(add("a later ticket", 6, true).number)
		add("after the newest has ended", 7, false)
	})
}

// A woken waiter that never left would hold up its queue.
func TestSubscriptionOutlivesItsUpdates(t *testing.T) {
	withScriptedLeader(t, func(t *testing.T, l *scriptedLeader) {
		sub := l.manualSubscription()
		sub.nextUpdate(&updateRequest{first: true})
		if !sub.c.leaveWithUpdate("leader", &keyCondition{ticket: 5}) || sub.removeIfIdle() {
			t.Fatal("the subscription has ignored an update in flight")
		}
		var next updateRequest
		sub.nextUpdate(&next)
		_, send := sub.nextUpdate(new(updateRequest))
		if len(next.left) != 1 || send || !sub.removeIfIdle() || len(sub.c.byNode) > 0 {
			t.Errorf("the next update removes %v, and the subscription has not ended after it", next.left)
		}
	})
}
