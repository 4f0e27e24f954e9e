package membership

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/clock/backoff"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/status/nodestatus"
	"kahuna/internal/net/rpc"
	"kahuna/internal/net/transport"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// join retries until this node is a member and the cluster state has its current addresses. It
// creates the cluster if the node is new and has no join addresses, or wins the bootstrap vote.
func (m *Manager) join(ctx context.Context) {
	warnAt, warned := m.cfg.Clock.Mono()+joinWarnAfter, ""
	if m.expectsPeers() {
		m.cfg.Logger.Info().Strs("join", m.cfg.Join).Int("bootstrap-expect", m.cfg.BootstrapExpect).
			Msg("waiting for a cluster to join, or for all expected nodes to report that they are empty")
	}
	for pauses := backoff.New(joinPauseMin, joinPauseMax); ; {
		err := m.joinOnce(ctx)
		if err == nil {
			m.setUnready(nil)
			m.awaitReplicas(ctx)
			m.awaitPeerKey(ctx)
			if !clock.Pause(ctx, joinWarnAfter) {
				return
			}
			if err := m.Ready(); err != nil {
				m.cfg.Logger.Warn().Str("reason", err.Error()).Msg("the node has joined but is not ready yet")
			}
			return
		}
		if isFatal(err) {
			m.cfg.OnFatal(err)
			return
		}
		m.setUnready(err)
		reason, _, _ := strings.Cut(err.Error(), ":")
		now := m.cfg.Clock.Mono()
		if now >= warnAt || warned != "" && reason != warned && now >= warnAt-joinWarnInterval+joinWarnAfter {
			m.cfg.Logger.Warn().Str("reason", strings.ReplaceAll(err.Error(), "\n", "; ")).Msg("still waiting to join the cluster")
			warnAt, warned = now+joinWarnInterval, reason
		}
		if !pauses.Pause(ctx) {
			return
		}
	}
}

const (
	// The pause between attempts to join doubles from joinPauseMin to joinPauseMax.
	joinPauseMin = time.Millisecond
	joinPauseMax = 500 * time.Millisecond
	// A node that has not joined after joinWarnAfter logs the reason, and repeats that every
	// joinWarnInterval or when the reason changes. A healthy join takes less time.
	joinWarnAfter    = 5 * time.Second
	joinWarnInterval = time.Minute
)

// ErrOldCluster means that an older build runs the cluster below op.Oldest. The node has changed nothing.
var ErrOldCluster = fmt.Errorf("this build cannot run beside an older one below cluster version %s", op.Oldest)

// isFatal reports whether further attempts to join cannot succeed after err.
func isFatal(err error) bool {
	return errors.Is(err, placement.ErrRemoved) || errors.Is(err, errOwnMetaLog) || errors.Is(err, errBuildTooOld) ||
		errors.Is(err, errOpenMeta) || errors.Is(err, ErrOldCluster)
}

// expectsPeers reports whether this node takes part in the bootstrap vote.
func (m *Manager) expectsPeers() bool { return m.cfg.BootstrapExpect > 0 && m.empty() }

var errOpenMeta = errors.New("cannot create the meta group")

// openOwnMeta bootstraps the meta group after this node has won the bootstrap vote. It always
// returns an error, because the cluster has no state yet.
func (m *Manager) openOwnMeta() error {
	if m.cfg.OnJoined != nil {
		m.cfg.OnJoined()
	}
	if err := m.cfg.OpenMeta(); err != nil {
		return fmt.Errorf("%w: %w", errOpenMeta, err)
	}
	return errors.New("creating the cluster")
}

func (m *Manager) joinOnce(ctx context.Context) error {
	s, version, err := m.cfg.Meta.LocalState()
	switch {
	case err != nil:
		return err
	case version == 0 && m.MayBootstrap():
		return m.createCluster(ctx)
	case version == 0 && m.expectsPeers():
		return m.bootstrap.round(ctx)
	case version == 0:
		return m.joinListed(ctx)
	}
	if describes(s, m.cfg.Self) {
		return nil
	}
	return m.announce(ctx)
}

// sameNode reports whether two descriptions of a node differ at most in their status.
func sameNode(known, now placement.Node) bool {
	now.Status, now.DrainTotal = known.Status, known.DrainTotal
	return known == now
}

