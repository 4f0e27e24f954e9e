package partition

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/guard"
	"kahuna/internal/net/rpc/rpctest"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
	"kahuna/mvcc"
	"kahuna/raftgroup"
	"kahuna/raftgroup/wal"
)

// counterClock allocates 1, 2, 3 and so on, and fails while down is set.
type counterClock struct {
	last atomic.Uint64
	down atomic.Bool
}

func (c *counterClock) Next(_ context.Context, n int) (op.Timestamp, error) {
	if c.down.Load() {
		return 0, errors.New("no leader of the clock")
	}
	return op.Timestamp(c.last.Add(uint64(n)) - uint64(n) + 1), nil
}

func (c *counterClock) NextForEntry(ctx context.Context, n int, _ *guard.Notice) (op.Timestamp, guard.Answers, error) {
	first, err := c.Next(ctx, n)
	return first, nil, err
}

// onReplica runs a test in a synctest bubble on the only replica of a partition that owns all keys.
func onReplica(t *testing.T, stamper TimestampSource, test func(t *testing.T, r *Replica)) {
	t.Helper()
	onReplicaOf(t, func(cfg *Config) { cfg.Timestamps = stamper }, test)
}

// fatalHost sends fatal errors to a channel.
type fatalHost struct {
	Nop
	errs chan error
}

func (h fatalHost) Fatal(err error) { h.errs <- err }

// onReplicaOf is onReplica with a function that adjusts the Config.
func onReplicaOf(t *testing.T, tune func(cfg *Config), test func(t *testing.T, r *Replica)) {
	t.Helper()
	onReplicaUpTo(t, op.Position{}, tune, test)
}

// onReplicaUpTo is onReplicaOf for a partition that ends at a position.
func onReplicaUpTo(t *testing.T, to op.Position, tune func(cfg *Config), test func(t *testing.T, r *Replica)) {
	t.Helper()
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		store, err := storage.Open(storage.Options{Dir: filepath.Join(dir, "store"), MemTableBytes: 4 << 20, BootID: "boot", Logger: zerolog.Nop()})
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		log, err := wal.Open(wal.Options{Dir: filepath.Join(dir, "log"), SegmentBytes: 1 << 20, Logger: zerolog.Nop()})
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		net := rpctest.Loopback("n:1")
		host := raftgroup.NewHost(raftgroup.HostConfig{NodeID: "n", Network: net, Logger: zerolog.Nop(),
			Logs: func(id uint32) raftgroup.LogStore { return log.Group(id) }})
		defer host.Close()
		if err := fsm.Create(store, 1, op.Position{}, to); err != nil {
			t.Fatal(err)
		}
		cfg := Config{ID: 1, Groups: Raft(host), Store: store, Clock: clock.Real(), Logger: zerolog.Nop(),
			Bootstrap: []raftgroup.Peer{{ID: "n", Addr: "n:1", Voter: true}}, Dir: filepath.Join(dir, "group"),
			Limits: Limits{Limits: proposal.Limits{QueueOps: 64, QueueBytes: 1 << 20, EntryOps: 16, EntryBytes: 1 << 16}}}
		tune(&cfg)
		r, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer func() {
			if r.ctx.Err() == nil { // the test has not closed it
				r.Close()
			}
		}()
		test(t, r)
	})
}

