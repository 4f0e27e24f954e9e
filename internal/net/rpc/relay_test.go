package rpc_test

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/clock"
	"kahuna/internal/net/rpc"
	"kahuna/internal/net/rpc/rpctest"
	"kahuna/raftgroup"
	"kahuna/raftgroup/simnet"
)

// mesh is a set of endpoints that monitor their links. Each has a one-letter ID, which is also its address.
type mesh struct {
	*simnet.Net
	t         *testing.T
	endpoints map[string]*rpc.Endpoint
	// handled counts the echo calls that have reached a handler. A call with the body "block" never returns.
	handled atomic.Int64
	// intercept, if set, can replace the result of a call before it is sent.
	intercept atomic.Pointer[func(from, to string, kind rpc.Kind) ([]byte, error)]
	// refuseStream, if set, gets the body of each stream from a to b, which then fails.
	refuseStream atomic.Pointer[func(body io.Reader)]
	// largeDelays holds the time.Duration that large messages take on a link such as "ab".
	largeDelays sync.Map
	// relayed counts the requests that were sent to a relay.
	relayed atomic.Int64
	// lastRelayed is the last of those requests.
	lastRelayed atomic.Pointer[[]byte]
}

type meshPort struct {
	raftgroup.Network
	m *mesh
}

func (p meshPort) Call(ctx context.Context, addr string, request []byte) ([]byte, error) {
	kind := rpc.Kind(request[0])
	if kind == rpc.Relay {
		p.m.relayed.Add(1)
		p.m.lastRelayed.Store(new(slices.Clone(request)))
	}
	if f := p.m.intercept.Load(); f != nil {
		if response, err := (*f)(p.LocalAddr(), addr, kind); response != nil || err != nil {
			return response, err
		}
	}
	return p.Probe(ctx, addr, request)
}

func (p meshPort) Probe(ctx context.Context, addr string, request []byte) ([]byte, error) {
	passes := func(link string, message []byte) bool {
		delay, ok := p.m.largeDelays.Load(link)
		return !ok || len(message) < len(large) || clock.Pause(ctx, delay.(time.Duration))
	}
	if !passes(p.LocalAddr()+addr, request) {
		return nil, ctx.Err()
	}
	response, err := p.Network.Call(ctx, addr, request)
	if !passes(addr+p.LocalAddr(), response) {
		return nil, ctx.Err()
	}
	return response, err
}

var large = strings.Repeat("x", 9000)

// Stream fails from a to b while mesh.refuseStream is set.
func (p meshPort) Stream(ctx context.Context, addr string, request []byte, body io.Reader) ([]byte, error) {
	if refused := p.m.refuseStream.Load(); refused != nil && p.LocalAddr() == "a" && addr == "b" {
		(*refused)(body)
		return nil, raftgroup.ErrUnreachable
	}
	return p.Network.Stream(ctx, addr, request, body)
}

// Connect fails like a call on the data lane.
func (p meshPort) Connect(_ context.Context, addr string) (err error) {
	if f := p.m.intercept.Load(); f != nil {
		_, err = (*f)(p.LocalAddr(), addr, echo+1)
	}
	return err
}

func withMesh(t *testing.T, ids string, test func(t *testing.T, m *mesh)) {
	synctest.Test(t, func(t *testing.T) {
		m := &mesh{Net: simnet.New(1), t: t, endpoints: map[string]*rpc.Endpoint{}}
		defer m.Close()
		var monitors sync.WaitGroup
		defer monitors.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		for id := range strings.SplitSeq(ids, "") {
			e := rpc.New(meshPort{m.Node(id), m}, id)
			for other := range strings.SplitSeq(ids, "") {
				e.AddAddress(other, other)
			}
			rpctest.Handle(e, echo, m.handleEcho)
			e.Raft().Serve(raftEcho{})
			e.Serve()
			m.endpoints[id] = e
			monitors.Go(func() { e.MonitorLinks(ctx, zerolog.Nop()) })
		}
		synctest.Wait()
		test(t, m)
	})
}

