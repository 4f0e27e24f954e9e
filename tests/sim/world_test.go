package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
	"kahuna/raftgroup"
	"kahuna/raftgroup/simnet"
	"kahuna/tests/workload"
)

// world is a cluster with its network, its timestamp oracle and its workload.
type world struct {
	seed   uint64
	dir    string
	began  time.Time
	ring   ring
	logger zerolog.Logger
	net    *simnet.Net
	oracle *oracle
	timing raftgroup.Timing
	peers  []raftgroup.Peer
	nodes  []*node
	copies int
	dying  sync.WaitGroup // killed instances that are still closing

	diskDelayMax atomic.Int64 // longest sync, in nanoseconds
	leaders      atomic.Int64 // elections won
	installs     atomic.Int64 // snapshots installed
	truncations  atomic.Int64 // log truncations
	load         *workload.Workload

	mu     sync.Mutex
	errors []error
}

// timing makes elections fast and logs short, so that a lagging replica needs a snapshot.
var timing = raftgroup.Timing{HeartbeatTimeout: 300 * time.Millisecond, ElectionTimeout: 300 * time.Millisecond,
	LeaseTimeout: 150 * time.Millisecond, CommitTimeout: 50 * time.Millisecond, ConfirmTimeout: 300 * time.Millisecond,
	MaxAppendEntries: 16, TrailingLogs: 10}

// newWorld starts a cluster in dir.
func newWorld(seed uint64, dir string, size int, t raftgroup.Timing) (*world, error) {
	w := &world{seed: seed, dir: dir, began: time.Now(), net: simnet.New(seed), oracle: newOracle(seed), timing: t, load: newWorkload(seed)}
	w.logger = zerolog.New(&w.ring).Level(zerolog.InfoLevel).With().Timestamp().Logger()
	w.diskDelayMax.Store(int64(time.Millisecond))
	for i := range size {
		id := fmt.Sprintf("n%d", i)
		w.peers = append(w.peers, raftgroup.Peer{ID: id, Addr: id, Voter: true})
		w.nodes = append(w.nodes, &node{w: w, id: id, dir: filepath.Join(dir, id), clock: clock.Skew(clock.Real()),
			rng: rand.New(rand.NewPCG(seed, uint64(100+i)))})
	}
	for _, n := range w.nodes {
		if err := os.MkdirAll(filepath.Join(n.dir, "groups"), 0o750); err != nil {
			return w, err
		}
		if err := n.start(); err != nil {
			return w, err
		}
	}
	return w, nil
}

// close stops all nodes and waits for them.
func (w *world) close() {
	for _, n := range w.nodes {
		if err := n.stop(); err != nil {
			w.fail(fmt.Errorf("stopping %s: %w", n.id, err))
		}
	}
	w.dying.Wait()
	w.net.Close()
}

// fail records an error that no fault explains.
func (w *world) fail(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.errors = append(w.errors, fmt.Errorf("at %v: %w", time.Since(w.began), err))
}

func (w *world) failure() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return errors.Join(w.errors...)
}

// heal ends all faults but does not restart nodes. The network keeps small delays and duplicates.
func (w *world) heal() {
	w.net.Heal()
	w.net.SetFaults(simnet.Faults{DelayMax: time.Millisecond, Duplicate: 0.01})
	w.oracle.slow.Store(false)
	w.oracle.down.Store(false)
	w.diskDelayMax.Store(int64(time.Millisecond))
}

// leader returns a node that considers itself the partition's leader, or nil.
func (w *world) leader(id uint32) *node {
	for _, n := range w.nodes {
		if i := n.running(); i != nil && i.replicas[id].Leads() {
			return n
		}
	}
	return nil
}

// until waits until a condition holds.
func (w *world) until(limit time.Duration, what string, holds func() bool) error {
	for deadline := time.Now().Add(limit); !holds(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			return fmt.Errorf("not within %v: %s", limit, what)
		}
	}
	return nil
}

