package gc

import (
	"context"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/async/notify"
	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/raftgroup/wal"
)

const (
	// diskInterval is how often free space is measured. The reserve must cover the writes in
	// between.
	diskInterval = 100 * time.Millisecond
	// reclaimEvery is the number of measurements between two attempts to free space on a low disk.
	reclaimEvery = 10
	// fullEntryBytes is how much a follower still accepts once its disk is full. If all replicas
	// are full, that lets the group elect a leader, release locks and finish transactions. It fits
	// in the store's write buffer.
	fullEntryBytes = 2 << 20
)

// diskLevel says what a node still accepts. Each level refuses what the one before it refuses.
type diskLevel int32

const (
	diskOK diskLevel = iota
	// diskLow refuses writes that add data.
	diskLow
	// diskVeryLow refuses deletions, but not urgent operations. A deletion is a write too, and frees
	// space only after MVCC GC.
	diskVeryLow
	// diskFull refuses snapshots and log entries from other leaders, and suspends MVCC GC. The
	// remaining space belongs to the store's flushes and compactions.
	diskFull
)

// stillForwarding ends the message of each level that refuses writes.
const stillForwarding = "; the node still forwards its clients' writes to other leaders while a majority of the replicas has room"

// diskLevelMessages follow the name of a volume.
var diskLevelMessages = [...]string{
	diskOK:      "has free space again",
	diskLow:     "is nearly full; refusing writes other than deletions until space is freed" + stillForwarding,
	diskVeryLow: "is nearly full; refusing writes and deletions until space is freed" + stillForwarding,
	diskFull:    "is full; refusing writes and replication until space is freed" + stillForwarding,
}

// DiskConfig configures a Disk.
type DiskConfig struct {
	// Measure returns the free bytes. If it is nil, the disk is never low.
	Measure func() (uint64, error)
	// MeasureLog returns the free bytes of the log's volume. It is nil if the log has none of its own.
	MeasureLog func() (uint64, error)
	// Headroom returns the free bytes that the store needs for its own work.
	Headroom func() int64
	// Reserve is the least free space at which all writes are accepted.
	Reserve uint64
	// SegmentBytes is the size of a log segment.
	SegmentBytes int64
	Logger       zerolog.Logger
}

// Disk decides what a node accepts as its disk fills up. The disk is full below half of the
// reserve, or below the store's headroom plus one log segment if that is more. The other half of
// the reserve lies above that point: its upper part is for deletions, and its lower part for MVCC
// GC and replication. Collector.Run keeps the measurement current.
//
// A LogVolume has a level of its own, and the higher level applies. The store's thresholds still include a log
// segment, because two file systems can draw on one pool, as with btrfs and ZFS.
type Disk struct {
	cfg      DiskConfig
	free     atomic.Uint64
	reserved atomic.Uint64 // the free bytes below which the disk is low
	level    atomic.Int32  // of the store's volume

	logVolume atomic.Pointer[LogVolume] // nil if the log has no volume of its own

	mu sync.Mutex
	// acceptedFull is the size of the entries that were accepted since the disk became full.
	acceptedFull int
}

// NewDisk returns a Disk that has been measured once.
func NewDisk(cfg DiskConfig) *Disk {
	d := &Disk{cfg: cfg}
	if cfg.Measure != nil {
		d.measure()
	}
	d.measureLog(nil)
	return d
}

// Free returns the free bytes at the last measurement, and whether the disk is measured at all.
func (d *Disk) Free() (bytes uint64, measured bool) { return d.free.Load(), d.cfg.Measure != nil }

// Reserved returns the free bytes below which writes are currently refused.
func (d *Disk) Reserved() uint64 { return d.reserved.Load() }

// Room returns the free bytes above the reserve, on the volume that has fewer. It is unlimited if the disk is not measured.
func (d *Disk) Room() uint64 {
	if log, separate := d.LogVolume(); separate {
		return min(d.StoreRoom(), log.Free-min(log.Free, log.Reserve))
	}
	return d.StoreRoom()
}

// StoreRoom is Room for the store's volume.
func (d *Disk) StoreRoom() uint64 {
	free, measured := d.Free()
	if !measured {
		return math.MaxUint64
	}
	return free - min(free, d.Reserved())
}

// Low reports whether writes are refused.
func (d *Disk) Low() bool { return d.reached(diskLow) }

// StoreLow reports whether writes are refused because of the store's volume.
func (d *Disk) StoreLow() bool { return d.storeReached(diskLow) }

func (d *Disk) reached(l diskLevel) bool {
	log, _ := d.LogVolume()
	return d.storeReached(l) || log.level() >= l
}

func (d *Disk) storeReached(l diskLevel) bool { return diskLevel(d.level.Load()) >= l }

