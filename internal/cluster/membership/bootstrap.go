package membership

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"kahuna/internal/net/transport"
)

// bootstrapper elects the node that creates a cluster among empty nodes with the same settings.
//
// In each round, a node probes every address in its join list and every node that has recently
// probed one of them. The nodes that answer are its view. The round is complete if all addresses
// answer, all nodes are empty and expect the same number, and there are at least that many. After a
// complete round, the node with the lowest ID becomes a candidate. It votes for itself, needs the
// vote of every node in its view, and creates the cluster if it has cast no other vote meanwhile.
//
// Views differ if join lists or DNS answers do, so two candidates can exist. A node therefore stores
// every candidate that it has voted for, and votes only for a candidate whose view has all of them.
//
// Invariant: two candidates A and B whose views share a node never both create a cluster. Suppose
// that the shared node voted for A first. Then A is in B's view, so A voted for B, and did so before
// its own last vote for itself. Then B is in A's view too, and B voted for A before its own last vote
// for itself. Each candidate's vote for itself would precede the other's, which is impossible.
type bootstrapper struct {
	m *Manager

	mu       sync.Mutex
	probers  map[string]time.Duration // when each peer address last probed this node
	complete bool                     // the last round was complete
	votes    int                      // votes cast by this process
}

const (
	probeTimeout = 3 * time.Second
	// proberTTL is how long other nodes wait for a node that is not in their join list and has stopped
	// probing.
	proberTTL = 10 * time.Second
	// MemberDialWait is how long a new node gives members to connect to it. They poll their peers and
	// redial once a second.
	MemberDialWait = 2500 * time.Millisecond
)

// round probes the other nodes once, and then joins or starts to create a cluster if it can. It
// always returns an error, which says what the node waits for.
func (b *bootstrapper) round(ctx context.Context) error {
	v := b.survey(ctx)
	b.mu.Lock()
	b.complete = len(v.members) == 0 && len(v.problems) == 0
	b.mu.Unlock()
	if len(v.members) > 0 {
		return b.m.requestJoin(ctx, v.members)
	}
	if len(v.problems) > 0 {
		return fmt.Errorf("found %d of %d empty nodes (bootstrap-expect): %w", len(v.empty), b.m.cfg.BootstrapExpect, errors.Join(v.problems...))
	}
	if first := v.empty[slices.Min(slices.Collect(maps.Keys(v.empty)))]; first.Node.ID != b.m.cfg.Self.ID {
		return fmt.Errorf("all %d nodes are empty; waiting for %s to create the cluster; if this lasts, see that node's log",
			len(v.empty), first.Node.PeerAddr)
	}
	return b.campaign(ctx, v.empty)
}

// view is the result of probing.
type view struct {
	empty    map[string]probeResponse // the empty nodes by ID, including this one
	members  []string                 // the addresses of nodes that belong to a cluster
	problems []error                  // the reasons why the round is not complete
	failed   map[string]error         // for each probed address, nil if it answered
}

// survey probes the join list, and then the nodes that it learned of.
func (b *bootstrapper) survey(ctx context.Context) *view {
	cfg := &b.m.cfg
	own := b.describe()
	v := &view{empty: map[string]probeResponse{cfg.Self.ID: own}, failed: map[string]error{cfg.Self.PeerAddr: nil}}
	entries := b.m.resolveJoin(ctx)
	b.probe(ctx, v, addressesOf(entries))
	for _, entry := range entries {
		if err := entry.unanswered(v.failed); err != nil {
			v.problems = append(v.problems, fmt.Errorf("waiting for %s, which may hold data; start it, or correct join: %w", entry.typed, err))
		}
	}
	var known, learned []string
	for _, node := range v.empty {
		known, learned = append(known, node.Node.PeerAddr), append(learned, node.Probers...)
	}
	slices.Sort(learned)
	learned = slices.DeleteFunc(slices.Compact(learned), func(addr string) bool { return slices.Contains(known, addr) })
	b.probe(ctx, v, learned)
	for _, addr := range learned {
		if err := v.failed[addr]; err != nil {
			v.problems = append(v.problems, fmt.Errorf("waiting for the node that advertises %s; check its advertise-host: %w", addr, err))
		}
	}
	// An earlier candidate may have created the cluster without being in this node's join list.
	for _, candidate := range b.m.cfg.Identity.stored().Candidates {
		if _, inView := v.empty[candidate.ID]; !inView {
			b.probe(ctx, v, []string{candidate.PeerAddr})
		}
	}
	if len(v.problems) == 0 && len(v.empty) < cfg.BootstrapExpect {
		v.problems = append(v.problems, errors.New("waiting for more nodes; start them, and list all nodes in join"))
	}
	if err := b.checkUnlistedMembers(); err != nil {
		v.problems = append(v.problems, err)
	}
	return v
}

// checkUnlistedMembers protects a cluster that has outgrown the join list and lost all listed nodes:
// its other members keep dialing their addresses. This node does not join such a member, which could
// also belong to an unrelated cluster that once had this address.
func (b *bootstrapper) checkUnlistedMembers() error {
	if b.m.cfg.MemberCallers == nil {
		return nil
	}
	if members := b.m.cfg.MemberCallers(); len(members) > 0 {
		return fmt.Errorf("%s belongs to a cluster and has connected to this node; add it to join, or stop it to create a new cluster", members[0])
	}
	if b.m.cfg.Clock.Mono()-b.m.started < MemberDialWait {
		return errors.New("waiting for connections from the members of an existing cluster")
	}
	return nil
}

