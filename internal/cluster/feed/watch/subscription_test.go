package watch

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/codec"
	"kahuna/internal/net/longpoll"
	"kahuna/internal/net/rpc/rpctest"
	"kahuna/internal/op"
)

// Released builds send and expect these bytes.
func TestWireFormat(t *testing.T) {
	id := longpoll.ID{Node: "a", Number: 300}
	q := query{space: op.SpaceKey, prefix: "w", limit: 3, maxBytes: 4, from: 5, to: 6, meta: true}
	rpctest.GoldenUnframed(t, updateRequest{id, false, 0, []watchedQuery{{2, q, 9}}}, "0161ac02 00 00 01 02 01017703040506000001 09")
	rpctest.GoldenUnframed(t, pollResponse{reserved: 0, notifications: []notification{{id: 2, at: 8, missed: true, since: 7}}}, "00 01 0208010700")
	rpctest.Golden(t, pollRequest{id, pollTimeout, []uint64{2, 200}}, "0161ac02 904e 0202c801")
}

// The server would never notify the topics of a request of cluster version 4.
func TestUpdateWithPrefixesIsRefused(t *testing.T) {
	const node, number, first = "\x01a", "\x02", "\x01"
	for prefixes, want := range map[string]bool{"\x00": true, "\x01": false, "\x01\x05\x01\x02w/": false} {
		if _, err := codec.Decode[updateRequest]([]byte(node + number + first + prefixes)); (err == nil) != want {
			t.Errorf("the prefixes %q were decoded with the error %v", prefixes, err)
		}
	}
}

// A poll ends immediately when a first update replaces its session: one that was delayed in the
// network, or one from a restarted node with a higher number.
func TestFirstUpdateEndsPoll(t *testing.T) {
	for _, number := range []uint64{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			s := newServer(newPrefixIndex(), nil)
			defer s.sessions.Close()
			open := func(number uint64) {
				if _, err := s.handleUpdate(t.Context(), updateRequest{session: longpoll.ID{Node: "a", Number: number}, first: true}); err != nil {
					t.Error(err)
				}
			}
			open(2)
			time.AfterFunc(time.Millisecond, func() { open(number) })
			start := time.Now()
			_, err := s.handlePoll(t.Context(), pollRequest{session: longpoll.ID{Node: "a", Number: 2}, timeout: pollTimeout})
			if !errors.Is(err, longpoll.ErrUnknownSession) || time.Since(start) > time.Second {
				t.Errorf("session %d: the poll returned %v after %v", number, err, time.Since(start))
			}
		})
	}
}

// A copy of the first update would drop the later topics, and one of a poll would take notifications.
func TestCopiesChangeNoSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := rpctest.NewNetwork("a", "b")
		a, b, repeat := net.Start("a").Endpoint, net.Start("b").Endpoint, net.Record()
		s, id := newServer(newPrefixIndex(), nil), longpoll.ID{Node: "a", Number: 1}
		defer s.sessions.Close()
		updateMethod.Handle(b, s.handleUpdate)
		pollMethod.Handle(b, s.handlePoll)
		poll := func(ctx context.Context) pollResponse {
			resp, err := pollMethod.Call(ctx, a, "b", time.Minute, pollRequest{session: id, timeout: time.Second})
			if err != nil {
				t.Error(err)
			}
			return resp
		}
		for topic := range uint64(2) {
			req := updateRequest{session: id, first: topic == 0, queries: []watchedQuery{{id: topic, query: query{space: op.SpaceKey}}}}
			if _, err := updateMethod.Call(t.Context(), a, "b", time.Minute, req); err != nil {
				t.Fatal(err)
			}
		}
		poll(t.Context())
		for session := range s.sessions.All() {
			session.markChanged(1, 0)
		}
		repeat(t.Context())
		if got := poll(t.Context()); len(got.notifications) != 1 {
			t.Errorf("the poll returned %+v", got)
		}
	})
}

// A prefix that is removed while its registration is in flight must not stay at the other node.
func TestRemoveDuringRegistration(t *testing.T) {
	c := newClient(t.Context(), "a", Deps{})
	c.topics[7] = &topic{}
	s := c.subscribe(longpoll.NewClient("a").Subscribe("b")).(*subscription)
	if c.remove(7); len(s.removed) != 1 {
		t.Error("the removal is not sent")
	}
	s.removed = nil // A poll overtakes the update.
	if s.acknowledge(1); len(s.removed) != 1 {
		t.Error("the removal is not repeated after the update")
	}
}
