package rpc

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/base/clock"
	"kahuna/raftgroup"
)

// A failed call makes a node probe its link to the recipient. Each round pings the recipient directly
// and through a few other nodes at the same time. A recipient that is slow or down answers on all paths
// or on none, so only a fault of the network makes the paths differ.
//
//	path     observation                                                   next path
//	direct   only relays answer, in failoverRounds consecutive rounds      the fastest relay
//	direct   the direct link is impaired, and no relay answers             direct; broken after impairedRounds
//	direct   anything else                                                 direct; the probes end
//	relay    the relay fails, in failoverRounds consecutive rounds         direct, unless only relays answer
//	relay    the direct link answers, in returnRounds consecutive rounds   direct; the probes end
const (
	// probeInterval is the duration of a round, and the timeout of its pings.
	probeInterval  = time.Second
	failoverRounds = 2
	// impairedRounds leaves a slow link the time to open its connections.
	impairedRounds = 5
	// returnRounds limits how often a flapping link interrupts calls.
	returnRounds = 30
	// candidatesMax is how many nodes a round tries in addition to the current relay.
	candidatesMax = 3
)

// link is what an endpoint knows about the connection to one other node.
type link struct {
	node      string
	roundTrip clock.Shortest
	path      atomic.Pointer[path]
	// generation is the last known generation of the node's stampTable, or 0.
	generation atomic.Uint64
	// broken is set while the direct link fails although the node is running.
	broken atomic.Pointer[BrokenLink]
	// probing is set while a prober runs.
	probing atomic.Bool
	// checkingSize is set while checkSize runs, and dropsLarge is its last result.
	checkingSize, dropsLarge atomic.Bool
	// tried counts the candidates of all rounds, so that the next round tries others. The prober owns it.
	tried int
}

// path is the way by which calls reach a node. It is immutable.
type path struct {
	// relay is the ID of the node that passes the calls on, or "" for the direct link.
	relay string
	// usable ends when the path is given up, which ends its calls.
	usable context.Context
	giveUp context.CancelFunc
}

func newPath(relay string) *path {
	p := &path{relay: relay}
	p.usable, p.giveUp = context.WithCancel(context.Background())
	return p
}

