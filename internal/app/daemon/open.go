package daemon

import (
	"context"
	crand "crypto/rand"
	"encoding/hex"
	"errors"
	"math/rand/v2"
	"net"
	"net/http"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"kahuna/commands"
	"kahuna/internal/app/config"
	"kahuna/internal/app/console"
	"kahuna/internal/app/exit"
	"kahuna/internal/app/metrics"
	"kahuna/internal/app/nodeinfo"
	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/base/cpugate"
	"kahuna/internal/base/logbuffer"
	"kahuna/internal/base/memory"
	"kahuna/internal/cluster/backup"
	"kahuna/internal/cluster/lessor"
	"kahuna/internal/cluster/membership"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/operator"
	"kahuna/internal/cluster/partition/locktable"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/sentinel"
	"kahuna/internal/cluster/settings"
	"kahuna/internal/cluster/status/health"
	"kahuna/internal/net/certs"
	"kahuna/internal/net/rpc"
	"kahuna/internal/net/transport"
	"kahuna/internal/op"
	"kahuna/internal/redis/audit"
	"kahuna/internal/redis/auth"
	"kahuna/internal/redis/cursor"
	"kahuna/internal/redis/pubsub"
	"kahuna/mvcc"
	"kahuna/server"
	"kahuna/txn/coord"
)

// openNode constructs the node, the transaction coordinator, the command handler and the client
// server, and connects them.
func openNode(ctx context.Context, cfg *config.Config, ports *ports, pool *memory.Pool, log Logger) (*kahunaNode, error) {
	k := &kahunaNode{cfg: cfg, log: log.Logger, logBuffer: log.buffer, memory: pool, failed: make(chan error, 1)}
	k.gate = cpugate.New(runtime.GOMAXPROCS(0))
	k.audit = audit.New(log.Sample(nil)) // The log level does not apply to the audit log.
	k.password.Store(new(cfg.RequirePass))
	identity, err := membership.OpenIdentity(cfg.DataDir, randomID)
	if err != nil {
		return nil, err
	}
	if err := checkPeerProof(cfg); err != nil {
		return nil, err
	}
	if err := prepareForClaims(cfg, identity); err != nil {
		return nil, err
	}
	plan, err := backupPlan(cfg, identity.Node())
	if err != nil {
		return nil, exit.With(exit.Config, err)
	}
	if err := k.openCluster(ctx, ports, identity); err != nil {
		return nil, err
	}
	k.startServices(ports, plan, log.level)
	if cfg.ClusterSecretFile != "" && cfg.PeerTLSCertFile == "" {
		k.background(k.health.WatchSecrets)
	}
	if !authenticatesPeers(cfg) {
		k.background(k.claimStoppedMembers)
	}
	return k, nil
}

