package command

import (
	"context"
	"sync/atomic"

	"kahuna/internal/cluster/feed/watchset"
	"kahuna/internal/op"
	"kahuna/internal/redis/acl"
)

// WatchSet is the watches of a connection.
type WatchSet = watchset.Set[*WatchRequest]

// WatchRequest is what a watch keeps of its KWATCH ADD, to check its permission and to write its events.
type WatchRequest struct {
	Row   *Row
	Args  [][]byte
	Since AsOfTime
	Space op.Space
	Meta  bool
}

// Watches is a connection's state for KWATCH.
type Watches struct {
	// Set is nil before KWATCH OPEN. Any goroutine may load it.
	Set atomic.Pointer[WatchSet]
	// CheckedUser has the rules against which all watches were last checked.
	CheckedUser *acl.User

	// The result of Present, or zero.
	present    op.Timestamp
	presentErr error
}

// Present returns a current timestamp. All calls until ForgetPresent share it, so that a pipeline of many watches
// takes one round trip to the oracle.
func (w *Watches) Present(ctx context.Context, b Backend) (op.Timestamp, error) {
	if w.present == 0 && w.presentErr == nil {
		w.present, w.presentErr = b.Timestamps(ctx, 1)
	}
	return w.present, w.presentErr
}

// ForgetPresent must be called when further commands arrive, and before any command that may write.
func (w *Watches) ForgetPresent() { w.present, w.presentErr = 0, nil }

// Close discards the watch set, if there is one.
func (w *Watches) Close() {
	if set := w.Set.Swap(nil); set != nil {
		set.Close()
	}
}