// bind returns a context for a call that also ends when the path is given up.
func (p *path) bind(ctx context.Context) (_ context.Context, end func()) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(p.usable, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// explain returns the error of a call that was bound to a path. ctx is the caller's context.
func explain(ctx context.Context, err error) error {
	if errors.Is(err, context.Canceled) && ctx.Err() == nil && !errors.Is(err, raftgroup.ErrUnreachable) {
		return errPathChanged
	}
	return err
}

// link returns the link to a node, which it creates on first use.
func (e *Endpoint) link(node string) *link {
	l, ok := e.links.Load(node)
	if !ok {
		fresh := &link{node: node}
		fresh.path.Store(newPath(""))
		l, _ = e.links.LoadOrStore(node, fresh)
	}
	return l.(*link)
}

// BrokenLink describes a running node that the direct calls of From do not reach. From, To and Relay are node IDs.
// Relay is "" if no other path works either.
type BrokenLink struct {
	From, To, Relay string
	// Error is the error of the last direct ping that failed.
	Error string
}

// BrokenLinks returns the broken links from this node, ordered by To. It does not block.
func (e *Endpoint) BrokenLinks() (broken []BrokenLink) {
	for _, l := range e.links.Range {
		if b := l.(*link).broken.Load(); b != nil {
			broken = append(broken, *b)
		}
	}
	slices.SortFunc(broken, func(a, b BrokenLink) int { return strings.Compare(a.To, b.To) })
	return broken
}

// linkMonitor is one call of MonitorLinks.
type linkMonitor struct {
	probers *taskgroup.Stopper
	log     zerolog.Logger
}

// MonitorLinks routes the endpoint's calls around broken links until ctx ends. Without it, the endpoint
// uses only direct links, but still relays for others.
func (e *Endpoint) MonitorLinks(ctx context.Context, log zerolog.Logger) {
	m := &linkMonitor{probers: taskgroup.NewStopper(ctx), log: log}
	e.monitor.Store(m)
	<-ctx.Done()
	m.probers.Stop()
}

// suspect starts a prober for a link on which a call has failed, unless one is running.
func (e *Endpoint) suspect(l *link) {
	m := e.monitor.Load()
	if m == nil || !l.probing.CompareAndSwap(false, true) {
		return
	}
	m.probers.Go(func() {
		defer l.probing.Store(false)
		p := prober{e: e, link: l, log: m.log}
		p.run(m.probers.Context())
	})
}

// prober chooses the path of one link.
type prober struct {
	e    *Endpoint
	link *link
	log  zerolog.Logger

	// failures counts the consecutive rounds that speak against the current path.
	failures int
	// directAnswers counts the consecutive rounds in which the direct link has answered.
	directAnswers int
	// impaired counts the consecutive rounds in which the direct ping has returned errImpaired.
	impaired int
}

// round is the outcome of one round of pings.
type round struct {
	// directErr is the error of the direct ping.
	directErr error
	// relay is a relay that has answered, or "". It is the current one if that has, and else the fastest.
	relay string
}

// run probes the link until it is direct and nothing speaks against it.
func (p *prober) run(ctx context.Context) {
	for {
		began := time.Now()
		r := p.probe(ctx)
		if ctx.Err() != nil {
			return
		}
		p.observe(r)
		if !clock.Pause(ctx, probeInterval-time.Since(began)) || p.relay() == "" && p.failures == 0 && p.impaired == 0 {
			return
		}
	}
}

func (p *prober) relay() string { return p.link.path.Load().relay }

// probe pings the node on the direct link, the current path and the next candidates.
func (p *prober) probe(ctx context.Context) round {
	ctx, cancel := context.WithTimeout(ctx, probeInterval)
	defer cancel()
	current := p.relay()
	relays := append([]string{""}, p.candidates()...)
	if current != "" {
		relays = append(relays, current)
	}
	var fastest atomic.Pointer[string]
	errs := taskgroup.Map(relays, func(relay string) error {
		err := p.e.ping(ctx, relay, p.link.node)
		if err == nil && relay != "" {
			fastest.CompareAndSwap(nil, &relay)
		}
		return err
	})
	r := round{directErr: errs[0]}
	if current != "" && errs[len(errs)-1] == nil {
		r.relay = current
	} else if relay := fastest.Load(); relay != nil {
		r.relay = *relay
	}
	return r
}

// possibleRelays returns the nodes that could replace the current path of a link, in order.
func (e *Endpoint) possibleRelays(l *link) []string {
	current := l.path.Load().relay
	return slices.DeleteFunc(slices.Sorted(maps.Keys(*e.addresses.Load())), func(node string) bool {
		return node == e.self || node == l.node || node == current || e.link(node).broken.Load() != nil
	})
}

// candidates returns the nodes to try as a new relay. It moves on to others only while no round speaks
// against the current path, so that a candidate that has answered once is asked again.
func (p *prober) candidates() []string {
	nodes := p.e.possibleRelays(p.link)
	if len(nodes) <= candidatesMax {
		return nodes
	}
	if p.failures == 0 {
		p.link.tried += candidatesMax
	}
	first := p.link.tried % len(nodes)
	return slices.Concat(nodes[first:], nodes[:first])[:candidatesMax]
}

// observe changes the path as the table above says.
func (p *prober) observe(r round) {
	current, best := p.relay(), r.relay
	p.directAnswers++
	if r.directErr == nil {
		best = ""
	} else {
		p.directAnswers = 0
	}
	p.impaired++
	if !errors.Is(r.directErr, errImpaired) {
		p.impaired = 0
	}
	p.failures++
	if current == "" && best == "" || current != "" && r.relay == current {
		p.failures = 0
	}
	switch {
	case p.failures == failoverRounds:
		p.failures = 0
		p.link.path.Swap(newPath(best)).giveUp()
	case current != "" && p.directAnswers >= returnRounds:
		// The calls in flight finish through the relay. The next failover ends them too.
		direct := *p.link.path.Load()
		direct.relay = ""
		p.link.path.Store(&direct)
		p.failures = 0
	}
	p.report(current, r.directErr)
}

// report publishes the state of the link after a round, and logs if its relay was previous before.
func (p *prober) report(previous string, directErr error) {
	relay := p.relay()
	switch {
	case relay == "" && p.impaired < impairedRounds || p.directAnswers >= failoverRounds:
		p.link.broken.Store(nil)
	case directErr != nil:
		p.link.broken.Store(&BrokenLink{From: p.e.self, To: p.link.node, Relay: relay, Error: directErr.Error()})
	}
	addresses := *p.e.addresses.Load()
	switch {
	case relay == previous:
	case relay == "":
		p.log.Info().Str("peer", addresses[p.link.node]).Msg("stopped relaying calls to peer")
	default:
		p.log.Warn().Err(directErr).Str("peer", addresses[p.link.node]).Str("relay", addresses[relay]).
			Msg("the link to a peer is broken; relaying calls through another node")
	}
}
