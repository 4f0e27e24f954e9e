package wal

import (
	"errors"
	"fmt"
	"syscall"
)

var (
	// ErrClosed: the log was closed.
	ErrClosed = errors.New("write-ahead log is closed")
	// ErrFailed: a write, a sync or a checksum failed and the log has stopped for good. Wraps the cause. Whether the call that
	// met it is durable is unknown.
	ErrFailed = errors.New("write-ahead log stopped after a fatal error")
	// ErrNoSpace: the disk is full. Nothing of the call was written; it may be repeated when there is room.
	ErrNoSpace = errors.New("no disk space for the write-ahead log")
	// ErrNewerFormat: the files were written by a newer version. They are left untouched.
	ErrNewerFormat = errors.New("the write-ahead log has a newer format")
	// ErrNotContiguous: the entries do not follow the group's last entry one by one. Nothing was written.
	ErrNotContiguous = errors.New("log entries are not contiguous")
	// ErrMiddle: a range that is neither a prefix nor a suffix of the group's entries cannot be deleted.
	ErrMiddle = errors.New("cannot delete a range from the middle of the log")
	// ErrTooLarge: the call is above a limit of the format.
	ErrTooLarge = errors.New("log write is too large")

	// errNotFound has the text that hashicorp/raft compares with.
	errNotFound = errors.New("not found")
)

const recoveryAdvice = "remove this node from the cluster and rejoin it with an empty data directory, or restore a backup"

// CorruptError says that what was durable is damaged. The log is neither repaired nor used. Segment is 0 for the mark file.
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

// LostTailError says that the log ends before a batch that was durable. This replica has lost votes and entries it promised:
// it must not vote, and has to be filled anew under another identity.
type LostTailError struct {
	Last      uint64 // sequence of the last batch found
	Watermark uint64 // sequence that was durable
}

func (e *LostTailError) Error() string {
	return fmt.Sprintf("the write-ahead log lost data: it ends at batch %d, but batch %d was durable; %s",
		e.Last, e.Watermark, recoveryAdvice)
}

// isNoSpace tells a full disk from a broken one.
func isNoSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || errors.Is(err, ErrNoSpace)
}