// startServices constructs the components on top of the open node.
func (k *kahunaNode) startServices(ports *ports, plan backup.Plan, level *logLevel) {
	n, cfg, log := k.node, k.cfg, k.log
	k.loops = taskgroup.NewStopper(context.Background())
	k.startCoordinator()
	k.backups = backup.NewScheduler(backup.Options{
		Node: n, NodeName: nodeName(cfg), DataDir: cfg.DataDir, Meta: backupMeta,
		EncryptionKey: cfg.BackupEncryptionKey, MustEncrypt: k.hasBackupKey, Logger: log,
	}, plan)
	k.backups.Remote = k.remoteBackupPlan
	handler := commands.NewHandler(k.handlerOptions(ports, level))
	k.startSettings(handler)
	k.hub.SetUnreported(n.MayReportBefore)
	k.handler.Store(handler)
	k.background(func(ctx context.Context) {
		handler.Auth().Follow(ctx, func(err error) { log.Error().Err(err).Msg("failed to load ACL users; keeping the previous rules") })
	})
	k.background(k.backups.Run)
	k.background(k.watchForeign)
	k.console = console.New(console.Options{
		Commands: handler, Memory: k.memory, NodeID: n.Identity().Node(), NodeName: nodeName(cfg), Log: log, RequireTLS: cfg.ListenTLS,
		NeedsPassword: cfg.DemandsCertificates(),
	})
	serving := cfg.Server
	serving.Logger, serving.Gate, serving.ReservedClients = log, k.gate, reservedClients
	if k.memory != nil {
		serving.Memory, serving.PushBytesMax = k.memory, max(cfg.MemoryBytes/16, int64(cfg.Server.PushBufferBytes))
	}
	serving.Refuse = func(remote string) string {
		if err := n.Upgrading(); err != nil {
			return "LOADING " + err.Error()
		}
		if !handler.Auth().KnowsUsers() && k.knowsCluster() {
			k.catchUp.wait()
		}
		return handler.Auth().Refusal(remote)
	}
	handlers := sessions{handler: handler, limits: sessionLimits(cfg), certificates: newCertificatePolicy(cfg, ports.certificates)}
	if ports.sentinel != nil {
		handlers.sentinel = commands.NewSentinel(handler, n.Identity().Node(), k.sentinel.Await, n.Status().Unreachable)
	}
	k.server = server.New(serving, handlers)
	k.startFailover(ports, handlers.sentinel)
	k.health.Start(k.healthDeps(handler))
	k.background(k.health.Run)
	k.background(func(ctx context.Context) { sampleClients(ctx, handler) })
	k.coord.Serve(handler.Execute)
}

// openCluster opens the peer network and the cluster member.
func (k *kahunaNode) openCluster(ctx context.Context, ports *ports, identity *membership.Identity) error {
	if err := k.openNetwork(ports, identity); err != nil {
		return err
	}
	if err := k.awaitClaims(ctx, identity); err != nil {
		return errors.Join(err, k.network.Close())
	}
	n, err := node.Open(clusterConfig(k.cfg, ports, identity, k, k.log))
	if err != nil {
		return errors.Join(err, k.network.Close())
	}
	k.node = n
	k.opened.Store(n)
	// Opening reads whole log segments and tables, and Go would keep that memory for minutes.
	debug.FreeOSMemory()
	return nil
}

// startCoordinator starts the transaction coordinator and the lessor, which depends on it.
func (k *kahunaNode) startCoordinator() {
	n, cfg := k.node, k.cfg
	options := cfg.Transactions
	options.RecordsKept = cfg.GC.RecordRetention
	options.Abandoned = n.GC().AbandonedTransactions
	options.RemoteStatus = k.txnStatus.Remote
	options.Sample = n.Status().Sample
	options.Shipper = n.Shipper()
	coordinator := coord.New(n.Router(), options)
	n.Router().OnOversized(coordinator.RunOversized)
	k.coord = coordinator
	k.txnStatus.SetLocal(coordinator)
	k.lessor.Store(lessor.New(n.Router(), coordinator, k.leaseWaits))
}

func (k *kahunaNode) handlerOptions(ports *ports, level *logLevel) commands.Options {
	n, cfg := k.node, k.cfg
	limits := cfg.Commands
	limits.TransactionBytes = cfg.Transactions.WorkingBytesMax
	users := auth.Options{
		Store: n.Meta(), Secret: secureRandom, Password: cfg.RequirePass, Protected: cfg.ProtectedMode,
		Member: k.mayAdmit, AwaitPeers: k.settings.AwaitUser, BeforeLoad: k.recordProtection,
	}
	return commands.Options{
		Logger:     k.log,
		Backend:    backend{k.coord, n, k.infoSource(ports).Read},
		History:    n.GC().History(),
		Leases:     k.lessor.Load(),
		Feed:       n.Watch(),
		KeyWaits:   n.Waits(),
		Follow:     n.Invalidation().Follow,
		Limits:     limits,
		Now:        time.Now,
		Rand:       rand.Uint64,
		ClockAhead: k.node.TSO().Ahead,
		Created:    n.GC().History().Created,
		Settings:   k.listSettings,
		Tunables:   append(k.tunables(level), k.sharedTunables()...),
		After:      time.After,
		Hub:        k.hub,
		Cursors:    k.cursors,
		Scripts:    scriptOptions(cfg, n, k.log),
		Auth:       users,
		Audit:      k.audit,
		Gate:       k.gate,
		Share:      k.settings.Set,
		Health:     k.health,
		Cluster:    clusterView{n.Operator(), n.Router().ReplicaReader()},
		Operators:  n.Operator(),
		Backups:    k.backups,

		UsersTimeout: cfg.Router.Timeout,
		MayBeMaster:  cfg.SentinelListen != "",
		ReplyTimes:   func() commands.ReplyTimes { return replyTimes(cfg, n.Router().Pace()) },
	}
}

