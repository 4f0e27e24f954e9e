package wal

import (
	"errors"
	"fmt"
	"syscall"
)

var (
	// ErrClosed means that the log was closed.
	ErrClosed = errors.New("write-ahead log is closed")
	// ErrFailed means that a write, a sync or a checksum failed and the log has stopped
	// permanently. It is returned together with the cause. The failed call may or may not be
	// durable.
	ErrFailed = errors.New("write-ahead log stopped after a fatal error")
	// ErrNoSpace means that the disk is full. The call wrote nothing and may be retried.
	ErrNoSpace = errors.New("no disk space for the write-ahead log")
	// ErrNewerFormat means that a newer version wrote the files. They are left unchanged.
	ErrNewerFormat = errors.New("the write-ahead log has a newer format")
	// ErrNotContiguous means that the entries have a gap or do not follow the group's last entry.
	// Nothing was written.
	ErrNotContiguous = errors.New("log entries are not contiguous")
	// ErrMiddle means that a deleted range is neither a prefix nor a suffix of the group's entries.
	ErrMiddle = errors.New("cannot delete a range from the middle of the log")
	// ErrTooLarge means that a call exceeds a limit of the format.
	ErrTooLarge = errors.New("log write is too large")

	// errNotFound has the text that hashicorp/raft compares with.
	errNotFound = errors.New("not found")
)

const recoveryAdvice = "remove this node from the cluster and rejoin it with an empty data directory, or restore a backup"

// CorruptError reports that durable data is corrupt. The log is neither repaired nor used. Segment
// is 0 for the watermark file.
type CorruptError struct {
	Segment uint64
	Offset  int64 // bytes from the start of the segment
	Reason  string
}

func (e *CorruptError) Error() string {
	where := ""
	if e.Segment != 0 {
		where = fmt.Sprintf(" in %s at byte %d", segmentPath("", e.Segment), e.Offset)
	}
	return fmt.Sprintf("the write-ahead log is corrupt%s: %s; %s", where, e.Reason, recoveryAdvice)
}

// LostTailError reports that the log ends before a batch that was durable. The node has lost votes
// and entries that it promised to keep. It must not vote, and must rejoin under a new identity.
type LostTailError struct {
	Last      uint64 // sequence of the last batch found
	Watermark uint64 // sequence of the last batch known to be durable
}

func (e *LostTailError) Error() string {
	return fmt.Sprintf("the write-ahead log lost data: it ends at batch %d, but batch %d was durable; %s",
		e.Last, e.Watermark, recoveryAdvice)
}

// isNoSpace reports whether err means a full disk rather than a broken one.
func isNoSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || errors.Is(err, ErrNoSpace)
}