// probe concurrently probes those addresses that v has no result for.
func (b *bootstrapper) probe(ctx context.Context, v *view, addrs []string) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	addrs = slices.DeleteFunc(slices.Clone(addrs), func(addr string) bool { _, done := v.failed[addr]; return done })
	responses, errs := make([]probeResponse, len(addrs)), make([]error, len(addrs))
	var wg sync.WaitGroup
	for i, addr := range addrs {
		wg.Go(func() {
			responses[i], errs[i] = probeRPC.CallAddress(ctx, b.m.cfg.Endpoint, addr, probeRequest{b.self()})
		})
	}
	wg.Wait()
	for i, addr := range addrs {
		resp, err := responses[i], errs[i]
		v.failed[addr] = err
		switch {
		case transport.IsSelf(err):
			v.failed[addr] = nil
		case errors.As(err, new(transport.ErrOldRelease)):
			v.members = append(v.members, addr) // The join request gets the refusal.
		case err != nil:
		case !resp.Empty:
			v.members = append(v.members, addr)
		case resp.Expect != b.m.cfg.BootstrapExpect:
			v.problems = append(v.problems, fmt.Errorf("%s has bootstrap-expect = %d; set the same value on all nodes", addr, resp.Expect))
		default:
			resp.addr = addr
			v.empty[resp.Node.ID] = resp
		}
	}
}

// campaign collects the votes of all nodes and starts to create the cluster.
func (b *bootstrapper) campaign(ctx context.Context, nodes map[string]probeResponse) error {
	ctx, cancel := context.WithTimeout(ctx, b.m.cfg.RequestTimeout)
	defer cancel()
	req, ids := voteRequest{Candidate: b.self()}, slices.Sorted(maps.Keys(nodes))
	for _, id := range ids {
		req.View = append(req.View, nodes[id].Node)
	}
	ownVote, err := b.vote(req)
	if err != nil {
		return err
	}
	var names []string
	for _, id := range ids[1:] {
		voter, err := voteRPC.CallAddress(ctx, b.m.cfg.Endpoint, nodes[id].addr, req)
		if err == nil && voter.ID != id {
			err = errors.New("another node has taken its address")
		}
		if err != nil {
			return fmt.Errorf("waiting for %s to agree to a new cluster: %w", nodes[id].Node.PeerAddr, err)
		}
		names = append(names, voter.PeerAddr)
	}
	if err := b.win(ownVote); err != nil {
		return err
	}
	b.m.cfg.Logger.Info().Str("others", strings.Join(names, ",")).Msg("all expected nodes are empty; creating a cluster")
	return b.m.openOwnMeta()
}

// win makes this node the creator of a cluster, unless it has voted since ownVote.
func (b *bootstrapper) win(ownVote int) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.votes != ownVote {
		return errors.New("another node is about to create the cluster")
	}
	return b.m.cfg.Identity.beginCreating(b.m.cfg.RandomID())
}

// vote durably votes for a candidate, and returns the number of votes that this process has cast.
func (b *bootstrapper) vote(req voteRequest) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.m.empty() {
		return 0, errors.New("that node already belongs to a cluster")
	}
	if !b.complete {
		return 0, errors.New("that node has not found all nodes of its own join list empty; see its log")
	}
	for _, earlier := range b.m.cfg.Identity.stored().Candidates {
		// A wiped node has a new ID at its old address, and a restarted one may have a new address.
		if !slices.ContainsFunc(req.View, func(n peer) bool { return n.ID == earlier.ID || n.PeerAddr == earlier.PeerAddr }) {
			return 0, fmt.Errorf("the node at %s may already have created a cluster; start it and add it to join, "+
				"or, if it is permanently lost, start the waiting nodes on empty data directories", earlier.PeerAddr)
		}
	}
	b.votes++
	b.m.forming.Store(true)
	b.m.founding.Store(true)
	return b.votes, b.m.cfg.Identity.addCandidate(req.Candidate)
}

func (b *bootstrapper) handleVote(_ context.Context, req voteRequest) (peer, error) {
	if !slices.ContainsFunc(req.View, func(n peer) bool { return n.ID == b.m.cfg.Self.ID }) {
		return b.self(), errors.New("another node has taken its address")
	}
	_, err := b.vote(req)
	return b.self(), err
}

func (b *bootstrapper) handleProbe(_ context.Context, req probeRequest) (probeResponse, error) {
	b.mu.Lock()
	b.probers[req.From.PeerAddr] = b.m.cfg.Clock.Mono()
	b.mu.Unlock()
	return b.describe(), nil
}

// describe returns this node's response to a probe.
func (b *bootstrapper) describe() probeResponse {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := b.m.cfg.Clock.Mono()
	maps.DeleteFunc(b.probers, func(_ string, at time.Duration) bool { return now-at > proberTTL })
	return probeResponse{Node: b.self(), Empty: b.m.empty(), Expect: b.m.cfg.BootstrapExpect, Probers: slices.Collect(maps.Keys(b.probers))}
}

func (b *bootstrapper) self() peer { return peer{b.m.cfg.Self.ID, b.m.cfg.Self.PeerAddr} }