func (m *mesh) handleEcho(ctx context.Context, body []byte) ([]byte, error) {
	m.handled.Add(1)
	switch string(body) {
	case "block":
		<-ctx.Done()
		return nil, ctx.Err()
	case "fail":
		return nil, errors.New("broken")
	case "refuse":
		return nil, raftgroup.ErrUnreachable
	}
	return body, nil
}

// call sends an echo request from a to b.
func (m *mesh) call(body string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(m.t.Context(), timeout)
	defer cancel()
	got, err := rpctest.Call(ctx, m.endpoints["a"], "b", echo, []byte(body))
	if err == nil && string(got) != body {
		m.t.Errorf("the response to %q is %q", body, got)
	}
	return err
}

// awaitPath calls b from a until a call succeeds, which must happen within limit.
func (m *mesh) awaitPath(limit time.Duration) {
	m.t.Helper()
	for began := time.Now(); m.call("x", 100*time.Millisecond) != nil; time.Sleep(10 * time.Millisecond) {
		if time.Since(began) > limit {
			m.t.Fatalf("a has not reached b within %v", limit)
		}
	}
}

// usesRelay reports whether a call from a to b is relayed. The call must succeed.
func (m *mesh) usesRelay() bool {
	m.t.Helper()
	before := m.relayed.Load()
	if err := m.call("x", time.Second); err != nil {
		m.t.Fatal(err)
	}
	return m.relayed.Load() > before
}

// relay returns the relay that a reports for its broken link, or "".
func (m *mesh) relay() string {
	if broken := m.endpoints["a"].BrokenLinks(); len(broken) > 0 {
		return broken[0].Relay
	}
	return ""
}

const failoverMax = 2500 * time.Millisecond

func TestRelayCarriesAllTraffic(t *testing.T) {
	for _, cut := range [][2]string{{"a", "b"}, {"b", "a"}} {
		withMesh(t, "abc", func(t *testing.T, m *mesh) {
			m.Cut(cut[0], cut[1])
			m.awaitPath(failoverMax)
			a := m.endpoints["a"]
			want := rpc.BrokenLink{From: "a", To: "b", Relay: "c", Error: "no answer within 1s"}
			if got := a.BrokenLinks(); len(got) != 1 || got[0] != want {
				t.Errorf("the broken links are %+v, want %+v", got, want)
			}
			raft := string([]byte{raftgroup.KindFirst, 'x'})
			if got, err := a.Raft().Call(t.Context(), "b", []byte(raft)); err != nil || string(got) != raft {
				t.Errorf("a Raft message returned %q, %v", got, err)
			}
			if got, err := a.Raft().Stream(t.Context(), "b", []byte(raft), strings.NewReader("y")); err != nil || string(got) != raft+"y" {
				t.Errorf("a stream returned %q, %v", got, err)
			}
			if remote, ok := errors.AsType[*rpc.RemoteError](m.call("fail", time.Second)); !ok || remote.Text != "broken" {
				t.Errorf("a handler's error arrived as %v", remote)
			}
			if err := m.call("refuse", time.Second); !errors.Is(err, raftgroup.ErrUnreachable) {
				t.Errorf("a refusal arrived as %v", err)
			}
		})
	}
}

// The open connections work, so no probe finds the link broken.
func TestStreamWithoutAConnectionIsRelayed(t *testing.T) {
	withMesh(t, "abc", func(t *testing.T, m *mesh) {
		request := string([]byte{raftgroup.KindFirst, 'x'})
		stream := func(refuse func(io.Reader)) ([]byte, error) {
			m.refuseStream.Store(&refuse)
			return m.endpoints["a"].Raft().Stream(t.Context(), "b", []byte(request), strings.NewReader("body"))
		}
		if got, err := stream(func(io.Reader) {}); err != nil || string(got) != request+"body" {
			t.Errorf("the stream returned %q, %v", got, err)
		}
		if got, err := stream(func(body io.Reader) { body.Read(make([]byte, 1)) }); err == nil {
			t.Errorf("the rest of a body was relayed: %q", got)
		}
	})
}

