// Package gc removes what a node no longer needs: old versions, expired keys, the records of
// finished transactions, and applied log entries. It also maintains the cluster's safe point, finds
// abandoned transactions, and guards the disk against filling up.
//
// Replicas must stay identical, so nothing replicated is deleted locally. Most old versions go when a
// leader raises its partition's safe point. For other garbage it scans its own store and proposes an
// operation, and the state machine decides again what to remove.
package gc

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/raftgroup/wal"
)

// DefaultRecordRetention is the default of Config.RecordRetention.
const DefaultRecordRetention = 15 * time.Minute

// DefaultConfig returns the defaults of the fields that are settings.
func DefaultConfig() Config {
	return Config{
		Retention: 24 * time.Hour, CollectRate: 20_000, HoldsMax: 1000, UserHoldsMax: 100,
		RecordRetention: DefaultRecordRetention, CheckpointInterval: 10 * time.Second,
	}
}

// Config holds the settings of a Collector. All fields are required.
type Config struct {
	// Retention is how far the safe point trails the present, unless History.SetRetention overrides
	// it. It must exceed the lifetime of any transaction.
	Retention time.Duration
	// HistoryBytesMax limits the old versions on this node. Zero means no limit.
	HistoryBytesMax int64
	// CollectRate limits the versions collected per second.
	CollectRate int
	// HoldsMax limits the number of holds in the cluster.
	HoldsMax int
	// UserHoldsMax limits the holds of one user that is not an administrator.
	UserHoldsMax int
	// RecordRetention is how long the record of an interactive transaction is kept, from its start.
	// It is raised to MinRecordRetention.
	RecordRetention time.Duration
	// CheckpointInterval is how often logs are considered for truncation.
	CheckpointInterval time.Duration
	// RequestTimeout limits each proposal.
	RequestTimeout time.Duration
	// Restoring limits the Collector to managing disk space. While a chain of backups is loaded, a
	// record can look like garbage until a later file revives its key.
	Restoring bool
}

// Deps is what a Collector needs from the rest of the node.
type Deps struct {
	Store  *storage.Store
	Log    *wal.Log
	Disk   *Disk
	Router *router.Router
	Meta   *meta.Store
	// Replica returns the local replica of a partition, or nil. Replicas returns all of them.
	Replica  func(id uint32) *partition.Replica
	Replicas func() []*partition.Replica
	// Joined reports whether the node is a member and knows the range map. The node need not be
	// ready: a partition without a quorum must not stop collection in the others.
	Joined func() bool
	// CacheFull reports whether the record cache evicts records.
	CacheFull func() bool
	// OnFatal is called with an error after which the node must stop.
	OnFatal func(error)
	Logger  zerolog.Logger
}

// Collector runs the garbage collection of one node.
type Collector struct {
	cfg       Config
	deps      Deps
	history   *History
	abandoned abandonedCursor
	limit     historyLimit

	collected atomic.Uint64 // Versions removed by this node's proposals.
	cleared   atomic.Int64  // Bytes of destroyed replicas and of trimmed change index rows.

	truncateNow chan struct{} // Starts a round of truncateLogs early.

	// These fields belong to the collectVersions goroutine.
	debt        float64 // Work, in versions, that the rate limit has not yet paid for.
	compactedAt int64   // The freed bytes at the last forced compaction.
}

// New returns a collector. It does nothing before Run.
func New(cfg Config, deps Deps) *Collector {
	return &Collector{
		cfg: cfg, deps: deps, truncateNow: make(chan struct{}, 1),
		history: &History{cfg: cfg, meta: deps.Meta, router: deps.Router, replicas: deps.Replicas, opened: time.Now()},
	}
}

// Run collects garbage until ctx is done.
func (c *Collector) Run(ctx context.Context) {
	var loops sync.WaitGroup
	all := []func(context.Context){
		c.advanceSafePoint, c.collectVersions, c.expireKeys, c.collectRecords, c.truncateLogs, c.monitorDisk, c.limitHistory,
		c.finishFlushes, c.learnDeadSpans, c.maintainChangeIndex, c.maintainCopies,
	}
	if c.cfg.Restoring {
		all = []func(context.Context){c.truncateLogs, c.monitorDisk}
	}
	for _, loop := range all {
		loops.Go(func() { loop(ctx) })
	}
	loops.Wait()
}

// Disk returns the monitor of this node's disk.
func (c *Collector) Disk() *Disk { return c.deps.Disk }

// History returns the cluster's safe point and holds.
func (c *Collector) History() *History { return c.history }

// Stats describes the history on one node.
type Stats struct {
	SafePoint       op.Timestamp // 0 if there is none yet
	Holds           int          // in the cluster
	Collected       uint64       // versions that this node has removed by its proposals or from its history files
	HistoryBytes    int64        // old versions above the safe point, at the last measurement
	HistoryBytesMax int64        // 0 if there is no limit
	HistoryExcess   int64        // bytes above the limit that a hold or the minimum retention keeps
	EarlyAdvances   uint64       // times that this node raised the safe point because of the limit
}

// Stats returns the current statistics. It does not block.
func (c *Collector) Stats() Stats {
	safePoint, holds := c.history.Local()
	return Stats{
		SafePoint: safePoint, Holds: holds, Collected: c.collected.Load() + c.deps.Store.FiledDeleted(),
		HistoryBytes: c.limit.bytes.Load(), HistoryBytesMax: c.cfg.HistoryBytesMax,
		HistoryExcess: c.limit.excess.Load(), EarlyAdvances: c.limit.advances.Load(),
	}
}

// AddCleared counts the bytes of a destroyed replica toward the next forced compaction.
func (c *Collector) AddCleared(bytes int64) { c.cleared.Add(bytes) }

// leads reports whether this node believes that it leads a partition.
func (c *Collector) leads(id uint32) bool {
	r := c.deps.Replica(id)
	return r != nil && r.Leads()
}

func (c *Collector) leadsKey(name op.Name) bool { return c.leads(c.deps.Router.Partition(name)) }

// poll calls work with a fresh timestamp after each interval, or after busyInterval if work has more
// to do. An error of work is fatal.
func (c *Collector) poll(ctx context.Context, interval, busyInterval time.Duration, work func(now op.Timestamp) (more bool, err error)) {
	for pause := interval; clock.Pause(ctx, pause); {
		pause = interval
		if !c.deps.Joined() {
			continue
		}
		now, err := c.deps.Router.Now(ctx, 1)
		if err != nil {
			continue
		}
		more, err := work(now)
		if err != nil {
			c.deps.OnFatal(err)
			return
		}
		if more {
			pause = busyInterval
		}
	}
}

// write proposes operations at a local replica, and waits at most for the request timeout.
func (c *Collector) write(ctx context.Context, r *partition.Replica, ops ...op.Op) ([]op.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.RequestTimeout)
	defer cancel()
	return r.Write(ctx, ops)
}

func clamp(d, lo, hi time.Duration) time.Duration { return min(max(d, lo), hi) }
