package pubsub

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/net/rpc/rpctest"
)

func TestRemoteReceivers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := rpctest.NewNetwork("a", "b", "c", "old", "dead", "frozen")
		a, b, c := connect(t, net, "a"), connect(t, net, "b"), connect(t, net, "c")
		net.Start("old")
		net.Freeze("frozen")
		subscribe(b, Channel, "news")
		subscribe(c, Pattern, "n*")
		subscribe(c, Shard, "news")
		var counter RemoteCounter
		pipeline := func(messages ...Message) (counts []int, took time.Duration) {
			var prepared []func() int
			for _, m := range messages {
				prepared = append(prepared, counter.Prepare(a, m))
			}
			began := time.Now()
			for i, count := range prepared {
				counts = append(counts, count())
				a.Publish(messages[i])
			}
			return counts, time.Since(began)
		}
		// The frozen node delays the pipeline once, which shows that its messages share the calls.
		got, took := pipeline(message("news", "1"), message("other", "2"), Message{Shard: true, Channel: []byte("news")})
		if !slices.Equal(got, []int{2, 0, 1}) || took != countTimeout {
			t.Errorf("counted %v in %v", got, took)
		}
		time.Sleep(countTimeout)
		subscribe(b, Channel, "other")
		if got, took := pipeline(message("other", "3")); got[0] != 1 || took != 0 {
			t.Errorf("after the frozen node was noticed, counted %v in %v", got, took)
		}
	})
}

// A node that only counts also stops asking a frozen node.
func TestCountWithoutMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := rpctest.NewNetwork("a", "b", "frozen")
		a, b := connect(t, net, "a"), connect(t, net, "b")
		net.Freeze("frozen")
		subscribe(b, Channel, "news")
		var counter RemoteCounter
		began := time.Now()
		for range 10 {
			if got := counter.Prepare(a, message("news", ""))(); got != 1 {
				t.Errorf("counted %d receivers, want 1", got)
			}
		}
		if took := time.Since(began); took > 2*countTimeout || b.Disconnected() > 0 {
			t.Errorf("the counts took %v and disconnected %d subscribers", took, b.Disconnected())
		}
	})
}