// describes reports whether a cluster state has a member with the description n.
func describes(s *placement.State, n placement.Node) bool {
	known := s.Node(n.ID)
	return known != nil && known.Status != placement.Left && sameNode(*known, n)
}

// createCluster writes the first cluster state. This node must lead the meta group.
func (m *Manager) createCluster(ctx context.Context) error {
	if !m.cfg.Replicas.Leads(fsm.Meta) {
		return errors.New("the meta group has no leader yet")
	}
	ctx, cancel := context.WithTimeout(ctx, m.cfg.RequestTimeout)
	defer cancel()
	id, why := m.cfg.Identity.Cluster(), "all expected nodes were empty"
	if id == "" {
		id, why = m.cfg.RandomID(), "this node belonged to none and --join is not set"
	}
	s, err := placement.New(id, m.cfg.Self, m.cfg.Partitions, m.cfg.Replication)
	if err != nil {
		return err
	}
	m.founding.Store(true)
	s.Version = op.Newest - op.ClusterVersion(m.cfg.VersionsBehind)
	if err := m.cfg.Identity.Pin(s.Version); err != nil {
		return err
	}
	if m.cfg.BeforeCreate != nil {
		if err := m.cfg.BeforeCreate(ctx); err != nil {
			return err
		}
	}
	if _, err = m.cfg.Meta.Put(ctx, meta.StateKey, s.Encode(), 0); errors.Is(err, meta.ErrVersion) {
		return nil // An earlier attempt with an unknown outcome succeeded.
	}
	if err == nil {
		m.cfg.Logger.Info().Str("cluster", id).Msg("created a new cluster, because " + why)
	}
	return err
}

// announce writes this member's new addresses to the cluster state. The write needs the TSO, which
// may be waiting for a partition that needs this node for its quorum. If the write fails, announce
// therefore sends the address to each member directly.
func (m *Manager) announce(ctx context.Context) error {
	if m.register(ctx) == nil {
		return nil
	}
	m.tellMembers(ctx)
	return m.joinListed(ctx)
}

// tellMembers sends this node's description to each member. That needs no leader.
func (m *Manager) tellMembers(ctx context.Context) {
	peers := rpc.Peers{Endpoint: m.cfg.Endpoint, IDs: m.cfg.Status.Peers}
	for range joinRPC.Broadcast(ctx, peers, nodestatus.PollTimeout, m.request()) {
		// A member records the address even if it cannot commit it.
	}
}

// request returns the join request of this node.
func (m *Manager) request() joinRequest { return joinRequest{m.cfg.Self, op.Newest} }

// errBuildTooOld refuses a join request. The requesting node recognizes it by its text.
var errBuildTooOld = errors.New("its build is too old; upgrade Kahuna on that node")

// admit adds a node to the cluster state, or updates its description, and returns the new state.
func (m *Manager) admit(ctx context.Context, req joinRequest) (state []byte, err error) {
	node := req.Node
	duplicate := ""
	own := node == m.cfg.Self // The request of an earlier process can arrive here too, with this node's ID.
	err = m.cfg.Meta.Change(ctx, meta.StateKey, func(value []byte) ([]byte, error) {
		s, err := placement.Decode(value)
		if err != nil {
			return nil, fmt.Errorf("the cluster state is not available yet: %w", err)
		}
		if version := max(s.Version, m.cfg.Router.Version().Get()); req.MaxVersion < version {
			return nil, fmt.Errorf("the cluster is at version %s, but the joining node supports only version %s: %w",
				version, req.MaxVersion, errBuildTooOld)
		}
		if !own && describes(s, node) {
			// After a slow election, a needless write would delay the timestamp bound, for which all clients wait.
			state = value
			return nil, meta.ErrNoChange
		}
		known := s.Node(node.ID)
		if !own && (known == nil || known.Status != placement.Left) {
			// A newer process that registers after this call makes the write conflict.
			if err := m.confirm(ctx, req); err != nil {
				return nil, err
			}
		}
		duplicate = ""
		if own && m.announced.Load() && known != nil && known.PeerAddr != node.PeerAddr {
			duplicate = known.PeerAddr
		}
		if err := s.Join(node); err != nil {
			return nil, err
		}
		state = s.Encode()
		return state, s.Validate()
	})
	if errors.Is(err, meta.ErrNoChange) {
		return state, nil
	}
	if err == nil && own {
		m.announced.Store(true)
	}
	if err == nil && duplicate != "" {
		m.duplicate.Store(&duplicateSeen{duplicate, m.cfg.Clock.Mono()})
		m.cfg.Logger.Error().Str("peer", duplicate).
			Msg("another process uses this node's ID, so writes may be lost; if the data directory was copied, stop the process that uses the copy")
	}
	return state, err
}

