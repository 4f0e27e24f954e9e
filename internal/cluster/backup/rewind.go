package backup

import (
	"context"
	"fmt"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/state/collection"
)

// rewinder adapts the rows of a backup from the future to a cluster that starts at the wall clock
// (LoadOptions.ResetClock). These are all the stored values that contain a timestamp:
//
//   - An expiry time moves back, so that the TTL is the one at the last backup.
//   - Each hold gets a new token. The tokens of a lock must rise, and not exceed the time of a renewal.
//   - A lease from the future gets a new ID, because the oracle will allocate the old one again. The time of
//     its last renewal is only compared for equality, and stays.
//   - A staged generation is renamed. Other generations need not be unique, and stay.
//   - The idle times of a stream's consumers and pending entries start again. Its IDs stay, because
//     clients store them, and new ones continue from the last.
//   - The creation time of a sequence is only compared for equality, and stays.
//
// The timestamps of versions are new after every restore.
type rewinder struct {
	router  *router.Router
	start   op.Timestamp // The time at which the new cluster starts.
	milli   int64        // How far the last backup is ahead of start.
	leases  map[op.LeaseID]op.LeaseID
	streams map[string]bool // The keys whose last row was a stream.
}

func newRewinder(r *router.Router, from, to op.Timestamp) *rewinder {
	return &rewinder{
		router: r, start: to, milli: from.UnixMilli() - to.UnixMilli(),
		leases: map[op.LeaseID]op.LeaseID{}, streams: map[string]bool{},
	}
}

// row adapts a row, except for the holds in it.
func (w *rewinder) row(ctx context.Context, r *op.Row) (err error) {
	if r.ExpireAt > 0 && r.ExpireAt < op.MaxTimestamp {
		r.ExpireAt = r.ExpireAt.Add(-w.milli)
	}
	switch r.Name.Space {
	case op.SpaceKey:
		delete(w.streams, string(r.Name.Key))
		if r.Type == op.TypeStream && !r.Deleted {
			w.streams[string(r.Name.Key)] = true
		}
		r.Lease, err = w.lease(ctx, r.Lease)
	case op.SpaceLease, op.SpaceAttach:
		var id op.LeaseID
		id, err = w.lease(ctx, op.LeaseOf(r.Name.Key))
		r.Name.Key = id.Name().Key
	}
	if err != nil {
		return err
	}
	return collection.Unstage(r)
}

// lease returns the ID that a lease has in the new cluster.
func (w *rewinder) lease(ctx context.Context, old op.LeaseID) (op.LeaseID, error) {
	if op.Timestamp(old) < w.start {
		return old, nil
	}
	if id, ok := w.leases[old]; ok {
		return id, nil
	}
	ts, err := w.router.Now(ctx, 1)
	if err != nil {
		return 0, err
	}
	w.leases[old] = op.LeaseID(ts)
	return op.LeaseID(ts), nil
}

// holds adapts the result of locks.RestoreOps. The new tokens have the order of the old ones.
func (w *rewinder) holds(ctx context.Context, ops []op.Op) error {
	first := ops[0].(*op.Import)
	state, err := op.DecodeLock(first.Value)
	if err != nil {
		return fmt.Errorf("lock %q: %w", first.Name.Key, err)
	}
	token, err := w.router.Now(ctx, len(state.Holds)+len(ops)-1)
	for i := 0; i < len(state.Holds) && err == nil; i++ {
		h := &state.Holds[i]
		h.Token, h.Granted = token, token
		token++
		h.Lease, err = w.lease(ctx, h.Lease)
	}
	first.Value = op.AppendLock(nil, &state)
	for i := 1; i < len(ops) && err == nil; i++ {
		h := ops[i].(*op.LockImport)
		h.Token = token
		token++
		h.Lease, err = w.lease(ctx, h.Lease)
	}
	return err
}

// restartIdleTimes restarts the idle times in all restored streams.
func (w *rewinder) restartIdleTimes(ctx context.Context) error {
	for name := range w.streams {
		key := []byte(name)
		list, err := w.onStream(ctx, &op.GroupList{Key: key})
		for i := 0; i < len(list.Groups) && err == nil; i++ {
			err = w.restartGroup(ctx, key, list.Groups[i].Name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (w *rewinder) restartGroup(ctx context.Context, key, group []byte) error {
	list, err := w.onStream(ctx, &op.ConsumerList{Key: key, Group: group})
	if err != nil || len(list.Groups) == 0 {
		return err
	}
	for _, c := range list.Groups[0].Consumers {
		if err := w.restartConsumer(ctx, key, group, c.Name); err != nil {
			return err
		}
	}
	return nil
}

// claimedMax is the number of pending entries that one operation claims.
const claimedMax = 128

// restartConsumer has a consumer claim its own pending entries, which also restarts its own idle time.
// It creates a consumer without such entries again.
func (w *rewinder) restartConsumer(ctx context.Context, key, group, consumer []byte) error {
	claimed := 0
	for from := (op.StreamID{}); ; {
		page, err := w.onStream(ctx, &op.GroupPending{Key: key, Group: group, First: from, Last: op.MaxStreamID, Count: claimedMax, OfConsumer: true, Consumer: consumer})
		if err != nil {
			return err
		}
		if len(page.Pending) == 0 {
			break
		}
		claim := &op.GroupClaim{Key: key, Group: group, Consumer: consumer, JustID: true, DeliveredAt: -1, Deliveries: -1}
		for _, p := range page.Pending {
			claim.IDs = append(claim.IDs, p.ID)
		}
		done, err := w.onStream(ctx, claim)
		if err != nil {
			return err
		}
		claimed += len(done.Entries)
		last := claim.IDs[len(claim.IDs)-1]
		if last == op.MaxStreamID {
			break
		}
		from = last.Next()
	}
	if claimed > 0 {
		return nil
	}
	if _, err := w.onStream(ctx, &op.ConsumerDelete{Key: key, Group: group, Consumer: consumer}); err != nil {
		return err
	}
	_, err := w.onStream(ctx, &op.ConsumerCreate{Key: key, Group: group, Consumer: consumer})
	return err
}

// onStream runs an operation on a stream. The result is empty if the stream has expired.
func (w *rewinder) onStream(ctx context.Context, o op.Op) (op.StreamResult, error) {
	out := w.router.Do(ctx, []op.Op{o})[0]
	switch {
	case out.Err != nil || out.Status == op.NotFound:
		return op.StreamResult{}, out.Err
	case out.Status != op.OK:
		return op.StreamResult{}, fmt.Errorf("%w: restarting the idle times of stream %q failed with status %d", router.ErrFault, o.Target().Key, out.Status)
	}
	return out.Stream()
}
