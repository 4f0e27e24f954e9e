package nodesim

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/app/config"
	"kahuna/internal/app/daemon"
	"kahuna/internal/base/clock/clocktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
	"kahuna/raftgroup/simnet"
	"kahuna/tests/sim/datadir"
	"kahuna/tests/sim/fakegroup"
	"kahuna/tests/workload"
	"kahuna/txn/coord"
)

// instance is a running node.
type instance struct {
	node   *node.Node
	coord  *coord.Coordinator
	ctx    context.Context
	cancel context.CancelFunc
	dead   atomic.Bool // killed; its later replies are lost
	mu     sync.Mutex  // never held across a wait
	left   bool
	calls  sync.WaitGroup
	// server and clients are nil in a world without sessions.
	server  *daemon.Embedded
	clients *listener
}

// close stops the components above the node. The instance's context must have ended.
func (i *instance) close() {
	i.calls.Wait()
	if i.server != nil {
		i.server.Close(i.ctx)
		return
	}
	i.coord.Close()
}

// enter registers a call, or returns false if the instance is stopping. The caller must call
// calls.Done.
func (i *instance) enter() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	if !i.left {
		i.calls.Add(1)
	}
	return !i.left
}

// world is a cluster and its clients.
type world struct {
	*clustertest.Cluster
	size       int           // number of nodes
	partitions int           // initial number
	latency    time.Duration // of every message
	together   bool          // see worldOptions
	oracle     oracleFaults
	log        bytes.Buffer // of all nodes
	logger     zerolog.Logger
	t          *testing.T
	dir        string
	load       *workload.Workload
	rng        *rand.Rand
	clocks     []*clocktest.Skewed
	dirs       []string
	disks      []*disk // of the nodes that were opened last
	boots      []int   // number of reboots, by node
	copies     int
	dying      sync.WaitGroup
	fabric     *fakegroup.Fabric // fake groups, or nil for Raft
	late       *lateNet
	ids        []string             // node ids
	servers    []*daemon.Embedded   // of the nodes that were opened last; nil without sessions
	versions   map[string][]op.Item // of the registers, after finish

	mu        sync.Mutex
	instances []*instance // nil if the node is not running
	leaders   map[uint32]int
}

// worldOptions are the options of newWorld.
type worldOptions struct {
	size   int                // number of nodes; 0 for three
	groups *fakegroup.Options // nil for Raft
	// invertHint is coord.Options.InvertHint of the servers.
	invertHint func() bool
	// sessions makes the nodes whole servers, which world.conns reaches over RESP.
	sessions bool
	version  op.ClusterVersion // until world.Finalize; 0 for the newest
	// together makes the nodes near, and lets one of them lead roundPartitions before each fault.
	together bool
	tune     func(i int, cfg *node.Config) // may be nil
}

// isDistant reports whether the nodes of a run over Raft are so far apart that their messages overlap.
func isDistant(seed uint64) bool { return seed%2 == 0 }

// newWorld starts a cluster in which every node has a replica of every partition.
func newWorld(t *testing.T, dir string, seed uint64, o worldOptions) *world {
	size, partitions := cmp.Or(o.size, 3), 3
	if o.together {
		partitions = roundPartitions
	} else if seed%3 == 0 {
		partitions = 1 // allows the co-located TSO fast path
	}
	w := &world{Cluster: clustertest.New(t, dir, size, partitions, seed), size: size, partitions: partitions, together: o.together, t: t, dir: dir,
		load: workload.New("", seed), rng: rand.New(rand.NewPCG(seed, 1)), leaders: map[uint32]int{}, instances: make([]*instance, size),
		disks: make([]*disk, size), boots: make([]int, size), servers: make([]*daemon.Embedded, size)}
	w.logger = zerolog.New(zerolog.SyncWriter(&w.log)).Level(zerolog.InfoLevel).Hook(zerolog.HookFunc(w.observeLog))
	if o.groups != nil {
		o.groups.Delay = 4 * time.Millisecond
		w.fabric = fakegroup.New(seed, *o.groups)
	} else if isDistant(seed) && !o.together {
		w.latency = time.Millisecond
		w.setFaults(simnet.Faults{})
	}
	for i := range size {
		w.clocks = append(w.clocks, clustertest.Clock())
		w.dirs = append(w.dirs, filepath.Join(dir, fmt.Sprint(i)))
	}
	w.Version = cmp.Or(o.version, w.Version)
	w.Tune = func(i int, cfg *node.Config) { w.configure(i, cfg, o) }
	w.OpenAll()
	w.load.Count("installs", -w.load.Seen("installs")) // Those of new replicas do not count.
	for i := range size {
		w.ids = append(w.ids, w.Nodes[i].Stats().NodeID)
		w.serve(i)
	}
	w.late = newLateNet(w, seed)
	return w
}

