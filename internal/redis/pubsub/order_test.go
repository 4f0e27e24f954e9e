package pubsub

import (
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/net/rpc/rpctest"
	"kahuna/internal/op"
)

// origin returns the origin of the slots [from, to).
func origin(from, to uint16, epoch, term uint64) *op.Origin {
	return op.NewOrigin(op.Position{Slot: from}, op.Position{Slot: to}, epoch, term)
}

func event(channel, payload string, o *op.Origin) Message {
	return Message{Channel: []byte(channel), Payload: []byte(payload), Origin: o}
}

// eventLog records the payloads that a subscriber of one channel receives, and "lost" if it is disconnected.
type eventLog struct {
	mu  sync.Mutex
	got []string
}

func recordEvents(h *Hub, channel string) *eventLog {
	l := new(eventLog)
	s := h.Subscriber(func(m *Message, _ []byte) { l.add(string(m.Payload)) })
	s.OnLoss = func() { l.add("lost") }
	s.Subscribe(Channel, []byte(channel))
	return l
}

func (l *eventLog) add(s string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.got = append(l.got, s)
}

func (l *eventLog) want(t *testing.T, want string) {
	t.Helper()
	synctest.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	if got := strings.Join(l.got, " "); got != want {
		t.Errorf("the subscriber got %q, want %q", got, want)
	}
}

// successions has pairs of consecutive origins of a key in slot 150.
var successions = map[string][2]*op.Origin{
	"change of leader": {origin(0, 0, 1, 2), origin(0, 0, 1, 3)},
	"split":            {origin(0, 0, 1, 7), origin(100, 0, 2, 2)},
	"merge":            {origin(100, 200, 2, 7), origin(0, 200, 4, 3)},
}

func TestLateEventDisconnectsItsSubscribers(t *testing.T) {
	for name, origins := range successions {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				net := rpctest.NewNetwork("old", "new", "third")
				old, successor, third := connect(t, net, "old"), connect(t, net, "new"), connect(t, net, "third")
				logs := []*eventLog{recordEvents(old, "k"), recordEvents(successor, "k"), recordEvents(third, "k")}
				other := recordEvents(third, "k2")
				successor.PublishEvent(event("k", "del", origins[1]))
				synctest.Wait()
				old.PublishEvent(event("k", "set", origins[0]))
				for _, l := range logs {
					l.want(t, "del lost")
				}
				other.want(t, "")
			})
		})
	}
}

func TestNewOriginWaitsForItsPredecessor(t *testing.T) {
	for name, origins := range successions {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				net := rpctest.NewNetwork("old", "new", "third")
				old, successor, third := connect(t, net, "old"), connect(t, net, "new"), connect(t, net, "third")
				l := recordEvents(third, "k")
				var applied atomic.Bool
				old.SetUnreported(func(o *op.Origin) bool { return !applied.Load() && origins[0].Precedes(o) })
				successor.PublishEvent(event("k", "del", origins[1]))
				time.Sleep(2 * queryTimeout)
				l.want(t, "")
				old.PublishEvent(event("k", "set", origins[0]))
				applied.Store(true)
				time.Sleep(3 * holdPause)
				l.want(t, "set del")
			})
		})
	}
}

// Two nodes that exchange their partitions do not wait for each other.
func TestHeldEventsDoNotDelayOtherOrigins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := rpctest.NewNetwork("a", "b")
		a, b := connect(t, net, "a"), connect(t, net, "b")
		left, right := recordEvents(a, "left"), recordEvents(a, "right")
		var applied atomic.Bool
		a.SetUnreported(func(*op.Origin) bool { return !applied.Load() })
		b.SetUnreported(func(*op.Origin) bool { return !applied.Load() })
		a.PublishEvent(event("right", "del", origin(100, 0, 2, 3)))
		b.PublishEvent(event("left", "del", origin(0, 100, 2, 3)))
		a.PublishEvent(event("left", "set", origin(0, 100, 2, 2)))
		b.PublishEvent(event("right", "set", origin(100, 0, 2, 2)))
		applied.Store(true)
		time.Sleep(3 * holdPause)
		left.want(t, "set del")
		right.want(t, "set del")
	})
}

func TestEventsAreHeldForALimitedTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := rpctest.NewNetwork("a", "b", "dead", "frozen")
		a, b := connect(t, net, "a"), connect(t, net, "b")
		net.Freeze("frozen")
		l := recordEvents(b, "k")
		b.PublishEvent(event("k", "1", origin(0, 0, 1, 2)))
		time.Sleep(queryTimeout)
		l.want(t, "1")

		a.PublishEvent(event("k", "2", origin(0, 0, 1, 3))) // b cannot deliver its event to two nodes.
		time.Sleep(queryTimeout + holdPause)
		l.want(t, "1 2")

		b.SetUnreported(func(*op.Origin) bool { return true })
		a.PublishEvent(event("k", "3", origin(0, 0, 1, 4)))
		time.Sleep(holdMax)
		l.want(t, "1 2 3")

		a.PublishEvent(event("k", "4", origin(0, 0, 1, 5)))
		a.PublishEvent(event("k", "5", origin(0, 0, 1, 6)))
		a.Close()
		l.want(t, "1 2 3 4 5")
	})
}

// newestOrigins agrees with a list of all recorded origins.
func TestNewestOriginsModel(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	var newest newestOrigins
	var recorded originSet
	var history []*op.Origin
	ages := map[originAge]int{}
	for i := range 3000 {
		from := uint16(r.IntN(20))
		o := origin(from, (from+1+uint16(r.IntN(4)))%24, uint64(i+r.IntN(30))*3000+uint64(i), 1)
		if i > 0 && r.IntN(2) == 0 {
			o = history[max(0, i-1-r.IntN(5))]
		}
		history = append(history, o)
		want := newOrigin
		if _, known := recorded[*o]; known {
			want = currentOrigin
		}
		for other := range recorded {
			if o.Precedes(&other) {
				want = supersededOrigin
			}
		}
		if got := newest.advance(o); got != want {
			t.Fatalf("step %d: the age of %+v is %d, want %d", i, *o, got, want)
		}
		if want == newOrigin {
			recorded.add(o)
		}
		ages[want]++
	}
	if min(ages[newOrigin], ages[currentOrigin], ages[supersededOrigin]) < 100 || len(newest) > 24 {
		t.Errorf("the ages occurred %v times, and %d pieces remain", ages, len(newest))
	}
}
