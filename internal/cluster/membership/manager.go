// Package membership manages a node's membership in its cluster: its identity, creating or joining
// the cluster, readiness, and detecting its own removal.
package membership

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/status/nodestatus"
	"kahuna/internal/net/rpc"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
)

// JoinConfig says how a node finds or creates its cluster.
type JoinConfig struct {
	Join []string // peer addresses of members; a new node without any creates a cluster
	// BootstrapExpect, if not 0, lets a new node with join addresses create a cluster once it has
	// found this many empty nodes, including itself.
	BootstrapExpect int
	Partitions      int // of a new cluster
	Replication     int // of a new cluster
}

// DefaultJoinConfig returns the configuration of a node that creates a cluster by itself.
func DefaultJoinConfig() JoinConfig { return JoinConfig{Partitions: 1, Replication: 3} }

// Replicas gives access to this node's open replicas.
type Replicas interface {
	nodestatus.Replicas
	Leads(id uint32) bool
	Subsumer(id uint32) *partition.Replica
}

// Config configures a Manager and connects it to the rest of the node.
type Config struct {
	JoinConfig
	Self           placement.Node // what the cluster state should say about this node
	VersionsBehind int            // creates a new cluster this many versions below the newest
	RandomID       func() string
	RequestTimeout time.Duration
	Clock          clock.Clock
	Logger         zerolog.Logger
	// Resolve, if set, returns the addresses that a join address stands for; see transport.Resolve.
	Resolve func(ctx context.Context, addr string) ([][]string, error)
	// MemberCallers, if set, returns the members of any cluster that are connected to this node.
	MemberCallers func() []string
	// UsesPeerKey means that the nodes have neither a cluster secret nor peer TLS; see peerkey.go.
	UsesPeerKey bool
	// WatchesForeign means that the caller runs WatchForeign; see AwaitsJoinCheck.
	WatchesForeign bool
	// OnJoined, if set, is called when the node first learns the ID of its cluster.
	OnJoined func()
	// BeforeCreate, if set, is called before the node writes the first state of a new cluster. Its error fails the attempt.
	BeforeCreate func(context.Context) error

	Identity *Identity
	Endpoint *rpc.Endpoint
	Router   *router.Router
	Meta     *meta.Store
	Status   *nodestatus.Monitor
	Store    *storage.Store
	MetaLog  interface{ LastIndex() (uint64, error) }
	Replicas Replicas
	// OpenMeta opens the meta replica that AwaitsCluster kept closed.
	OpenMeta func() error
	// CheckJoin returns an error unless this node may ask the node at addr to admit it.
	CheckJoin func(ctx context.Context, addr string) error
	// OnState is called with each cluster state that SyncState installs.
	OnState func(*placement.State)
	// OnFatal is called with an error after which the node must stop.
	OnFatal func(error)
}

// Manager makes a node a member of its cluster, and tracks whether it is ready to serve.
type Manager struct {
	cfg        Config
	bootstrap  bootstrapper
	duplicates []string          // the names that several members have; used only by SyncState
	addresses  map[string]string // the peer addresses that are durable; used only by SyncState
	started    time.Duration     // on the monotonic clock
	stopping   atomic.Bool
	forming    atomic.Bool // see Forming
	founding   atomic.Bool // see Founding
	// joinChecked is set once WatchForeign has passed its first check.
	joinChecked atomic.Bool
	// announced is set once this process has written its address to the cluster state. If the state
	// has another address after that, a second process uses this node's ID.
	announced atomic.Bool
	// duplicate is the last such finding, or nil.
	duplicate atomic.Pointer[duplicateSeen]
	served    atomic.Int64 // when the node could last serve, on the monotonic clock; 0 if never

	mu      sync.Mutex
	unready error    // why the node has not joined yet, or nil
	foreign []string // see Foreign
}

// New returns a Manager and registers its RPC handlers.
func New(cfg Config) *Manager {
	m := &Manager{cfg: cfg, started: cfg.Clock.Mono(), unready: errors.New("the node is starting")}
	m.bootstrap.m, m.bootstrap.probers = m, map[string]time.Duration{}
	probeRPC.Handle(cfg.Endpoint, m.bootstrap.handleProbe)
	voteRPC.Handle(cfg.Endpoint, m.bootstrap.handleVote)
	joinRPC.Handle(cfg.Endpoint, m.handleJoin)
	describeRPC.Handle(cfg.Endpoint, func(context.Context, rpc.Empty) (placement.Node, error) { return m.cfg.Self, nil })
	leadersRPC.Handle(cfg.Endpoint, m.handleLeaders)
	peerKeyRPC.Handle(cfg.Endpoint, m.handlePeerKey)
	return m
}

