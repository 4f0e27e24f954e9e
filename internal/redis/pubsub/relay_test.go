package pubsub

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/net/rpc/rpctest"
)

// listener is a subscriber that records the numbers at the start of its messages.
type listener struct {
	got  []int
	lost bool
}

func listen(h *Hub, k Kind, name string) *listener {
	l := &listener{}
	s := h.Subscriber(func(m *Message, _ []byte) {
		n, _ := strconv.Atoi(strings.TrimSpace(string(m.Payload)))
		l.got = append(l.got, n)
	})
	s.OnLoss = func() { l.lost = true }
	s.Subscribe(k, []byte(name))
	return l
}

func (l *listener) wantAll(t *testing.T, n int) {
	t.Helper()
	want := make([]int, n)
	for i := range want {
		want[i] = i
	}
	if l.lost || !slices.Equal(l.got, want) {
		t.Errorf("disconnected: %v; got %v, want %d messages in order", l.lost, l.got, n)
	}
}

// publish publishes n numbered messages on the channel "news".
func publish(h *Hub, n, bytes int) {
	for i := range n {
		h.Publish(message("news", strconv.Itoa(i)+strings.Repeat(" ", bytes)))
	}
}

// linked returns a hub whose relay reaches the hub "good" directly, and the hub "bad" through link.
func linked(t *testing.T, link func(ctx context.Context, deliver func() error) error) (from, good, bad *Hub) {
	good, bad = New(nil), New(nil)
	r := newRelay(func() []string { return []string{"good", "bad"} }, func(ctx context.Context, node string, b batch) error {
		if node == "good" {
			return good.receive(b)
		}
		return link(ctx, func() error { return bad.receive(b) })
	})
	t.Cleanup(r.Close)
	return New(r), good, bad
}

var errLink = errors.New("the link is broken")

func TestSlowNodeSlowsThePublisher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, _, slow := linked(t, func(_ context.Context, deliver func() error) error {
			time.Sleep(time.Second)
			return deliver()
		})
		l, began := listen(slow, Channel, "news"), time.Now()
		publish(from, 20, 1<<20)
		if waited := time.Since(began); waited != 12*time.Second {
			t.Errorf("the publisher waited %v for 12 MiB beyond the queue, at 1 MiB/s", waited)
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		l.wantAll(t, 20)
	})
}

// A short outage neither loses nor repeats a message, whether it drops requests or responses.
func TestShortOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		from, _, bad := linked(t, func(_ context.Context, deliver func() error) error {
			calls++
			switch calls % 3 {
			case 1:
				return errLink
			case 2:
				return errors.Join(deliver(), errLink)
			}
			return deliver()
		})
		l := listen(bad, Pattern, "*")
		publish(from, 50, 100<<10)
		time.Sleep(time.Minute)
		synctest.Wait()
		l.wantAll(t, 50)
	})
}

// After a loss, exactly the subscribers that may have missed a message are disconnected, even if
// nothing more is published.
func TestLossDisconnects(t *testing.T) {
	for name, c := range map[string]struct {
		bytes        int
		wait, outage time.Duration
	}{
		"full queue":  {1 << 20, sendTimeout, 0},
		"long outage": {1, 0, 2 * outageMax},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var healed atomic.Bool
				from, good, bad := linked(t, func(ctx context.Context, deliver func() error) error {
					if healed.Load() {
						return deliver()
					}
					<-ctx.Done()
					return ctx.Err()
				})
				intact, began := listen(good, Channel, "news"), time.Now()
				affected := []*listener{listen(bad, Channel, "news"), listen(bad, Pattern, "n*"), listen(bad, Pattern, "[mn]ews")}
				others := []*listener{listen(bad, Channel, "new"), listen(bad, Pattern, "sport*")}
				publish(from, 12, c.bytes)
				if waited := time.Since(began); waited != c.wait {
					t.Errorf("the publisher waited %v, want %v", waited, c.wait)
				}
				time.Sleep(c.outage)
				healed.Store(true)
				time.Sleep(time.Minute)
				synctest.Wait()
				intact.wantAll(t, 12)
				for i, l := range affected {
					if !l.lost || len(l.got) > 0 {
						t.Errorf("subscriber %d: disconnected: %v; got %v", i, l.lost, l.got)
					}
				}
				for _, l := range others {
					l.wantAll(t, 0)
				}
				if bad.Disconnected() != 3 || from.relay.Dropped() == 0 {
					t.Errorf("%d disconnected, %d dropped", bad.Disconnected(), from.relay.Dropped())
				}
			})
		})
	}
}

func TestLoseReachesAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := rpctest.NewNetwork("a", "b")
		a, b := connect(t, net, "a"), connect(t, net, "b")
		here, there, other := listen(a, Channel, "news"), listen(b, Shard, "newer"), listen(b, Channel, "next")
		var lost Loss
		lost.Add([]byte("news"))
		lost.Add([]byte("newer"))
		a.Lose(lost)
		synctest.Wait()
		if !here.lost || !there.lost || other.lost {
			t.Errorf("disconnected: %v, %v, %v; want the first two", here.lost, there.lost, other.lost)
		}
	})
}

// Close sends what is queued.
func TestCloseFlushes(t *testing.T) {
	synctest.Test(t, testCloseFlushes)
}

func testCloseFlushes(t *testing.T) {
	net := rpctest.NewNetwork("sender", "receiver")
	receiver, unused := Connect(net.Start("receiver"))
	defer unused.Close()
	l := listen(receiver, Channel, "news")
	h, relay := Connect(net.Start("sender"))
	publish(h, 100, 1)
	relay.Close()
	l.wantAll(t, 100)
}

func FuzzReceive(f *testing.F) {
	f.Add(appendMessage(appendMessage(nil, &Message{Channel: []byte("c"), Payload: []byte("p")}, nil), &Message{Shard: true}, nil))
	f.Fuzz(func(t *testing.T, body []byte) {
		h := New(nil)
		var again []byte
		h.Subscriber(func(m *Message, _ []byte) { again = appendMessage(again, m, nil) }).Subscribe(Pattern, []byte("*"))
		if err := h.deliverEncoded(body); err == nil && countMessages(again) > countMessages(body) {
			t.Errorf("%d messages of %q", countMessages(again), body)
		}
	})
}

func countMessages(body []byte) (n int) {
	_ = decodeMessages(body, func(Message) { n++ })
	return n
}
