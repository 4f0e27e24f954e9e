package nodesim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/app/config"
	"kahuna/internal/app/daemon"
	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/tests/sim/datadir"
	"kahuna/tests/sim/fakegroup"
	"kahuna/tests/workload"
	"kahuna/txn/coord"
)

const nodes = 3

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
	partitions int // initial number
	t          *testing.T
	dir        string
	load       *workload.Workload
	rng        *rand.Rand
	clocks     []*clock.Skewed
	dirs       []string
	boots      []int // number of reboots, by node
	copies     int
	dying      sync.WaitGroup
	fabric     *fakegroup.Fabric // fake groups, or nil for Raft
	late       *lateNet
	ids        []string           // node ids
	servers    []*daemon.Embedded // of the nodes that were opened last; nil without sessions

	mu        sync.Mutex
	instances []*instance // nil if the node is not running
	leaders   map[uint32]int
}

// newWorld starts a cluster over Raft or over fake groups.
func newWorld(t *testing.T, dir string, seed uint64, fabric *fakegroup.Fabric) *world {
	return newWorldWith(t, dir, seed, worldOptions{fabric: fabric})
}

// worldOptions are the options of newWorldWith.
type worldOptions struct {
	fabric *fakegroup.Fabric // nil for Raft
	// invertHint is coord.Options.InvertHint of the servers.
	invertHint func() bool
	// sessions makes the nodes whole servers, which world.conns reaches over RESP.
	sessions bool
	tune     func(*node.Config) // may be nil
}

func newWorldWith(t *testing.T, dir string, seed uint64, o worldOptions) *world {
	fabric, partitions := o.fabric, 3
	if seed%3 == 0 {
		partitions = 1 // allows the co-located TSO fast path
	}
	w := &world{Cluster: clustertest.New(t, dir, nodes, partitions, seed), partitions: partitions, t: t, dir: dir, rng: rand.New(rand.NewPCG(seed, 1)), fabric: fabric,
		instances: make([]*instance, nodes), leaders: map[uint32]int{}}
	for i := range nodes {
		w.clocks = append(w.clocks, clustertest.Clock())
		w.dirs = append(w.dirs, filepath.Join(dir, fmt.Sprint(i)))
	}
	w.boots = make([]int, nodes)
	w.servers = make([]*daemon.Embedded, nodes)
	w.Tune = func(i int, cfg *node.Config) {
		cfg.Clock, cfg.DataDir, cfg.Log.SegmentBytes = w.clocks[i], w.dirs[i], 8<<20
		cfg.KeepLeaders = true
		cfg.BootID = fmt.Sprint("boot ", w.boots[i])
		if fabric != nil {
			// small, because thousands of nodes are opened
			cfg.Groups, cfg.Log.SegmentBytes, cfg.Store.MemTableBytes = fabric.Groups, 1<<20, 1<<20
		}
		if o.sessions {
			settings := config.Default()
			settings.Settings, settings.Transactions.InvertHint = cfg.Settings, o.invertHint
			w.servers[i] = daemon.Embed(settings, cfg)
		}
		if o.tune != nil {
			o.tune(cfg)
		}
	}
	w.OpenAll()
	for i := range nodes {
		w.ids = append(w.ids, w.Nodes[i].Stats().NodeID)
		w.serve(i)
	}
	w.load = workload.New("", seed)
	w.late = newLateNet(w, seed)
	return w
}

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
	}
}

// kill stops a node as kill -9 does. Only the current content of its files survives.
func (w *world) kill(i int) {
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
	w.Net.Down(clustertest.Address(i))
	if w.fabric != nil {
		w.fabric.Kill(w.ids[i])
	}
	in.cancel()
	w.Nodes[i] = nil
	w.dying.Go(func() {
		in.close()
		_ = in.node.Close() // errors of a killed instance do not matter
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
	for i := range nodes {
		w.stop(i)
	}
	w.dying.Wait()
	w.Cluster.Close()
	if w.fabric != nil {
		w.fabric.Close()
	}
}

// isolate cuts a node off from all others.
func (w *world) isolate(i int) {
	w.Net.Isolate(clustertest.Address(i))
	if w.fabric != nil {
		w.fabric.Cut(w.ids[i], true)
	}
}

// noteLeaders counts leader changes.
func (w *world) noteLeaders() {
	for id := range uint32(w.partitions + 1) {
		if now := w.Leader(id); now >= 0 {
			if before, known := w.leaders[id]; known && before != now {
				w.load.Count("leader changes", 1)
			}
			w.leaders[id] = now
		}
	}
}

// target is one client's access to a node.
type target struct {
	workload.Local
	w     *world
	i     int
	locks int // LOCK requests so far
}

// lockWait is how long every second LOCK waits.
const lockWait = 2 * time.Second

func (w *world) target(i int) *target {
	t := &target{w: w, i: i}
	t.Local = workload.Local{NodeName: fmt.Sprint("n", i), Call: func(f workload.LocalFunc) workload.Outcome {
		return t.call(func(ctx context.Context, in *instance) error { return f(ctx, in.node.Router(), in.coord) })
	}}
	return t
}

// targets returns one client's targets. If wrap is not nil, it replaces each of them.
func (w *world) targets(wrap func(*target) workload.Target) (all []workload.Target) {
	for i := range nodes {
		if all = append(all, w.target(i)); wrap != nil {
			all[i] = wrap(w.target(i))
		}
	}
	return all
}

// call runs f on the node and classifies its error.
func (t *target) call(f func(ctx context.Context, in *instance) error) workload.Outcome {
	in := t.w.instance(t.i)
	if in == nil || !in.enter() {
		return workload.Rejected
	}
	defer in.calls.Done()
	err := f(in.ctx, in)
	switch {
	case in.dead.Load():
		return workload.Unknown
	case err == nil:
		return workload.Acked
	case errors.Is(err, router.ErrUncertain):
		return workload.Unknown
	case errors.Is(err, router.ErrTryAgain), errors.Is(err, router.ErrClusterDown), errors.Is(err, coord.ErrConflict),
		errors.Is(err, coord.ErrTimedOut), errors.Is(err, coord.ErrRolledBack):
		return workload.Rejected
	case in.ctx.Err() == nil:
		t.w.load.Fail("node %d returned an undocumented error: %v", t.i, err)
	}
	return workload.Unknown
}

func (t *target) Do(o op.Op) (res op.Result, end workload.Outcome) {
	ask, lock := o.(*op.LockAcquire)
	if lock {
		t.locks++
	}
	if !lock || t.locks%2 == 1 {
		return t.Local.Do(o)
	}
	end = t.call(func(ctx context.Context, in *instance) error {
		ctx, cancel := context.WithTimeout(ctx, lockWait)
		defer cancel()
		out := in.node.Waits().Wait(ctx, ask)
		t.w.load.Count("locks waited for", 1)
		res = out.Result
		return out.Err
	})
	return res, end
}

// ask retries an operation on all nodes until one acknowledges it.
func (w *world) ask(o op.Op) (res op.Result, err error) {
	for range 600 {
		for i := range nodes {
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