// addMachine makes room for another node, and returns its number. The node does not run yet.
func (w *world) addMachine() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	i := w.size
	w.size++
	w.Nodes, w.instances, w.servers = append(w.Nodes, nil), append(w.instances, nil), append(w.servers, nil)
	w.clocks, w.dirs = append(w.clocks, clustertest.Clock()), append(w.dirs, filepath.Join(w.dir, fmt.Sprint(i)))
	w.disks, w.boots = append(w.disks, nil), append(w.boots, 0)
	return i
}

// configure adjusts the configuration of a node that is about to open.
func (w *world) configure(i int, cfg *node.Config, o worldOptions) {
	w.disks[i] = newDisk(w.rng.Uint64())
	cfg.Clock, cfg.DataDir, cfg.BootID = w.clocks[i], w.dirs[i], fmt.Sprint("boot ", w.boots[i])
	cfg.Network, cfg.Logger = oracleNetwork{cfg.Network, w}, w.logger.With().Str("node", nodeName(i)).Logger()
	cfg.Replication, cfg.KeepLeaders, cfg.Log.SegmentBytes = w.size, true, 64<<10
	if i == 1 {
		cfg.Store.LiveIndexBytesMax = 1 << 10 // so that the frontiers keep moving
	}
	if w.fabric != nil {
		cfg.Groups, cfg.Store.MemTableBytes = w.fabric.Groups, 1<<20 // small, because thousands of nodes are opened
	} else {
		// Logs are short, so that a lagging replica needs a snapshot. The budget limits a message to 16 entries.
		cfg.Log.Sync, cfg.Timing.TrailingLogs, cfg.MemoryBytes = w.disks[i].sync, 10, 512<<20
		cfg.Partition.Limits = proposal.Limits{QueueOps: 256, QueueBytes: 1 << 20, EntryOps: 16, EntryBytes: 64 << 10}
	}
	if o.sessions {
		settings := config.Default()
		settings.Settings, settings.Transactions.InvertHint = cfg.Settings, o.invertHint
		w.servers[i] = daemon.Embed(settings, cfg)
	}
	if o.tune != nil {
		o.tune(i, cfg)
	}
}

// observeLog gives a log event the time base of the history, and counts the installations of snapshots.
func (w *world) observeLog(e *zerolog.Event, _ zerolog.Level, message string) {
	e.Stringer("at", w.load.Now())
	if message == "a snapshot was installed" {
		w.load.Count("installs", 1)
	}
}

func nodeName(i int) string { return fmt.Sprint("n", i) }

// serve makes an opened node available to clients.
func (w *world) serve(i int) {
	n := w.Nodes[i]
	in := &instance{node: n, server: w.servers[i]}
	if in.server != nil {
		in.clients = newListener()
		in.server.Start(n, in.clients)
		in.coord = in.server.Coordinator()
	} else {
		options := coord.DefaultOptions()
		options.Abandoned = n.GC().AbandonedTransactions
		in.coord = coord.New(n.Router(), options)
	}
	in.ctx, in.cancel = context.WithCancel(context.Background())
	w.mu.Lock()
	defer w.mu.Unlock()
	w.instances[i] = in
}