func (r *Replica) awaitLead(t *testing.T) {
	t.Helper()
	for range 1000 {
		if r.Leads() {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
	t.Fatal("the replica does not serve")
}

func setTo(key, value string) fsm.RequestBatch {
	return fsm.RequestBatch{&op.Set{Key: []byte(key), Value: []byte(value)}}
}

// A new leader that gets no timestamp for a long time serves once the oracle is back.
func TestLeaderWaitsForTimestamp(t *testing.T) {
	c := &counterClock{}
	c.down.Store(true)
	onReplica(t, c, func(t *testing.T, r *Replica) {
		time.Sleep(time.Minute)
		if r.Leads() {
			t.Fatal("the leader serves without a max read timestamp")
		}
		if _, err := r.Submit(setTo("a", "1")); !errors.Is(err, ErrNotLeader) {
			t.Errorf("a write ends with %v", err)
		}
		c.down.Store(false)
		r.awaitLead(t)
		if _, err := r.Write(t.Context(), setTo("a", "1")); err != nil {
			t.Error(err)
		}
	})
}

// No renewal can be written without timestamps, so the holder gets time for one when they return.
func TestHolderCanRenewAfterAnOutageOfTheOracle(t *testing.T) {
	c := &counterClock{}
	onReplica(t, c, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		write := func(o op.Op) bool {
			results, err := r.Write(t.Context(), fsm.RequestBatch{o})
			if err != nil {
				t.Fatal(err)
			}
			return results[0].Done
		}
		for _, name := range []string{"renewed", "abandoned"} {
			write(&op.LockAcquire{Name: []byte(name), Owner: []byte("o"), TTLMilli: 1000})
		}
		c.down.Store(true)
		time.Sleep(9900 * time.Millisecond)
		c.down.Store(false)
		time.Sleep(900 * time.Millisecond)
		if !write(&op.LockExtend{Name: []byte("renewed"), Owner: []byte("o"), TTLMilli: 60_000}) {
			t.Error("the lock expired before its holder could renew it")
		}
		time.Sleep(2 * time.Second)
		if !write(&op.LockAcquire{Name: []byte("abandoned"), Owner: []byte("other"), TTLMilli: 1000}) {
			t.Error("the lock that was not renewed is still held")
		}
	})
}

// A leader that cannot load its leases reports a fatal error instead of leading without serving.
func TestLeaderWithDamagedLeases(t *testing.T) {
	c := &counterClock{}
	c.down.Store(true)
	faults := make(chan error, 1)
	onReplicaOf(t, func(cfg *Config) { cfg.Timestamps, cfg.Host = c, fatalHost{errs: faults} }, func(t *testing.T, r *Replica) {
		b := r.cfg.Store.NewBatch()
		defer b.Discard()
		b.Set(storage.AppendCurrent(nil, op.Lock([]byte("l"))), []byte{0xff})
		if err := b.Commit(); err != nil {
			t.Fatal(err)
		}
		c.down.Store(false)
		time.Sleep(time.Minute)
		select {
		case err := <-faults:
			if !errors.Is(err, mvcc.ErrDamaged) {
				t.Errorf("the fatal error is %v", err)
			}
		default:
			t.Errorf("no fatal error was reported; serving: %v", r.Leads())
		}
	})
}

// A replica can be closed while it waits for a timestamp.
func TestCloseWithoutTimestamp(t *testing.T) {
	c := &counterClock{}
	c.down.Store(true)
	onReplica(t, c, func(t *testing.T, r *Replica) { time.Sleep(10 * time.Second) })
}

// Without timestamps a write is refused and certainly not in the log.
func TestWriteWithoutTimestamp(t *testing.T) {
	c := &counterClock{}
	onReplica(t, c, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		c.down.Store(true)
		if _, err := r.Write(t.Context(), setTo("a", "1")); !errors.Is(err, ErrNoTimestamp) {
			t.Errorf("a write without a timestamp ends with %v", err)
		}
		c.down.Store(false)
		if got, err := r.Read(t.Context(), mvcc.Latest, []op.Op{&op.Get{Key: []byte("a")}}); err != nil || got[0].Found {
			t.Errorf("it is there: %+v, %v", got, err)
		}
	})
}

// heldClock runs a function between the allocation of a timestamp and its use.
type heldClock struct {
	counterClock
	between func(taken op.Timestamp)
}

func (c *heldClock) Next(ctx context.Context, n int) (op.Timestamp, error) {
	first, err := c.counterClock.Next(ctx, n)
	if f := c.between; f != nil && err == nil {
		c.between = nil
		f(first)
	}
	return first, err
}

func (c *heldClock) NextForEntry(ctx context.Context, n int, _ *guard.Notice) (op.Timestamp, guard.Answers, error) {
	first, err := c.Next(ctx, n)
	return first, nil, err
}

// A snapshot never changes: a write with an earlier timestamp that arrives after the read gets a
// new timestamp.
func TestSnapshotDoesNotChange(t *testing.T) {
	c := &heldClock{}
	onReplica(t, c, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		get := []op.Op{&op.Get{Key: []byte("a")}}
		var at op.Timestamp
		read := func() op.Result {
			got, err := r.Read(context.Background(), at, get)
			if err != nil {
				t.Fatal(err)
			}
			return got[0]
		}
		c.between = func(op.Timestamp) {
			at, _ = c.counterClock.Next(context.Background(), 1)
			if read().Found {
				t.Error("it was read before it was written")
			}
		}
		if _, err := r.Write(t.Context(), setTo("a", "1")); err != nil {
			t.Fatal(err)
		}
		if read().Found {
			t.Error("the snapshot has changed")
		}
	})
}

// When a replica closes under load, every write ends with results or a known error.
func TestCloseEndsEverything(t *testing.T) {
	onReplica(t, &counterClock{}, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		var mu sync.Mutex
		kinds := map[string]int{}
		enough := make(chan struct{})
		var running sync.WaitGroup
		for g := range 20 {
			running.Go(func() {
				for i := 0; ; i++ {
					_, err := r.Write(context.Background(), setTo(fmt.Sprint(g, "-", i), "v"))
					mu.Lock()
					switch {
					case err == nil:
						if kinds["done"]++; kinds["done"] == 300 {
							close(enough)
						}
					case errors.Is(err, ErrQueueFull):
						kinds["full"]++
					case errors.Is(err, ErrUncertain), errors.Is(err, ErrStopped), errors.Is(err, ErrNotLeader), errors.Is(err, ErrNoTimestamp):
						kinds["closed"]++
						mu.Unlock()
						return
					default:
						t.Errorf("an end without a class: %v", err)
						mu.Unlock()
						return
					}
					mu.Unlock()
				}
			})
		}
		<-enough
		if err := r.Close(); err != nil {
			t.Error(err)
		}
		running.Wait()
		if kinds["done"] == 0 || kinds["closed"] != 20 {
			t.Errorf("%v", kinds)
		}
		if _, err := r.Submit(setTo("a", "1")); !errors.Is(err, ErrNotLeader) && !errors.Is(err, ErrStopped) {
			t.Errorf("after it was closed: %v", err)
		}
	})
}
