package node

import (
	"bytes"
	"errors"

	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// versions checks that every old version is older than the current one, that every deletion has an
// old version, and that no partition's safe point exceeds the cluster's.
func (i *inspector) versions(replicas []*partition.Replica) error {
	agreed, err := gc.ReadSafePoint(i.snap)
	for _, r := range replicas {
		if at := r.Machine().Safe(); r.ID() != fsm.Meta && at > agreed {
			i.wrong("partition %d has safe point %d, above the cluster's %d", r.ID(), at, agreed)
		}
	}
	return errors.Join(err, i.all(storage.KindHistory, i.old), i.all(storage.KindCurrent, i.newest))
}

func (i *inspector) old(key, _ []byte) error {
	i.found.Versions++
	n, ts, err := storage.ParseHistory(key)
	if err != nil {
		return err
	}
	if prefix := key[:len(key)-8]; !bytes.Equal(prefix, i.name) {
		i.name = append(i.name[:0], prefix...)
		if i.latest, err = mvcc.CurrentTimestamp(i.snap, n); err != nil {
			return err
		}
	}
	if ts >= i.latest {
		i.wrong("%q has an old version at %d, and its current one is at %d", n.Key, ts, i.latest)
	}
	return nil
}

func (i *inspector) newest(key, value []byte) error {
	deleted, err := mvcc.IsDeletion(value)
	if err != nil {
		return err
	}
	i.found.Versions++
	if !deleted {
		return nil
	}
	n, err := storage.ParseCurrent(key)
	if err != nil {
		return err
	}
	lo := storage.AppendHistoryPrefix(nil, n)
	older := false
	err = i.snap.Scan(lo, storage.PrefixEnd(nil, lo), false, true, func(_, _ []byte) (bool, error) { older = true; return false, nil })
	if !older {
		i.wrong("%q is deleted but has no history, so GC would never collect it", n.Key)
	}
	return err
}