func (w *world) instance(i int) *instance {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.instances[i]
}

// leave rejects new calls to a node and returns its instance, or nil if it is not running.
func (w *world) leave(i int) *instance {
	w.mu.Lock()
	in := w.instances[i]
	w.instances[i] = nil
	w.mu.Unlock()
	if in != nil {
		in.mu.Lock()
		in.left = true
		in.mu.Unlock()
	}
	return in
}

// stop shuts a node down gracefully.
func (w *world) stop(i int) {
	if in := w.leave(i); in != nil {
		in.cancel()
		in.close()
		w.Stop(i)
		w.load.Count("stops", 1)
	}
}

// kill stops nodes at one moment, as kill -9 does. Only the current content of their files survives.
func (w *world) kill(nodes ...int) {
	for _, i := range nodes {
		w.crash(i, false)
	}
}

// cutPower is like kill, but the nodes also lose what they have not synced.
func (w *world) cutPower(nodes ...int) {
	for _, i := range nodes {
		w.crash(i, true)
	}
}

// crash lets a node continue with a copy of its files, and closes the isolated instance in the background.
func (w *world) crash(i int, power bool) {
	in := w.leave(i)
	if in == nil {
		return
	}
	in.dead.Store(true)
	if in.clients != nil {
		in.clients.kill()
	}
	synctest.Wait()
	old := w.dirs[i]
	w.copies++
	w.dirs[i] = filepath.Join(w.dir, fmt.Sprintf("%d.%d", i, w.copies))
	if err := datadir.Copy(old, w.dirs[i]); err != nil {
		w.t.Fatal(err)
	}
	if power {
		w.boots[i]++ // The store rolls back to its durable state.
		lost, err := w.disks[i].loseUnsynced(filepath.Join(w.dirs[i], "log"))
		if err != nil {
			w.t.Fatal(err)
		}
		w.load.Count("writes lost by a power cut", lost)
	}
	w.load.Count("kills", 1)
	w.disks[i].setSyncTime(0, syncTime) // The restart waits until this instance is closed.
	w.Net.Down(w.PeerAddress(i))
	if w.fabric != nil {
		w.fabric.Kill(w.ids[i])
	}
	in.cancel()
	w.Nodes[i] = nil
	w.dying.Go(func() {
		in.close()
		_ = in.node.Close() // errors of a killed instance do not matter
		if err := os.RemoveAll(old); err != nil {
			w.t.Error(err)
		}
	})
}

// start opens a node again.
func (w *world) start(i int) {
	if w.instance(i) == nil {
		w.dying.Wait() // the new node reuses the old one's address
		w.Open(i)
		w.serve(i)
	}
}

func (w *world) close() {
	w.late.close()
	for i := range w.size {
		w.stop(i)
	}
	w.dying.Wait()
	w.Cluster.Close()
	if w.fabric != nil {
		w.fabric.Close()
	}
}

// ask retries an operation on all nodes until one acknowledges it.
func (w *world) ask(o op.Op) (res op.Result, err error) {
	for range 600 {
		for i := range w.size {
			in := w.instance(i)
			if in == nil {
				continue
			}
			out := in.node.Router().Do(context.Background(), []op.Op{o})[0]
			if err = out.Err; err == nil {
				return out.Result, nil
			}
		}
		time.Sleep(100 * time.Millisecond)
	}
	return res, fmt.Errorf("%T: %w", o, err)
}

// await calls try until it returns nil or limit has passed.
func await(limit time.Duration, try func() error) error {
	for deadline := time.Now().Add(limit); ; time.Sleep(100 * time.Millisecond) {
		if err := try(); err == nil || time.Now().After(deadline) {
			return err
		}
	}
}