func (k *kahunaNode) infoSource(ports *ports) *nodeinfo.Source {
	port := func(l net.Listener) int { return l.Addr().(*net.TCPAddr).Port }
	return &nodeinfo.Source{
		Name: nodeName(k.cfg), RunID: randomID(), Started: time.Now(),
		Port: port(ports.client), ClusterPort: port(ports.cluster), PeerPort: port(ports.peer), AdminPort: port(ports.admin),
		Config: k.cfg, Node: k.node, Relay: k.relay, Server: func() *server.Server { return k.server },
	}
}

//go:generate go test -run ^TestMetricsReference$ . -rewrite

func (k *kahunaNode) Collector() prometheus.Collector {
	return &metrics.Collector{
		Config: k.cfg, Node: k.node, Coordinator: k.coord, Handler: k.handler.Load(), Server: k.server, Health: k.health,
		Backups: k.backups, Hub: k.hub, Relay: k.relay, Gate: k.gate, LogBuffer: k.logBuffer,
	}
}

// knowsCluster reports whether the node is a member: its meta replica has the users, and its
// router has a cluster state that lists this node. A new replica replays the meta log, so an earlier
// state can have an outdated cluster version and outdated users. A new cluster must also have
// its replicas, and the only member of a cluster must have checked its join list. The cluster's settings are in effect when it returns true.
func (k *kahunaNode) knowsCluster() bool {
	n := k.node
	return n.Upgrading() == nil && n.Meta().HasState() && n.Router().State().Node(n.Identity().Node()) != nil &&
		!n.Membership().Forming() && !n.Membership().AwaitsJoinCheck() && k.settings.Refresh() == nil
}

// clusterView implements command.Cluster.
type clusterView struct {
	*operator.Service
	*router.ReplicaReader
}

func randomID() string {
	var b [20]byte
	secureRandom(b[:])
	return hex.EncodeToString(b[:])
}

// secureRandom fills b with cryptographically secure random bytes.
func secureRandom(b []byte) { crand.Read(b) } // never fails

// kahunaNode is a node together with the components that serve its clients.
type kahunaNode struct {
	cfg     *config.Config
	coord   *coord.Coordinator
	node    *node.Node
	server  *server.Server
	console *console.Console
	network *transport.Network
	handler atomic.Pointer[commands.Handler]
	lessor  atomic.Pointer[lessor.Service]
	failed  chan error
	log     zerolog.Logger
	audit   *audit.Log
	backups *backup.Scheduler
	gate    *cpugate.Gate
	memory  *memory.Pool // nil without a budget

	logBuffer *logbuffer.Writer // nil in a simulation

	peerCertificates *certs.Source // nil without peer TLS
	// unusableCertificates is the last result of watchCertificates, or nil.
	unusableCertificates atomic.Pointer[[]health.UnusableCertificate]

	// The network serves before the other fields are set, so its callbacks use these.
	opened   atomic.Pointer[node.Node] // node, once it is open
	password atomic.Pointer[string]    // requirepass, as it was last loaded
	claimed  sync.Once                 // see noteClaim

	// replicasCaughtUp is set once Ready has seen all replicas caught up.
	replicasCaughtUp atomic.Bool
	// outOfContact is the last result of watchContact.
	outOfContact atomic.Bool

	catchUp  catchUp
	reloaded sync.Map           // a reloadedSetting for each key that a reload has changed
	loops    *taskgroup.Stopper // see background

	// These serve RPCs and are set by register.
	hub        *pubsub.Hub
	relay      *pubsub.Relay
	cursors    *cursor.Table
	txnStatus  *coord.PeerStatus
	health     *health.Service
	leaseWaits *lessor.Waits
	settings   *settings.Service
	sentinel   *sentinel.Service
}

