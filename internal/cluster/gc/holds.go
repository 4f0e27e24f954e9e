package gc

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// Hold keeps the history at and after a timestamp.
type Hold struct {
	ID    op.Timestamp `json:"id"` // The timestamp of the grant, which is unique.
	At    op.Timestamp `json:"at"`
	Until op.Timestamp `json:"until"`
	// User is the ACL user that took the hold. It is a byte slice because JSON would change a name
	// that is not UTF-8.
	User []byte `json:"user,omitempty"`
	// Backup marks the hold of a running backup.
	Backup bool `json:"backup,omitempty"`
	// Schedule marks the hold that keeps the history since the last scheduled backup.
	Schedule bool `json:"schedule,omitempty"`
}

// Holder identifies the caller that takes, lists or changes holds.
type Holder struct {
	User   string
	Admin  bool // may use all holds, and has no per-user limit
	Backup bool // is a backup, not a client
}

// BackupHolder is the Holder of backups.
var BackupHolder = Holder{Admin: true, Backup: true}

// mayUse reports whether by may see and change a hold. Nodes of cluster version 1 record no user,
// so a hold without one is open to all users.
func (by Holder) mayUse(hold Hold) bool {
	return by.Admin || !hold.Backup && (len(hold.User) == 0 || string(hold.User) == by.User)
}

// expired reports whether a hold has ended. A client counts the TTL from the reply, so the hold
// gets a grace period for the reply's delay.
func (h *History) expired(hold Hold, now op.Timestamp) bool {
	return now > hold.Until.Add(h.cfg.RequestTimeout.Milliseconds())
}

// Hold keeps the history at and after a timestamp (0 means now) for ttlMilli milliseconds. It is
// refused with router.ErrFuture, ErrCollected or ErrTooManyHolds. After router.ErrUncertain the
// hold may exist, and then expires by itself.
func (h *History) Hold(ctx context.Context, by Holder, at op.Timestamp, ttlMilli int64) (hold Hold, err error) {
	err = h.update(ctx, func(s *historyState, now op.Timestamp) error {
		hold = Hold{ID: now, At: cmp.Or(at, now), Until: now.Add(ttlMilli), User: append([]byte(nil), by.User...), Backup: by.Backup}
		switch {
		case hold.At > now:
			return fmt.Errorf("%w: timestamp %d is in the future", router.ErrFuture, at)
		case hold.At < s.Safe:
			return fmt.Errorf("%w: timestamp %d was collected; the oldest readable timestamp is %d", ErrCollected, at, s.Safe)
		}
		s.Holds = slices.DeleteFunc(s.Holds, func(old Hold) bool { return h.expired(old, now) })
		if err := h.checkRoom(s.Holds, by); err != nil {
			return err
		}
		s.Holds = append(s.Holds, hold)
		return nil
	})
	return hold, err
}

// HoldForSchedule keeps the history after a scheduled backup for ttlMilli milliseconds, and replaces
// the hold of the previous one. The caller must have another hold at or before at.
func (h *History) HoldForSchedule(ctx context.Context, at op.Timestamp, ttlMilli int64) error {
	return h.update(ctx, func(s *historyState, now op.Timestamp) error {
		s.Holds = slices.DeleteFunc(s.Holds, func(old Hold) bool { return old.Schedule })
		s.Holds = append(s.Holds, Hold{ID: now, At: max(at, s.Safe), Until: now.Add(ttlMilli), Backup: true, Schedule: true})
		return nil
	})
}

// Renew makes a hold last for ttlMilli milliseconds from now, and reports whether it exists.
func (h *History) Renew(ctx context.Context, by Holder, id op.Timestamp, ttlMilli int64) (bool, error) {
	return h.updateHold(ctx, by, id, func(s *historyState, i int, now op.Timestamp) { s.Holds[i].Until = now.Add(ttlMilli) })
}

// Release removes a hold and reports whether it existed.
func (h *History) Release(ctx context.Context, by Holder, id op.Timestamp) (bool, error) {
	return h.updateHold(ctx, by, id, func(s *historyState, i int, _ op.Timestamp) { s.Holds = slices.Delete(s.Holds, i, i+1) })
}

func (h *History) updateHold(ctx context.Context, by Holder, id op.Timestamp, fn func(*historyState, int, op.Timestamp)) (found bool, err error) {
	err = h.update(ctx, func(s *historyState, now op.Timestamp) error {
		i := slices.IndexFunc(s.Holds, func(hold Hold) bool { return hold.ID == id && !h.expired(hold, now) })
		if found = i >= 0; !found {
			return meta.ErrNoChange
		}
		if !by.mayUse(s.Holds[i]) {
			return ErrNotHolder
		}
		fn(s, i, now)
		return nil
	})
	return found, err
}

// Holds returns the holds that by may use, in the order of their grants, and a fresh timestamp to compare Until
// with. A hold in its grace period is listed and can still be renewed.
func (h *History) Holds(ctx context.Context, by Holder) (holds []Hold, now op.Timestamp, err error) {
	s, err := h.read(ctx)
	if err != nil {
		return nil, 0, err
	}
	if now, err = h.router.Now(ctx, 1); err != nil {
		return nil, 0, err
	}
	return slices.DeleteFunc(s.Holds, func(hold Hold) bool { return h.expired(hold, now) || !by.mayUse(hold) }), now, nil
}

// checkRoom returns ErrTooManyHolds if by may not take another hold. Backups have no limit and do
// not count, because each node runs only a few.
func (h *History) checkRoom(holds []Hold, by Holder) error {
	all, own := 0, 0
	for _, hold := range holds {
		if !hold.Backup {
			all++
			if string(hold.User) == by.User {
				own++
			}
		}
	}
	switch {
	case by.Backup:
	case all >= h.cfg.HoldsMax:
		return fmt.Errorf("%w: the cluster has %d snapshot holds (history-holds-max is %d); release one or wait until one expires",
			ErrTooManyHolds, all, h.cfg.HoldsMax)
	case !by.Admin && own >= h.cfg.UserHoldsMax:
		return fmt.Errorf("%w: this user has %d snapshot holds (history-holds-per-user-max is %d); release one or wait until one expires",
			ErrTooManyHolds, own, h.cfg.UserHoldsMax)
	}
	return nil
}