// duplicateSeen describes another process with this node's ID.
type duplicateSeen struct {
	addr string
	at   time.Duration // on the monotonic clock
}

// Duplicate returns the peer address of another process that has used this node's ID within a time, or "".
func (m *Manager) Duplicate(within time.Duration) string {
	if seen := m.duplicate.Load(); seen != nil && m.cfg.Clock.Mono()-seen.at < within {
		return seen.addr
	}
	return ""
}

// confirm returns nil if the node at the request's address describes itself as the request does. A late
// request of an earlier process would otherwise take back the node's addresses, name or zone. That of a
// node that has since been wiped would make the new member at its address leave.
func (m *Manager) confirm(ctx context.Context, req joinRequest) error {
	ctx, cancel := context.WithTimeout(ctx, m.cfg.RequestTimeout/2)
	defer cancel()
	now, err := describeRPC.CallAddress(ctx, m.cfg.Endpoint, req.PeerAddr, rpc.Empty{})
	if err == nil && !sameNode(now, req.Node) {
		err = errors.New("another process answers there")
	}
	if err != nil {
		return rpc.Refuse(fmt.Errorf("cannot reach the joining node at the address %s that it advertises; check its advertise-host: %w", req.PeerAddr, err))
	}
	return nil
}

// joinListed asks the nodes in the join list to admit this node.
func (m *Manager) joinListed(ctx context.Context) error {
	entries := m.resolveJoin(ctx)
	err := m.requestJoin(ctx, addressesOf(entries))
	for _, e := range entries {
		if e.err != nil && !isFatal(err) {
			err = errors.Join(err, e.err)
		}
	}
	return err
}

// requestJoin sends a join request to each address in turn. Each request has its own timeout,
// so that an unresponsive address does not starve the others.
func (m *Manager) requestJoin(ctx context.Context, addrs []string) error {
	if len(m.cfg.Join) == 0 && m.cfg.Identity.Cluster() == "" {
		return errors.New("an earlier join did not finish; restart with --join, or with an empty data directory")
	}
	if err := m.checkNoOwnMetaLog(); err != nil {
		return err
	}
	if err := m.cfg.Identity.beginJoining(); err != nil {
		return err
	}
	errs := []error{errors.New("cannot join the cluster; check that an address in --join is the peer address of a running member")}
	waiting := 0
	for _, addr := range addrs {
		resp, err := m.askToJoin(ctx, addr)
		if err == nil {
			return m.acceptJoin(ctx, addr, resp)
		}
		if isFatal(err) {
			return err
		}
		if err.Error() == placement.ErrRemoved.Error() {
			return placement.ErrRemoved
		}
		if reason, ok := strings.CutSuffix(err.Error(), errBuildTooOld.Error()); ok {
			return fmt.Errorf("%s%w", reason, errBuildTooOld)
		}
		if strings.HasSuffix(err.Error(), errNotJoined.Error()) || transport.IsSelf(err) {
			waiting, err = waiting+1, errNotJoined
		}
		errs = append(errs, fmt.Errorf("%s: %w", addr, err))
	}
	if m.cfg.Identity.Cluster() == "" && waiting == len(addrs) && waiting > 0 && m.cfg.BootstrapExpect == 0 {
		return errors.New("no cluster exists yet: every node in --join is reachable but also waiting to join; " +
			"to create one, restart all of them with --bootstrap-expect set to their number")
	}
	return errors.Join(errs...)
}

func (m *Manager) askToJoin(ctx context.Context, addr string) (joinResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, m.cfg.RequestTimeout)
	defer cancel()
	if err := m.cfg.CheckJoin(ctx, addr); err != nil {
		return joinResponse{}, err
	}
	return joinRPC.CallAddress(ctx, m.cfg.Endpoint, addr, m.request())
}

