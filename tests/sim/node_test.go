package sim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
	"kahuna/raftgroup"
	"kahuna/raftgroup/wal"
	"kahuna/tests/sim/datadir"
)

// node is a machine with a disk. At most one instance runs on it.
type node struct {
	w     *world
	id    string
	clock *clock.Skewed

	mu   sync.Mutex
	rng  *rand.Rand // for disk behaviour
	dir  string
	boot int
	inst *instance // nil while the node is down
	disk map[string]*segment
	slow atomic.Bool // syncs take hundreds of milliseconds
}

// segment tracks the durable content of a log file and whether a sync is in flight.
type segment struct {
	synced  []byte
	syncing bool
}

// instance is one run of the server.
type instance struct {
	node     *node
	dead     atomic.Bool // killed; its later replies do not count
	store    *storage.Store
	log      *wal.Log
	host     *raftgroup.Host
	replicas map[uint32]*partition.Replica
	calls    sync.WaitGroup
}

// ranges are the two partitions. Each owns half of the slots.
var ranges = map[uint32][2]op.Position{1: {{}, {Slot: op.Slots / 2}}, 2: {{Slot: op.Slots / 2}, {}}}

// memTableBytes is close to the smallest size that holds a state machine's batch.
const memTableBytes = 8 << 20

func partitionOf(name []byte) uint32 {
	if op.Slot(name) < op.Slots/2 {
		return 1
	}
	return 2
}

// enter returns the running instance, or nil. The caller must call calls.Done on it.
func (n *node) enter() *instance {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.inst != nil {
		n.inst.calls.Add(1)
	}
	return n.inst
}

// running returns the running instance for inspection.
func (n *node) running() *instance {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.inst
}

