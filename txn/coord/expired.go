package coord

import (
	"context"

	"kahuna/internal/op"
	"kahuna/txn/commit"
)

// A name that had expired at the snapshot is absent, but TTL expiry may write its tombstone at any
// moment. That must neither be a conflict nor take the revision that the transaction has returned
// for a new value. So the transaction counts the tombstone's revision from the start, and writes
// the tombstone itself before it commits. Clients cannot tell that from TTL expiry, so it does not
// matter if the transaction then fails.

// deleteExpired deletes the expired names that the transaction has written. Their tombstones become
// the versions that it has seen. It returns a timestamp above the tombstones, or 0 if there was no
// such name.
func (t *tx) deleteExpired(ctx context.Context) (after op.Timestamp, err error) {
	var expired []op.Name
	for _, n := range t.set.order {
		if n.expired && n.written {
			expired = append(expired, n.id)
		}
	}
	for chunk := range commit.ChunkNames(expired) {
		after, err = t.deleteExpiredChunk(ctx, chunk)
		if err != nil {
			return 0, err
		}
	}
	return after, nil
}

func (t *tx) deleteExpiredChunk(ctx context.Context, names []op.Name) (op.Timestamp, error) {
	deletes, reads := make([]op.Op, len(names)), make([]op.Op, len(names))
	for i, id := range names {
		deletes[i], reads[i] = &op.DeleteExpired{Name: id, TS: t.set.find(id).seen.TS}, &op.Version{Name: id}
	}
	for _, out := range t.c.router.Try(ctx, deletes) {
		if out.Err != nil {
			return 0, commit.PhaseError([]op.Outcome{out})
		}
	}
	after, err := t.c.router.Now(ctx, 1)
	if err != nil {
		return 0, err
	}
	for i, out := range t.c.router.ReadAt(ctx, after, reads, false) {
		if out.Err != nil {
			return 0, out.Err
		}
		n := t.set.find(names[i])
		if !n.isItsDeletion(&out.Result) {
			return 0, ErrConflict
		}
		n.seen.TS = out.TS
	}
	return after, nil
}

// isItsDeletion reports whether the result of op.Version is the deletion that directly follows the
// name's expired version.
func (n *name) isItsDeletion(r *op.Result) bool {
	if r.Status != op.OK || r.Found || r.ExpireAt != 0 {
		return false
	}
	if n.id.Space == op.SpaceIdem { // its deletion leaves no tombstone
		return r.TS == 0
	}
	return r.Rev == n.record.Rev
}