// ask retries a read on all nodes until one serves it or limit has passed.
func (w *world) ask(limit time.Duration, o op.Op) (res op.Result, err error) {
	id := partitionOf(o.Target().Key)
	waited := w.until(limit, fmt.Sprintf("an answer about %s", o.Target().Key), func() bool {
		for _, n := range w.nodes {
			if res, err = n.read(id, mvcc.Latest, o); err == nil {
				return true
			}
		}
		return false
	})
	return res, errors.Join(waited, err)
}

// recovers checks that every partition serves reads after healing.
func (w *world) recovers() error {
	for id := range ranges {
		for _, key := range w.load.Registers {
			if key := []byte(key); partitionOf(key) == id {
				if _, err := w.ask(recoverMax, &op.Get{Key: key}); err != nil {
					return fmt.Errorf("partition %d: %w", id, err)
				}
			}
		}
	}
	return w.failure()
}

// recoverMax bounds how long a healed cluster may take to serve again.
const recoverMax = 20 * time.Second

// catchUpMax bounds how long a replica may take to catch up. A lost snapshot stream times out after
// 30 seconds, and the same fault may lose the next one.
const catchUpMax = 90 * time.Second

// finish waits until all leases have expired, reads the final state and compares the replicas.
func (w *world) finish() error {
	ask := func(o op.Op) (op.Result, error) { return w.ask(recoverMax, o) }
	if err := w.until(recoverMax+workload.LeaseMax, "all locks free", func() bool { return w.load.LocksFree(ask) == nil }); err != nil {
		return err
	}
	if err := w.load.Finish(ask); err != nil {
		return err
	}
	return w.converge(catchUpMax)
}

var errDown = errors.New("sim: the node is down")

// callTimeout bounds one client call.
const callTimeout = 700 * time.Millisecond

func (n *node) read(id uint32, at op.Timestamp, o op.Op) (op.Result, error) {
	i := n.enter()
	if i == nil {
		return op.Result{}, errDown
	}
	defer i.calls.Done()
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	results, err := i.replicas[id].Read(ctx, at, []op.Op{o})
	if err != nil {
		return op.Result{}, err
	}
	if results[0].Status != op.OK {
		return op.Result{}, fmt.Errorf("status %d", results[0].Status)
	}
	return results[0], nil
}

// converge waits until all replicas of each partition have applied the same index, and compares
// them.
func (w *world) converge(limit time.Duration) error {
	for id := range ranges {
		err := w.until(limit, fmt.Sprintf("all replicas of partition %d at one index", id), func() bool {
			first := w.nodes[0].running().replicas[id].Machine().Applied()
			for _, n := range w.nodes {
				if n.running().replicas[id].Machine().Applied() != first {
					return false
				}
			}
			return true
		})
		if err != nil {
			return err
		}
		if err := w.compare(id); err != nil {
			return err
		}
	}
	return nil
}

// compare compares the content of a partition's replicas.
func (w *world) compare(id uint32) error {
	var first []byte
	for k, n := range w.nodes {
		d, err := dump(n.running().store, n.running().replicas[id])
		if err != nil {
			return err
		}
		if k == 0 {
			first = d
		} else if !bytes.Equal(d, first) {
			return fmt.Errorf("partition %d: %s and %s have applied the same and hold %d and %d bytes that differ", id, w.nodes[0].id, n.id, len(first), len(d))
		}
	}
	return nil
}

// dump returns a replica's snapshot followed by the expiry index entries of its keys.
func dump(store *storage.Store, r *partition.Replica) ([]byte, error) {
	var b bytes.Buffer
	if _, err := r.Machine().Snapshot(&b); err != nil {
		return nil, err
	}
	snap := store.Snapshot()
	defer snap.Close()
	lo := []byte{byte(storage.KindExpiry)}
	err := snap.Scan(lo, storage.PrefixEnd(nil, lo), false, false, func(key, value []byte) (bool, error) {
		_, n, err := storage.ParseExpiry(key)
		if err == nil && partitionOf(n.Key) == r.ID() {
			fmt.Fprintf(&b, "%x=%x\n", key, value)
		}
		return true, err
	})
	return b.Bytes(), err
}
