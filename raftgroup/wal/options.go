package wal

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/rs/zerolog"
)

const (
	// DefaultSegmentBytes is the default of Options.SegmentBytes.
	DefaultSegmentBytes = 64 << 20

	defaultMaxBatchBytes = 8 << 20
	minSegmentBytes      = 4 << 10
	maxSegmentBytes      = 1 << 30
	// A call must fit in one batch, and segment offsets have 32 bits.
	maxCallBytes = 1 << 30
	maxKeyBytes  = 1<<16 - 1

	watermarkInterval = time.Second // minimum time between lazy watermark writes
	retryInterval     = time.Second // between preallocation attempts on a full disk

	fillPause = 8 * time.Millisecond // after fsync.PieceBytes of zeros, which makes about 32 MiB/s

	cacheEntries = 4096
	cacheBytes   = 16 << 20 // data and extensions of all groups

	reserveMaxBytes = 8 << 20   // reserved for urgent records when there is no next segment
	passMaxBytes    = 256 << 10 // copied by one pass of collection
	fillBytes       = 4 << 20   // zeros written between two syncs of a new segment
	fillWriteBytes  = 16 << 10  // zeros per write call
)

// The largest call ends within 32 bits of the start of the largest segment.
const _ = uint32(maxSegmentBytes + maxCallBytes)

// Options configures a Log.
type Options struct {
	Dir string
	// SegmentBytes is the size of new segments, from 4 KiB to 1 GiB. The default is 64 MiB.
	SegmentBytes int64
	// MaxBatchBytes limits the calls that share one write and sync. A larger call gets its own
	// batch. The default is 8 MiB.
	MaxBatchBytes int
	// CacheBytes limits the cache of the newest entries. The default and maximum is 16 MiB.
	CacheBytes int
	Logger     zerolog.Logger
	// Sync makes a file or Dir durable. The default is fdatasync for files and fsync for Dir. The
	// name of a file that is being created ends in .tmp.
	Sync func(*os.File) error
	// CheckSpace is called before the next segment is preallocated. If it returns ErrNoSpace, the
	// log acts as on a full disk. It may be nil.
	CheckSpace func() error
	// OnFault is called once, without locks held, when the log stops after a fatal error. It must
	// not call Close and may be nil.
	OnFault func(error)

	syncDirectory func(*os.File) error
	// afterFill, unless it is nil, is called after each fsync.PieceBytes of a new segment but the last, with the bytes so far.
	afterFill func(f *os.File, filled int64) error
}

func (o Options) withDefaults() (Options, error) {
	if o.Dir == "" {
		return o, errors.New("no log directory given")
	}
	o.SegmentBytes = cmp.Or(o.SegmentBytes, DefaultSegmentBytes)
	if o.SegmentBytes < minSegmentBytes || o.SegmentBytes > maxSegmentBytes {
		return o, fmt.Errorf("log segment size %d is not in %d..%d", o.SegmentBytes, int64(minSegmentBytes), int64(maxSegmentBytes))
	}
	o.MaxBatchBytes = cmp.Or(o.MaxBatchBytes, defaultMaxBatchBytes)
	if o.MaxBatchBytes < 0 || o.MaxBatchBytes > maxCallBytes {
		return o, fmt.Errorf("log batch size %d is not in 1..%d", o.MaxBatchBytes, maxCallBytes)
	}
	if o.CacheBytes <= 0 || o.CacheBytes > cacheBytes {
		o.CacheBytes = cacheBytes
	}
	o.syncDirectory = o.Sync
	if o.Sync == nil {
		o.Sync, o.syncDirectory = fdatasync, (*os.File).Sync
	}
	return o, nil
}

// Stats holds the counters since Open and the current size.
type Stats struct {
	Syncs       uint64 // batches written and synced
	Bytes       uint64 // bytes written in batches
	CopiedBytes uint64 // bytes of records that collection copied forward
	Sequence    uint64 // sequence of the last durable batch
	Segments    int    // files, including the preallocated one
	DiskBytes   int64  // size of those files
	UnusedBytes int64  // the part of DiskBytes that later batches can use
	// MissingFile is the name of an open file that another program has removed, or "". The log keeps working, but
	// cannot be opened again.
	MissingFile string
}