// background runs a loop until the services stop.
func (k *kahunaNode) background(run func(context.Context)) {
	k.loops.Go(func() { run(k.loops.Context()) })
}

// register creates the components above the node that serve RPCs.
func (k *kahunaNode) register(peers rpc.Peers) {
	k.hub, k.relay = pubsub.Connect(peers)
	k.cursors = cursor.New(cursor.DefaultLimit)
	k.cursors.Connect(peers)
	k.txnStatus = coord.NewPeerStatus(peers)
	k.health = health.New(peers.Endpoint)
	k.leaseWaits = lessor.NewWaits(peers)
	k.settings = settings.New(peers)
	k.sentinel = sentinel.New(peers.Endpoint)
}

// changed forwards applied changes to the command handler. Replicas start before the handler
// exists, but then there are no clients to notify.
func (k *kahunaNode) changed(changes []mvcc.Change) {
	k.catchUp.noteChange()
	if h := k.handler.Load(); h != nil {
		h.Changed(changes)
	}
}

// leaseDue forwards the work on a lease. Replicas start before the lessor exists, but they repeat
// their requests.
func (k *kahunaNode) leaseDue(id op.LeaseID, task locktable.LeaseTask) {
	if l := k.lessor.Load(); l != nil {
		l.Due(id, task)
	}
}

func (k *kahunaNode) fail(err error) {
	select {
	case k.failed <- err:
	default:
	}
}

func (k *kahunaNode) Ready() error {
	if err := k.node.Ready(); err != nil {
		return err
	}
	users := k.handler.Load().Auth()
	if !users.KnowsUsers() {
		return errors.New("the node has not loaded the users and settings of its cluster yet")
	}
	if err := users.CheckPassword(); err != nil {
		return err
	}
	// A replica that falls behind later does not take the node out of service.
	if k.cfg.ReadyAfterCatchUp && !k.replicasCaughtUp.Load() {
		if err := k.health.CheckCaughtUp(); err != nil {
			return err
		}
		k.replicasCaughtUp.Store(true)
	}
	return nil
}

func (k *kahunaNode) AwaitSafeStop(ctx context.Context, report func(reason error)) error {
	return k.health.AwaitSafeStop(ctx, report)
}

func (k *kahunaNode) Failed() <-chan error { return k.failed }

func (k *kahunaNode) Console() http.Handler { return k.console }

func (k *kahunaNode) Clients() clients { return k.server }

func (k *kahunaNode) DrainLeaders(ctx context.Context) { k.node.Controller().DrainLeaders(ctx) }

func (k *kahunaNode) IsMaster() bool { return k.sentinel.IsMaster() }

func (k *kahunaNode) HandOverMaster(ctx context.Context) { k.sentinel.HandOver(ctx) }

func (k *kahunaNode) AbortCommands() { k.coord.AbortSharedCommits() }

// Close stops the components on top of the node, then the node.
func (k *kahunaNode) Close() error {
	k.node.Store().StopWaiting() // A change of the users may be waiting for disk space.
	k.stopServices()
	return errors.Join(k.node.Close(), k.network.Close())
}

func (k *kahunaNode) stopServices() {
	k.console.Close()
	k.audit.Flush()
	k.loops.Stop()
	k.lessor.Load().Close()
	k.coord.Close()
	k.hub.Close()
}