// Run joins the cluster and then monitors the membership until ctx is done.
func (m *Manager) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { m.join(ctx) })
	wg.Go(func() { m.watchAddresses(ctx) })
	m.watchMembership(ctx)
	wg.Wait()
}

// Self returns the description of this node.
func (m *Manager) Self() placement.Node { return m.cfg.Self }

// MayBootstrap reports whether this node may create the meta group.
func (m *Manager) MayBootstrap() bool {
	return len(m.cfg.Join) == 0 && m.cfg.Identity.mayBootstrap() || m.cfg.Identity.stored().Creating
}

// empty reports whether this node belongs to no cluster and cannot be about to create one.
func (m *Manager) empty() bool {
	awaits, err := m.AwaitsCluster()
	return awaits && err == nil
}

// warnOfDuplicateNames logs each name that several members have begun to share.
func (m *Manager) warnOfDuplicateNames(s *placement.State) {
	var duplicates []string
	addrs := map[string]string{}
	for _, node := range s.Nodes {
		if node.Name == "" || node.Status == placement.Left || node.Status == placement.Leaving {
			continue
		}
		other, taken := addrs[node.Name]
		addrs[node.Name] = node.PeerAddr
		if !taken || slices.Contains(duplicates, node.Name) {
			continue
		}
		duplicates = append(duplicates, node.Name)
		if !slices.Contains(m.duplicates, node.Name) {
			m.cfg.Logger.Warn().Str("node-name", node.Name).Strs("peers", []string{other, node.PeerAddr}).
				Msg("duplicate node name: several members have the same name; give each its own node-name and restart it")
		}
	}
	m.duplicates = duplicates
}

// SyncState installs the local meta replica's cluster state in the router and the RPC address book
// if it is newer. It also replaces routes that were learned from partitions and have expired. It
// returns placement.ErrRemoved if this node has left. Calls must not overlap.
func (m *Manager) SyncState() error {
	s, version, err := m.cfg.Meta.LocalState()
	old := m.cfg.Router.Routes()
	if err != nil || version < old.Version || version == old.Version && (old.LearnedUntil == 0 || m.cfg.Clock.Mono() < old.LearnedUntil) {
		return err
	}
	if err := m.setCluster(s); err != nil {
		return err
	}
	if self := s.Node(m.cfg.Self.ID); self != nil && self.Status == placement.Left {
		return placement.ErrRemoved
	}
	addresses := peerAddresses(s)
	m.cfg.Endpoint.ChangeAddresses(m.addresses, addresses)
	if !maps.Equal(addresses, m.addresses) || s.Version > old.State.Version {
		// The addresses must survive a power failure. If all nodes lose power, none can commit the
		// meta log before they have found each other. So must the version, or a restarted node
		// would refuse commands that it has accepted before.
		if err := m.cfg.Store.Checkpoint(nil); err != nil {
			return err
		}
		m.addresses = addresses
	}
	m.cfg.Router.SetRoutes(s, version)
	if r := m.cfg.Replicas.Get(fsm.Meta); r != nil && version > old.Version {
		r.ProposeEmpty() // Otherwise followers learn of the commit up to a second later.
	}
	m.warnOfDuplicateNames(s)
	m.cfg.OnState(s)
	return nil
}

// setCluster durably records the ID and version of the node's cluster.
func (m *Manager) setCluster(s *placement.State) error {
	before := m.cfg.Identity.Cluster()
	if before == "" || before == s.ClusterID {
		// Once the ID is recorded, the meta replica may open and receive data of this version.
		if err := m.cfg.Identity.Pin(s.Version); err != nil {
			return err
		}
	}
	err := m.cfg.Identity.setCluster(s.ClusterID)
	if err == nil && before == "" && m.cfg.OnJoined != nil {
		m.cfg.OnJoined()
	}
	return err
}