// Check returns router.ErrTryAgain while writes are refused.
func (d *Disk) Check() error {
	if log, _ := d.LogVolume(); log.Low() {
		return fmt.Errorf("%w: the disk is nearly full (log volume: %d bytes free, %d reserved); free disk space and retry"+router.Unchanged,
			router.ErrTryAgain, log.Free, log.Reserve)
	}
	if !d.StoreLow() {
		return nil
	}
	return fmt.Errorf("%w: the disk is nearly full (%d bytes free, %d reserved); free disk space and retry"+router.Unchanged,
		router.ErrTryAgain, d.free.Load(), d.reserved.Load())
}

// CheckOp returns router.ErrTryAgain if the disk is too full for an operation.
func (d *Disk) CheckOp(o op.Op) error {
	if !d.Low() || o.ReadOnly() || op.Is(o, op.WhenDiskFull) || op.IsUrgent(o) || op.AddsNoData(o) && !d.reached(diskVeryLow) {
		return nil
	}
	return d.Check()
}

// AdmitEntries returns wal.ErrNoSpace if a follower must refuse log entries of the given size.
func (d *Disk) AdmitEntries(bytes int) error {
	if !d.reached(diskFull) {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.acceptedFull+bytes > fullEntryBytes {
		if log, _ := d.LogVolume(); log.Low() {
			return fmt.Errorf("%w: only %d bytes are free on the log volume", wal.ErrNoSpace, log.Free)
		}
		return fmt.Errorf("%w: only %d bytes are free", wal.ErrNoSpace, d.free.Load())
	}
	d.acceptedFull += bytes
	return nil
}

// CheckSpool returns wal.ErrNoSpace unless there is space to install a snapshot of which the given
// bytes have been spooled.
func (d *Disk) CheckSpool(bytes int64) error {
	if d.cfg.Measure == nil || !d.storeReached(diskFull) && d.free.Load() >= d.reserved.Load()-d.cfg.Reserve/2+uint64(bytes) {
		return nil
	}
	return fmt.Errorf("%w: %d free bytes are too few to install a snapshot of %d bytes or more", wal.ErrNoSpace, d.free.Load(), bytes)
}

// CheckSegment returns wal.ErrNoSpace if a new log segment would take the store's headroom.
func (d *Disk) CheckSegment() error {
	if d.cfg.Measure == nil {
		return nil
	}
	need := uint64(d.cfg.Headroom() + d.cfg.SegmentBytes)
	if free, err := d.cfg.Measure(); err == nil && free < need {
		return fmt.Errorf("%w: %d bytes are free in the data directory, and a new segment needs %d", wal.ErrNoSpace, free, need)
	}
	return nil
}

// measure updates the level. After an error it keeps the last one.
func (d *Disk) measure() {
	free, err := d.cfg.Measure()
	if err != nil {
		return
	}
	half := d.cfg.Reserve / 2
	full := max(half, uint64(d.cfg.Headroom()+d.cfg.SegmentBytes))
	level := diskOK
	switch {
	case free < full:
		level = diskFull
	case free < full+half/4:
		level = diskVeryLow
	case free < full+half:
		level = diskLow
	}
	d.free.Store(free)
	d.reserved.Store(full + half)
	if diskLevel(d.level.Swap(int32(level))) != level {
		d.levelChanged("the disk", level, free, full+half)
	}
}

// levelChanged logs the new level of a volume, and renews the allowance of AdmitEntries.
func (d *Disk) levelChanged(volume string, level diskLevel, free, reserve uint64) {
	message := volume + " " + diskLevelMessages[level]
	if !d.Low() {
		message += "; accepting writes"
	}
	d.cfg.Logger.Warn().Uint64("free_bytes", free).Uint64("reserve_bytes", reserve).Msg(message)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.acceptedFull = 0
}

// monitorDisk measures the free space, preallocates the space that the store writes next, and frees
// what it can while the disk is low.
func (c *Collector) monitorDisk(ctx context.Context) {
	d := c.deps.Disk
	if d.cfg.Measure == nil {
		return
	}
	compactedAt := -int64(compactBytesMin) // The bytes written to the log at the last compaction.
	for i, ok := 0, true; ok; i, ok = i+1, clock.Pause(ctx, diskInterval) {
		if err := c.deps.Store.Reserve(); err != nil {
			c.deps.Logger.Debug().Err(err).Msg("cannot preallocate disk space for the store")
		}
		d.measure()
		d.measureLog(c.deps.Log)
		log, _ := d.LogVolume()
		needsSpace := d.Low() || log.Full()
		if !needsSpace || i%reclaimEvery != 0 {
			continue
		}
		notify.Send(c.truncateNow)
		// A compaction drops overwritten data and empties level 0, which lowers the headroom.
		written := int64(c.deps.Log.Stats().Bytes)
		if d.storeReached(diskVeryLow) && written-compactedAt >= compactBytesMin/16 && c.deps.Store.ForceCompaction() {
			compactedAt = written
		}
	}
}

// pause waits for d or for a signal, and returns false if ctx is done.
func pause(ctx context.Context, d time.Duration, early <-chan struct{}) bool {
	select {
	case <-time.After(d):
	case <-early:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
