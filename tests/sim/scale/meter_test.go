package scale

import (
	"context"
	"io"
	"sync"
	"sync/atomic"

	"kahuna/internal/net/rpc"
	"kahuna/raftgroup"
)

// count is an amount of traffic. A call is a request and its response, and bytes are those of both
// without the transport's framing.
type count struct{ calls, bytes int }

func (c *count) add(other count) { c.calls, c.bytes = c.calls+other.calls, c.bytes+other.bytes }

// flow identifies the calls of one method from one address to another.
type flow struct {
	from, to string
	kind     byte
}

// traffic holds the calls of a period.
type traffic map[flow]count

// sum adds up the flows for which match is true.
func (t traffic) sum(match func(flow) bool) (sum count) {
	for f, c := range t {
		if match(f) {
			sum.add(c)
		}
	}
	return sum
}

func (t traffic) total() count { return t.sum(func(flow) bool { return true }) }

// at returns the calls that a node made or served.
func (t traffic) at(addr string) count {
	return t.sum(func(f flow) bool { return f.from == addr || f.to == addr })
}

// links returns the number of ordered pairs of nodes with a call. Each needs a connection.
func (t traffic) links() int {
	links := map[flow]bool{}
	for f := range t {
		links[flow{from: f.from, to: f.to}] = true
	}
	return len(links)
}

// meter counts the traffic between nodes.
type meter struct {
	mu    sync.Mutex
	flows traffic

	noSummaries atomic.Bool // makes the fetches of the cluster summary fail
}

func (m *meter) record(f flow, bytes int) {
	if f.from == f.to {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	sum := m.flows[f]
	sum.add(count{1, bytes})
	m.flows[f] = sum
}

// take returns the traffic since the previous call.
func (m *meter) take() traffic {
	m.mu.Lock()
	defer m.mu.Unlock()
	taken := m.flows
	m.flows = traffic{}
	return taken
}

// meteredNetwork records each call of one node when it ends.
type meteredNetwork struct {
	raftgroup.Network
	meter *meter
}

func (n meteredNetwork) Call(ctx context.Context, addr string, request []byte) ([]byte, error) {
	if rpc.Kind(request[0]) == rpc.ClusterSummary && n.meter.noSummaries.Load() {
		return nil, raftgroup.ErrUnreachable
	}
	f, sent := flow{n.LocalAddr(), addr, request[0]}, len(request)
	response, err := n.Network.Call(ctx, addr, request)
	n.meter.record(f, sent+len(response))
	return response, err
}

func (n meteredNetwork) Stream(ctx context.Context, addr string, request []byte, body io.Reader) ([]byte, error) {
	f, counted := flow{n.LocalAddr(), addr, request[0]}, &countingReader{Reader: body, bytes: len(request)}
	response, err := n.Network.Stream(ctx, addr, request, counted)
	n.meter.record(f, counted.bytes+len(response))
	return response, err
}

type countingReader struct {
	io.Reader
	bytes int
}

func (r *countingReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.bytes += n
	return n, err
}