// errNotJoined refuses a join request. The requesting node recognizes it by its text.
var errNotJoined = errors.New("that node has not joined the cluster itself yet")

var errOwnMetaLog = errors.New("this node was first started without --join and stopped before it had created a cluster; " +
	"use an empty data directory to join one")

// checkNoOwnMetaLog refuses to join with a meta log that this node bootstrapped itself. All meta
// logs start with the same terms and indexes, so Raft would take the cluster's log for a
// continuation of this one, and the replicas would diverge.
func (m *Manager) checkNoOwnMetaLog() error {
	if !m.cfg.Identity.mayBootstrap() {
		return nil
	}
	if last, err := m.cfg.MetaLog.LastIndex(); err != nil || last == 0 {
		return err
	}
	if !m.cfg.Replicas.Leads(fsm.Meta) || m.cfg.Meta.HasState() { // Unapplied entries may still create a cluster.
		return errors.New("the meta group has no leader yet")
	}
	return errOwnMetaLog
}

// AwaitsCluster reports whether this node must join a cluster and does not know its ID yet. Until
// it does, the meta replica must stay closed: entries received from one cluster would pass as a
// prefix of the log of another cluster that the node may join later.
func (m *Manager) AwaitsCluster() (bool, error) {
	if m.cfg.Identity.Cluster() != "" || m.MayBootstrap() {
		return false, nil
	}
	last, err := m.cfg.MetaLog.LastIndex()
	return last == 0, err
}

// acceptJoin records the cluster's ID and addresses and opens the meta replica. It always returns
// an error, because the join is complete only when the state arrives through the meta log.
func (m *Manager) acceptJoin(ctx context.Context, from string, state []byte) error {
	s, err := placement.Decode(state)
	if err != nil {
		return err
	}
	if err := m.fetchPeerKey(ctx, from); err != nil {
		return err
	}
	if err := m.setCluster(s); err != nil {
		return err
	}
	for id, addr := range peerAddresses(s) {
		if m.cfg.Endpoint.Address(id) == "" {
			m.cfg.Endpoint.AddAddress(id, addr)
		}
	}
	m.tryAddresses(ctx, s)
	if m.cfg.Replicas.Get(fsm.Meta) == nil {
		if err := m.cfg.OpenMeta(); err != nil {
			return err
		}
	}
	return errors.New("the cluster admitted this node; waiting for the cluster state")
}

// handleJoin admits another node.
func (m *Manager) handleJoin(ctx context.Context, req joinRequest) (resp joinResponse, err error) {
	node := req.Node
	if node.ID == "" {
		return resp, rpc.Refuse(rpc.ErrBadRequest)
	}
	if m.cfg.Replicas.Get(fsm.Meta) == nil || m.cfg.Router.Routes().Version == 0 || m.AwaitsJoinCheck() {
		return resp, rpc.Refuse(errNotJoined)
	}
	s := m.cfg.Router.State()
	switch known := s.Node(node.ID); {
	case known == nil && Loopback(node.PeerAddr) && slices.ContainsFunc(s.Nodes, remoteMember):
		return resp, rpc.Refuse(fmt.Errorf("the joining node advertises the loopback address %s, which other machines cannot reach; "+
			"set its peer-listen or advertise-host to an address of its machine", node.PeerAddr))
	case known != nil && known.Status != placement.Left:
		// If all nodes have new addresses, they must find each other before they can commit them.
		m.cfg.Endpoint.AddAddressIfCurrent(ctx, node.ID, node.PeerAddr)
	}
	return m.admit(ctx, req)
}

// remoteMember reports whether n is a member that other machines can reach.
func remoteMember(n placement.Node) bool { return n.Status != placement.Left && !Loopback(n.PeerAddr) }

// Loopback reports whether addr is reachable only from this machine. It does not resolve host
// names, and treats all but localhost as remote.
func Loopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	ip := net.ParseIP(host)
	return err == nil && (host == "localhost" || ip != nil && ip.IsLoopback())
}

// register writes this node to the cluster state. It returns placement.ErrRemoved for a removed
// node.
func (m *Manager) register(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, m.cfg.RequestTimeout)
	defer cancel()
	_, err := m.admit(ctx, m.request())
	return err
}