// start starts an instance on the node's disk.
func (n *node) start() error {
	i := &instance{node: n, replicas: map[uint32]*partition.Replica{}}
	if err := i.open(); err != nil {
		return fmt.Errorf("%s does not start: %w", n.id, errors.Join(err, i.close()))
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.inst = i
	return nil
}

func (i *instance) open() (err error) {
	n := i.node
	logger := n.w.logger.With().Str("node", n.id).Logger()
	i.store, err = storage.Open(storage.Options{Dir: filepath.Join(n.dir, "store"), MemTableBytes: memTableBytes,
		BootID: fmt.Sprint(n.boot), Logger: logger, OnFatal: i.fault})
	if err != nil {
		return err
	}
	i.log, err = wal.Open(wal.Options{Dir: filepath.Join(n.dir, "log"), SegmentBytes: 64 << 10, Logger: logger, OnFault: i.fault,
		Sync: n.sync})
	if err != nil {
		return err
	}
	i.host = raftgroup.NewHost(raftgroup.HostConfig{NodeID: n.id, Network: n.network(), Logger: logger, Timing: n.w.timing,
		Logs:    func(id uint32) raftgroup.LogStore { return &watchedLog{Group: i.log.Group(id), w: n.w} },
		OnFault: func(id uint32, err error) { i.fault(fmt.Errorf("partition %d: %w", id, err)) }})
	for id := range ranges {
		if err := i.openReplica(id); err != nil {
			return err
		}
	}
	return nil
}

func (i *instance) openReplica(id uint32) error {
	n := i.node
	ids, err := fsm.List(i.store)
	if err != nil {
		return err
	}
	if !contains(ids, id) {
		if err := fsm.Create(i.store, id, ranges[id][0], ranges[id][1]); err != nil {
			return err
		}
	}
	i.replicas[id], err = partition.Open(partition.Config{ID: id, Groups: partition.Raft(i.host), Store: i.store, Clock: n.clock, Timestamps: n.w.oracle,
		Bootstrap: n.w.peers, Dir: filepath.Join(n.dir, "groups", fmt.Sprint(id)), Logger: n.w.logger,
		Limits:   partition.Limits{Limits: proposal.Limits{QueueOps: 256, QueueBytes: 1 << 20, EntryOps: 16, EntryBytes: 64 << 10}},
		Observer: electionCounter{w: n.w}})
	return err
}

// electionCounter counts how often a replica becomes leader.
type electionCounter struct {
	partition.Nop
	w *world
}

func (c electionCounter) LeadershipGained(uint32, uint64) { c.w.leaders.Add(1) }

func contains(ids []uint32, id uint32) bool {
	for _, i := range ids {
		if i == id {
			return true
		}
	}
	return false
}

// sync simulates a slow disk. Until it returns, the files hold some or all of the unsynced writes.
func (n *node) sync(f *os.File) error {
	n.mu.Lock()
	d := n.rng.Int64N(n.w.diskDelayMax.Load())
	if n.slow.Load() {
		d += int64(200*time.Millisecond) + n.rng.Int64N(int64(400*time.Millisecond))
	}
	s := n.segment(f)
	if s != nil {
		s.syncing = true
	}
	n.mu.Unlock()
	time.Sleep(time.Duration(d))
	if s == nil {
		return f.Sync()
	}
	all, err := os.ReadFile(f.Name())
	if err != nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	s.synced, s.syncing = all, false
	return nil
}

// segment returns the state of a file, or nil if it is not a log segment. n.mu must be held.
func (n *node) segment(f *os.File) *segment {
	name := strings.TrimSuffix(f.Name(), ".tmp") // a new segment has this suffix
	if !strings.HasSuffix(name, ".wal") {
		return nil
	}
	if n.disk == nil {
		n.disk = map[string]*segment{}
	}
	if n.disk[name] == nil {
		n.disk[name] = &segment{}
	}
	return n.disk[name]
}

// loseUnsynced removes the unsynced log writes from a copy of the data directory.
func (n *node) loseUnsynced(old, copied string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	for name, s := range n.disk {
		rel, err := filepath.Rel(old, name)
		if err != nil || strings.HasPrefix(rel, "..") || !s.syncing || s.synced == nil {
			continue
		}
		to := filepath.Join(copied, rel)
		if _, err := os.Stat(to); err != nil {
			continue // still being created under its temporary name
		}
		if err := os.WriteFile(to, s.synced, 0o600); err != nil {
			return err
		}
		n.w.load.Count("writes lost by a power cut", 1)
	}
	return nil
}

func (i *instance) fault(err error) {
	if !i.dead.Load() {
		i.node.w.fail(fmt.Errorf("%s: %w", i.node.id, err))
	}
}

// close shuts the instance down gracefully.
func (i *instance) close() error {
	var errs []error
	for _, r := range i.replicas {
		if r != nil {
			errs = append(errs, r.Close())
		}
	}
	if i.host != nil {
		errs = append(errs, i.host.Close())
	}
	i.calls.Wait()
	if i.log != nil {
		errs = append(errs, i.log.Close())
	}
	if i.store != nil {
		errs = append(errs, i.store.Close())
	}
	return errors.Join(errs...)
}

// stop shuts the node down gracefully if it is running.
func (n *node) stop() error {
	i := n.leave()
	if i == nil {
		return nil
	}
	err := i.close()
	n.w.net.Down(n.id)
	return err
}

func (n *node) leave() *instance {
	n.mu.Lock()
	defer n.mu.Unlock()
	i := n.inst
	n.inst = nil
	return i
}

// kill stops the instance abruptly. The node continues with a copy of its files, and the isolated
// instance is closed in the background. All other goroutines must be blocked (synctest.Wait), so
// that the copy is consistent. After a power cut the boot id changes, so the store distrusts
// unsynced data.
func (n *node) kill(power bool) error {
	i := n.leave()
	if i == nil {
		return nil
	}
	i.dead.Store(true)
	old := n.dir
	n.w.copies++
	n.dir = filepath.Join(n.w.dir, fmt.Sprintf("%s.%d", n.id, n.w.copies))
	if power {
		n.boot++
	}
	if err := datadir.Copy(old, n.dir); err != nil {
		return err
	}
	if power {
		if err := n.loseUnsynced(old, n.dir); err != nil {
			return err
		}
	}
	n.mu.Lock()
	n.disk = nil // it described the old directory
	n.mu.Unlock()
	n.w.net.Down(n.id)
	n.w.dying.Go(func() {
		_ = i.close() // errors of a killed instance do not matter
		if err := os.RemoveAll(old); err != nil {
			n.w.fail(err)
		}
	})
	return nil
}

// watchedLog counts deletions of the whole log, which follow the installation of a snapshot.
type watchedLog struct {
	*wal.Group
	w *world
}

// DeleteRange deletes entries.
func (l *watchedLog) DeleteRange(low, high uint64) error {
	first, err := l.FirstIndex()
	if err != nil {
		return err
	}
	last, err := l.LastIndex()
	if err != nil {
		return err
	}
	if low == first && high == last {
		l.w.installs.Add(1)
	} else if low == first {
		l.w.truncations.Add(1)
	}
	return l.Group.DeleteRange(low, high)
}

// network returns the node's endpoint. With even seeds the peers count as distant, so messages overlap.
func (n *node) network() raftgroup.Network {
	if n.w.seed%2 == 0 {
		return distantNetwork{n.w.net.Node(n.id)}
	}
	return n.w.net.Node(n.id)
}

type distantNetwork struct{ raftgroup.Network }

func (distantNetwork) RoundTrip(string) time.Duration { return 2 * time.Millisecond }
