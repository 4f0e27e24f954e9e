package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/net/rpc"
	"kahuna/internal/state/fsm"
)

// join retries until this node is a member and the cluster state has its current addresses. It
// creates the cluster if the node is new and has no join addresses.
func (n *Node) join() {
	tell := n.cfg.Clock.Mono() + joinTellAfter
	for wait := router.BackoffMin; ; wait = min(2*wait, joinPauseMax) {
		err := n.joinOnce()
		if err == nil {
			n.setReady(nil)
			if clock.Pause(n.ctx, joinTellAfter) {
				n.tellUnready()
			}
			return
		}
		if errors.Is(err, placement.ErrRemoved) || errors.Is(err, errUnmade) {
			n.fault(err)
			return
		}
		n.setReady(err)
		if now := n.cfg.Clock.Mono(); now >= tell {
			n.cfg.Logger.Warn().Str("reason", strings.ReplaceAll(err.Error(), "\n", "; ")).Msg("still waiting to join the cluster")
			tell = now + joinTellAgain
		}
		if !clock.Pause(n.ctx, wait) {
			return
		}
	}
}

func (n *Node) tellUnready() {
	if err := n.Ready(); err != nil {
		n.cfg.Logger.Warn().Str("reason", err.Error()).Msg("the node has joined but is not ready yet")
	}
}

const (
	// The pause between attempts to join doubles from joinPauseMin to joinPauseMax.
	joinPauseMax = 10 * router.BackoffMax
	// A node that has not joined after joinWarnAfter logs the reason, and repeats that every
	// joinWarnInterval. A healthy join takes less time.
	joinTellAfter = 5 * time.Second
	joinTellAgain = time.Minute
)

func (n *Node) self() placement.Node {
	return placement.Node{ID: n.identity.Node(), Name: n.cfg.Name, PeerAddr: n.cfg.Network.LocalAddr(), ClientAddr: n.cfg.ClientAddr,
		ClusterAddr: n.cfg.ClusterAddr, Zone: n.cfg.Zone, Status: placement.Active}
}

func (n *Node) joinOnce() error {
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.RequestTimeout)
	defer cancel()
	s, version, err := n.documents.LocalState()
	switch {
	case err != nil:
		return err
	case version == 0 && n.identity.mayFound() && len(n.cfg.Join) == 0:
		return n.makeCluster(ctx)
	case version == 0:
		return n.askToJoin()
	}
	if known := s.Node(n.identity.Node()); known != nil && sameNode(*known, n.self()) {
		return nil
	}
	return n.announce(ctx)
}

// sameNode reports whether two descriptions of a node differ at most in their status.
func sameNode(known, now placement.Node) bool {
	now.Status = known.Status
	return known == now
}

// createCluster writes the first cluster state. This node must lead the meta group.
func (n *Node) makeCluster(ctx context.Context) error {
	if !n.leadsMeta() {
		return errors.New("the meta group has no leader yet")
	}
	id := n.cfg.RandomID()
	s, err := placement.New(id, []placement.Node{n.self()}, n.cfg.Partitions, n.cfg.Replication)
	if err != nil {
		return err
	}
	if _, err = n.documents.Put(ctx, meta.StateKey, s.Encode(), 0); errors.Is(err, meta.ErrVersion) {
		return nil // An earlier attempt with an unknown outcome succeeded.
	}
	if err == nil {
		n.cfg.Logger.Info().Str("cluster", id).Msg("created a new cluster, because this node belonged to none and --join is not set")
	}
	return err
}

// announce writes this member's new addresses to the cluster state. The write needs the TSO, which
// may be waiting for a partition that needs this node for its quorum. If the write fails, announce
// therefore sends the address to each member directly.
func (n *Node) announce(ctx context.Context) error {
	if _, err := n.admit(ctx, n.self()); err == nil {
		return nil
	}
	n.tellOthers()
	return n.askToJoin()
}

// announceToPeers sends a join request to every other member.
func (n *Node) tellOthers() {
	request, err := json.Marshal(n.self())
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(n.ctx, lookTimeout)
	defer cancel()
	var telling sync.WaitGroup
	for _, id := range n.Others() {
		telling.Go(func() { _, _ = n.hub.Call(ctx, id, rpc.Join, request) })
	}
	telling.Wait()
}

// admit adds a node to the cluster state, or updates its description, and returns the new state.
func (n *Node) admit(ctx context.Context, node placement.Node) (state []byte, err error) {
	twin, own := "", node.ID == n.identity.Node()
	err = n.documents.Change(ctx, meta.StateKey, func(value []byte) ([]byte, error) {
		s, err := placement.Decode(value)
		if err != nil {
			return nil, fmt.Errorf("the cluster state is not available yet: %w", err)
		}
		twin = ""
		if known := s.Node(node.ID); own && n.announced.Load() && known != nil && known.PeerAddr != node.PeerAddr {
			twin = known.PeerAddr
		}
		if err := s.Join(node); err != nil {
			return nil, err
		}
		state = s.Encode()
		return state, nil
	})
	if err == nil && own {
		n.announced.Store(true)
	}
	if err == nil && twin != "" {
		n.cfg.Logger.Error().Str("peer", twin).
			Msg("another process uses this node's ID, so writes may be lost; if the data directory was copied, stop the process that uses the copy")
	}
	return state, err
}

