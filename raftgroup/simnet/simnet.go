// Package simnet is an in-memory raftgroup.Network with fault injection, mainly for simulations
// under testing/synctest.
//
// Faults are drawn from one seeded generator in the order in which messages are sent, so a run is
// as repeatable as its goroutine schedule. Counters let a test verify that its faults occurred.
//
// A request or its response can be lost. A Raft call then waits until its context ends, and any other
// fails within a second once its route works, like a connection that is reset. A request can be delayed,
// or duplicated late even if the original was lost or the caller has left. A stream can be interrupted,
// which the receiver sees as an error or as io.EOF. A stream whose response is lost fails at the sender.
// A node that is down rejects calls at once. A Tap can record or hold back any call, which Deliver
// then delivers at any later time.
package simnet

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/base/clock"
	"kahuna/raftgroup"
)

// Errors of calls. Only ErrClosed and ErrDown prove that the request was not handled.
var (
	ErrClosed = errors.New("simnet: closed")
	ErrDown   = errors.New("simnet: node is down")
	ErrReset  = errors.New("simnet: connection lost")
)

const (
	latency     = 100 * time.Microsecond // one way, so that virtual time advances
	lateMax     = 2 * time.Second        // longest delay of a duplicate
	resetDelay  = time.Second            // from the loss of a message until its call fails
	lateTimeout = 10 * time.Second       // deadline for handling a duplicate
	// Streams are interrupted before offset 1<<cutOffsetMax. Every order of magnitude is equally
	// likely.
	cutOffsetMax = 20
)

// Faults holds the probabilities, from 0 to 1, of random faults on all routes.
type Faults struct {
	Loss       float64       // a request is lost
	AnswerLoss float64       // the response to a handled request is lost
	Duplicate  float64       // a call, but not a stream, is handled again later
	StreamCut  float64       // a stream is interrupted, if it is long enough
	Latency    time.Duration // fixed extra latency of a request or response
	DelayMax   time.Duration // largest extra latency of a request or response
	// BytesPerSec, if positive, makes each request and each stream take the time for its size.
	BytesPerSec int
}

// Counters count messages since New.
type Counters struct {
	Calls, Streams int // sent
	Lost           int // requests lost on a cut route or at random
	AnswersLost    int // answers lost after the request was handled
	Duplicated     int // calls handled again
	Delayed        int // messages held up by a delay
	StreamsCut     int // streams that ended in the middle
	Refused        int // requests to nodes that were down or not there
}

type route struct{ from, to string }

// Net is the simulated network. It is safe for concurrent use.
type Net struct {
	tasks *taskgroup.Stopper // the running handlers

	mu       sync.Mutex
	rng      *rand.Rand
	nodes    map[string]*Node
	cut      map[route]bool
	narrow   map[string]int           // the size of the largest message that passes, by node
	distance map[string]time.Duration // the added latency, by node
	faults   Faults
	counters Counters
	tap      Tap
	// losesCancellations is set by LoseCancellations.
	losesCancellations bool
}

// New returns a network without nodes or faults.
func New(seed uint64) *Net {
	n := &Net{rng: rand.New(rand.NewPCG(seed, 0x6e6574)), nodes: map[string]*Node{}, cut: map[route]bool{}}
	n.narrow = map[string]int{}
	n.distance = map[string]time.Duration{}
	n.tasks = taskgroup.NewStopper(context.Background())
	return n
}

// Close ends all calls and waits for all handlers. Handlers must return when their context ends.
func (n *Net) Close() { n.tasks.Stop() }

// Node adds a running node. It permanently stops any earlier node at that address, so a restarted
// node needs a new Node.
func (n *Net) Node(addr string) *Node {
	n.mu.Lock()
	defer n.mu.Unlock()
	if old := n.nodes[addr]; old != nil {
		old.stop()
	}
	node := &Node{net: n, addr: addr}
	node.life, node.stop = context.WithCancel(n.tasks.Context())
	n.nodes[addr] = node
	return node
}

// Down makes a node unreachable, like the end of its process. Calls to and from it fail at once,
// including those in flight, and the nodes that are not cut off from it are notified.
func (n *Net) Down(addr string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	node := n.nodes[addr]
	if node == nil {
		return
	}
	node.stop()
	for other := range n.nodes {
		if !n.cut[route{addr, other}] && !n.cut[route{other, addr}] {
			n.notifyDown(other, addr)
		}
	}
}

// ReportDown tells one node that a peer is down although it is not, as a link does that resets its
// connections.
func (n *Net) ReportDown(to, peer string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.notifyDown(to, peer)
}

// notifyDown requires n.mu. The notification takes as long as a connection's close and a refused
// dial.
func (n *Net) notifyDown(to, peer string) {
	node := n.nodes[to]
	h, ok := node.handler.(raftgroup.PeerDownHandler)
	if !ok {
		return
	}
	life, delay := node.life, 3*(latency+n.faults.Latency)
	n.tasks.Go(func() {
		if clock.Pause(life, delay) {
			h.HandlePeerDown(peer)
		}
	})
}

// Up makes a node reachable again.
func (n *Net) Up(addr string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if node := n.nodes[addr]; node != nil && node.life.Err() != nil {
		node.life, node.stop = context.WithCancel(n.tasks.Context())
	}
}

// Cut drops all requests and responses from one node to another. The opposite direction is
// unaffected.
func (n *Net) Cut(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cut[route{from, to}] = true
}

// Restore undoes Cut.
func (n *Net) Restore(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.cut, route{from, to})
}

// Narrow drops all messages above a size from and to a node, and all its streams, as a wrong MTU does.
func (n *Net) Narrow(addr string, bytesMax int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.narrow[addr] = bytesMax
}

// Distance delays all messages from and to a node, as if it were in another site.
func (n *Net) Distance(addr string, latency time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.distance[addr] = latency
}

// CutBoth cuts both directions between two nodes.
func (n *Net) CutBoth(a, b string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cutBoth(a, b)
}

// Isolate cuts a node off from all existing nodes.
func (n *Net) Isolate(addr string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for other := range n.nodes {
		if other != addr {
			n.cutBoth(addr, other)
		}
	}
}

// Partition cuts the groups off from each other. Routes within a group, and of nodes in no group,
// are unaffected.
func (n *Net) Partition(groups ...[]string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for i, group := range groups {
		for _, other := range groups[i+1:] {
			for _, a := range group {
				for _, b := range other {
					n.cutBoth(a, b)
				}
			}
		}
	}
}

func (n *Net) cutBoth(a, b string) {
	n.cut[route{a, b}], n.cut[route{b, a}] = true, true
}

// Heal restores all routes and disables all random faults. Nodes that are down stay down.
func (n *Net) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.cut)
	clear(n.narrow)
	clear(n.distance)
	n.faults = Faults{}
}

// SetFaults sets the random faults.
func (n *Net) SetFaults(f Faults) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.faults = f
}

// Counters returns the current counters.
func (n *Net) Counters() Counters {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.counters
}