func TestRelayRefusesOnlyWhatItHasNotSent(t *testing.T) {
	for secondHop, refused := range map[error]bool{raftgroup.ErrUnreachable: true, io.ErrUnexpectedEOF: false} {
		withMesh(t, "abc", func(t *testing.T, m *mesh) {
			m.CutBoth("a", "b")
			m.awaitPath(failoverMax)
			attempts := 0
			m.intercept.Store(new(func(from, _ string, kind rpc.Kind) ([]byte, error) {
				if from != "c" || kind != echo {
					return nil, nil
				}
				attempts++
				return nil, secondHop
			}))
			err := m.call("x", time.Second)
			if _, remote := errors.AsType[*rpc.RemoteError](err); err == nil || remote || errors.Is(err, raftgroup.ErrUnreachable) != refused {
				t.Errorf("after %q at the relay, the call returned %#v", secondHop, err)
			}
			if attempts != 1 {
				t.Errorf("the relay has sent the request %d times", attempts)
			}
		})
	}
}

func TestFailoverEndsCallsInFlight(t *testing.T) {
	withMesh(t, "abcd", func(t *testing.T, m *mesh) {
		for _, fault := range []func(){func() { m.CutBoth("a", "b") }, func() { m.Isolate(m.relay()) }} {
			ended, before := make(chan error, 1), m.handled.Load()
			go func() { ended <- m.call("block", time.Hour) }()
			time.Sleep(10 * time.Millisecond)
			fault()
			m.awaitPath(failoverMax + time.Second)
			select {
			case err := <-ended:
				if err == nil || errors.Is(err, raftgroup.ErrUnreachable) || errors.Is(err, context.Canceled) {
					t.Errorf("a call that was handled ended with %v", err)
				}
			default:
				t.Fatal("a call on the failed path is still waiting")
			}
			if n := m.handled.Load() - before; n != 2 {
				t.Errorf("two calls were handled %d times", n)
			}
		}
	})
}

func TestFlappingLinkStaysRelayed(t *testing.T) {
	withMesh(t, "abc", func(t *testing.T, m *mesh) {
		m.CutBoth("a", "b")
		m.awaitPath(failoverMax)
		for range 4 {
			m.Heal()
			time.Sleep(20 * time.Second)
			if m.relay() != "" || !m.usesRelay() {
				t.Fatalf("20 s after healing, the reported relay is %q, and calls are relayed: %v", m.relay(), m.usesRelay())
			}
			m.CutBoth("a", "b")
			time.Sleep(3 * time.Second)
		}
		ended := make(chan error, 1)
		go func() { ended <- m.call("block", time.Minute) }()
		m.Heal()
		time.Sleep(32 * time.Second)
		if m.usesRelay() {
			t.Error("calls are still relayed 32 s after healing")
		}
		if err := <-ended; !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the return to the direct link ended a call with %v", err)
		}
	})
}

func TestLostRelayYieldsToDirectLink(t *testing.T) {
	withMesh(t, "abc", func(t *testing.T, m *mesh) {
		m.CutBoth("a", "b")
		m.awaitPath(failoverMax)
		m.Heal()
		m.Down("c")
		m.awaitPath(failoverMax)
	})
}