// requestJoin sends a join request to each join address in turn. Each request has its own timeout,
// so that an unresponsive address does not starve the others.
func (n *Node) askToJoin() error {
	request, err := json.Marshal(n.self())
	if err != nil {
		return err
	}
	if len(n.cfg.Join) == 0 && n.identity.Cluster() == "" {
		return errors.New("an earlier join did not finish; restart with --join, or with an empty data directory")
	}
	if err := n.unmade(); err != nil {
		return err
	}
	if err := n.identity.Join(); err != nil {
		return err
	}
	errs := []error{errors.New("cannot join the cluster; check that an address in --join is the peer address of a running member")}
	waiting := 0
	for _, addr := range n.cfg.Join {
		ctx, cancel := context.WithTimeout(n.ctx, n.cfg.RequestTimeout)
		answer, err := n.hub.CallAddress(ctx, addr, rpc.Join, request)
		cancel()
		if err == nil {
			return n.joined(answer)
		}
		if err.Error() == placement.ErrRemoved.Error() {
			return placement.ErrRemoved
		}
		if strings.HasSuffix(err.Error(), errNotJoined.Error()) {
			waiting, err = waiting+1, errNotJoined
		}
		errs = append(errs, fmt.Errorf("%s: %w", addr, err))
	}
	if waiting > 0 && waiting == len(n.cfg.Join) {
		return errors.New("no cluster exists yet: every node in --join is reachable but also waiting to join; " +
			"start one node without --join, on an empty data directory")
	}
	return errors.Join(errs...)
}

// errNotJoined refuses a join request. The requesting node recognizes it by its text.
var errNotJoined = errors.New("that node has not joined the cluster itself yet")

var errUnmade = errors.New("this node was first started without --join and stopped before it had created a cluster; " +
	"use an empty data directory to join one")

// checkNoOwnMetaLog refuses to join with a meta log that this node bootstrapped itself. All meta
// logs start with the same terms and indexes, so Raft would take the cluster's log for a
// continuation of this one, and the replicas would diverge.
func (n *Node) unmade() error {
	if !n.identity.mayFound() {
		return nil
	}
	if last, err := n.log.Group(fsm.Meta).LastIndex(); err != nil || last == 0 {
		return err
	}
	if !n.leadsMeta() || n.Member() { // Unapplied entries may still create a cluster.
		return errors.New("the meta group has no leader yet")
	}
	return errUnmade
}

// AwaitsCluster reports whether this node must join a cluster and does not know its ID yet. Until
// it does, the meta replica must stay closed: entries received from one cluster would pass as a
// prefix of the log of another cluster that the node may join later.
func (n *Node) joinsUnknown() (bool, error) {
	if n.identity.Cluster() != "" || n.identity.mayFound() && len(n.cfg.Join) == 0 {
		return false, nil
	}
	last, err := n.log.Group(fsm.Meta).LastIndex()
	return last == 0, err
}

// acceptJoin records the cluster's ID and addresses and opens the meta replica. It always returns
// an error, because the join is complete only when the state arrives through the meta log.
func (n *Node) joined(answer []byte) error {
	s, err := placement.Decode(answer)
	if err != nil {
		return err
	}
	if err := n.belong(s.ClusterID); err != nil {
		return err
	}
	for _, node := range s.Nodes {
		if node.Status != placement.Left {
			n.hub.AddAddress(node.ID, node.PeerAddr)
		}
	}
	if n.Replica(fsm.Meta) == nil {
		if err := n.openReplica(fsm.Meta); err != nil {
			return err
		}
	}
	return errors.New("the cluster admitted this node; waiting for the cluster state")
}

// handleJoin admits another node.
func (n *Node) handleJoin(ctx context.Context, body []byte) ([]byte, error) {
	var node placement.Node
	if err := json.Unmarshal(body, &node); err != nil || node.ID == "" {
		return nil, rpc.Refuse(rpc.ErrBadRequest)
	}
	if n.Replica(fsm.Meta) == nil || n.router.Routes().Version == 0 {
		return nil, rpc.Refuse(errNotJoined)
	}
	s := n.router.State()
	switch known := s.Node(node.ID); {
	case known == nil && Loopback(node.PeerAddr) && slices.ContainsFunc(s.Nodes, elsewhere):
		return nil, rpc.Refuse(fmt.Errorf("the joining node advertises the loopback address %s, which other machines cannot reach; "+
			"set its peer-listen or advertise-host to an address of its machine", node.PeerAddr))
	case known != nil && known.Status != placement.Left:
		// If all nodes have new addresses, they must find each other before they can commit them.
		n.hub.AddAddress(node.ID, node.PeerAddr)
	}
	return n.admit(ctx, node)
}

// remoteMember reports whether n is a member that other machines can reach.
func elsewhere(n placement.Node) bool { return n.Status != placement.Left && !Loopback(n.PeerAddr) }

// Loopback reports whether addr is reachable only from this machine. It does not resolve host
// names, and treats all but localhost as remote.
func Loopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	ip := net.ParseIP(host)
	return err == nil && (host == "localhost" || ip != nil && ip.IsLoopback())
}