// A node that answers on no path has no broken link, and a single round does not change the path.
func TestOutageIsNoBrokenLink(t *testing.T) {
	for _, fault := range []func(m *mesh){
		func(m *mesh) {
			m.Isolate("b")
			_ = m.call("x", time.Millisecond)
			time.Sleep(10 * time.Second)
		},
		func(m *mesh) {
			m.CutBoth("a", "b")
			_ = m.call("x", time.Millisecond)
			time.Sleep(500 * time.Millisecond)
		},
	} {
		withMesh(t, "abc", func(t *testing.T, m *mesh) {
			fault(m)
			m.Heal()
			time.Sleep(3 * time.Second)
			if m.usesRelay() {
				t.Error("calls are relayed")
			}
			before := m.Counters().Calls
			time.Sleep(time.Minute)
			if n := m.Counters().Calls - before; n > 0 {
				t.Errorf("idle endpoints have sent %d requests", n)
			}
		})
	}
}

// Only the control lane is open on three links, so e is the only node that can relay.
func TestLinkThatAdmitsNoNewConnectionIsBroken(t *testing.T) {
	withMesh(t, "abcde", func(t *testing.T, m *mesh) {
		m.intercept.Store(new(func(from, to string, kind rpc.Kind) ([]byte, error) {
			if link := from + to; (link == "ab" || link == "ac" || link == "db") && !rpc.IsControl(byte(kind)) {
				return nil, raftgroup.ErrUnreachable
			}
			return nil, nil
		}))
		m.awaitPath(failoverMax)
		if m.relay() != "e" {
			t.Errorf("the relay is %q, want e", m.relay())
		}
	})
}

func TestLinkThatDropsLargePacketsIsBroken(t *testing.T) {
	for _, c := range []struct {
		links  string
		delay  time.Duration
		broken bool
		relay  string
	}{
		{"ab", time.Hour, true, "c"},
		{"ba", time.Hour, true, "c"},
		{"ab cb", time.Hour, true, ""},
		{"ab ac", time.Hour, true, ""},
		{"ab", 5100 * time.Millisecond, true, "c"},
		{"ab", 4900 * time.Millisecond, false, ""},
	} {
		withMesh(t, "abc", func(t *testing.T, m *mesh) {
			for link := range strings.FieldsSeq(c.links) {
				m.largeDelays.Store(link, c.delay)
			}
			_ = m.call(large, time.Second)
			time.Sleep(20 * time.Second)
			got := m.endpoints["a"].BrokenLinks()
			if (len(got) > 0) != c.broken || m.relay() != c.relay || c.broken && !strings.Contains(got[0].Error, "MTU") {
				t.Errorf("%+v: the broken links are %+v", c, got)
			}
			if err := m.call(large, time.Second); (err == nil) != (c.relay != "") {
				t.Errorf("%+v: a large call returned %v", c, err)
			}
			m.largeDelays.Clear()
			time.Sleep(10 * time.Second)
			if got := m.endpoints["a"].BrokenLinks(); len(got) > 0 {
				t.Errorf("%+v: after the repair, the broken links are %+v", c, got)
			}
		})
	}
}

func TestImpairedLinkWithoutARelayIsReported(t *testing.T) {
	withMesh(t, "abc", func(t *testing.T, m *mesh) {
		m.intercept.Store(new(func(_, to string, kind rpc.Kind) ([]byte, error) {
			if to == "b" && !rpc.IsControl(byte(kind)) {
				return nil, raftgroup.ErrUnreachable
			}
			return nil, nil
		}))
		expect := func(after time.Duration, want int) {
			t.Helper()
			time.Sleep(after)
			if got := m.endpoints["a"].BrokenLinks(); len(got) != want {
				t.Errorf("the broken links are %+v, want %d", got, want)
			}
		}
		_ = m.call("x", time.Second)
		expect(3500*time.Millisecond, 0)
		expect(time.Second, 1)
		m.Isolate("b")
		expect(2*time.Second, 0)
	})
}

func TestOnlyRelayAmongManyIsFound(t *testing.T) {
	withMesh(t, "abcdefghijk", func(_ *testing.T, m *mesh) {
		m.Partition([]string{"b"}, strings.Split("acdefgijk", ""))
		m.awaitPath(failoverMax + 3*time.Second)
	})
}
