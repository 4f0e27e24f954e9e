package clustertest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
	"kahuna/mvcc"
	"kahuna/txn/participant"
)

// Inspection is the result of a consistency check. Problems lists the inconsistencies found.
type Inspection struct {
	Intents          int
	Pending          int // transaction records, by status
	Committed        int
	Aborted          int
	Retained         int // records retained only for TXNSTATUS, not counted above
	PessimisticLocks int // pessimistic locks in the memory of local leaders
	ExpiryEntries    int // entries in the expiry index
	Versions         int // current and old versions, including deletions
	Problems         []string
}

// Inspect checks a node's whole store for consistency. There must be no concurrent writes.
func Inspect(n *node.Node) (Inspection, error) {
	snap, replicas := n.Store().Snapshot(), n.Replicas()
	defer snap.Close()
	i := inspector{snap: snap, due: map[string]bool{}}
	for _, r := range replicas {
		i.found.PessimisticLocks += r.PessimisticLocks()
	}
	err := errors.Join(i.records(), i.current(), i.intents(), i.expiryIndex(), i.counts(replicas), i.versions(replicas), i.strays(replicas))
	if err := snap.CheckLiveIndex(); err != nil {
		i.wrong("%v", err)
	}
	return i.found, err
}

type inspector struct {
	snap    *storage.Snapshot
	found   Inspection
	name    []byte          // the key whose history is being scanned
	latest  op.Timestamp    // that key's current version
	blocked int             // current records that are marked as having an intent
	due     map[string]bool // expected entries of the expiry index
}

func (i *inspector) wrong(format string, args ...any) {
	i.found.Problems = append(i.found.Problems, fmt.Sprintf(format, args...))
}

func (i *inspector) all(k storage.Kind, fn func(key, value []byte) error) error {
	lo := []byte{byte(k)}
	return i.snap.Scan(lo, storage.PrefixEnd(nil, lo), false, false, func(key, value []byte) (bool, error) {
		err := fn(key, value)
		return err == nil, err
	})
}

func (i *inspector) records() error {
	return i.all(storage.KindRecord, func(key, value []byte) error {
		primary, _, err := storage.ParseRecord(key)
		if err != nil {
			return err
		}
		state, err := participant.Decode(value)
		if err == nil && participant.Retained(primary, &state) {
			i.found.Retained++
			return nil
		}
		switch state.Status {
		case op.TxnPending, op.TxnStaging, op.TxnPrepared:
			i.found.Pending++
		case op.TxnCommitted:
			i.found.Committed++
		case op.TxnAborted:
			i.found.Aborted++
		}
		return err
	})
}

// current decodes every current record, and notes its intent flag and expiry time.
func (i *inspector) current() error {
	return i.all(storage.KindCurrent, func(key, value []byte) error {
		name, err := storage.ParseCurrent(key)
		if err != nil {
			return err
		}
		_, err = mvcc.Current(i.snap, name, 0)
		_, blocked := errors.AsType[*mvcc.IntentError](err)
		if err != nil && !blocked {
			return fmt.Errorf("%q: %w", name.Key, err)
		}
		var intent *mvcc.IntentError
		if _, _, err = mvcc.NewAt(i.snap, op.MaxTimestamp).Get(name); err != nil && !errors.As(err, &intent) {
			return fmt.Errorf("%q: %w", name.Key, err)
		}
		if blocked {
			i.blocked++
		}
		at, _, err := mvcc.ExpiryOf(key, value)
		if at > 0 {
			i.due[string(storage.AppendExpiry(nil, at, name))] = true
		}
		return err
	})
}

func (i *inspector) intents() error {
	err := i.all(storage.KindIntent, func(key, _ []byte) error {
		i.found.Intents++
		_, err := storage.ParseIntent(key)
		return err
	})
	if i.found.Intents != i.blocked {
		i.wrong("found %d intents, but %d current records are marked as having one", i.found.Intents, i.blocked)
	}
	return err
}

func (i *inspector) expiryIndex() error {
	err := i.all(storage.KindExpiry, func(key, _ []byte) error {
		i.found.ExpiryEntries++
		if !i.due[string(key)] {
			i.wrong("expiry index entry %x has no record", key)
		}
		delete(i.due, string(key))
		return nil
	})
	for key := range i.due {
		i.wrong("expiry index entry %x is missing", key)
	}
	return err
}

// strays finds stored keys that no local replica owns.
func (i *inspector) strays(replicas []*partition.Replica) error {
	return i.all(storage.KindCurrent, func(key, _ []byte) error {
		name, err := storage.ParseCurrent(key)
		owns := func(r *partition.Replica) bool { return r.ID() != fsm.Meta && r.Machine().Owns(name.Key) }
		if err == nil && !slices.ContainsFunc(replicas, owns) {
			i.wrong("key %q is stored, but no local replica owns it", name.Key)
		}
		return err
	})
}

// counts compares each partition's counts of keys and intents with the stored ones.
func (i *inspector) counts(replicas []*partition.Replica) error {
	intents := int64(0)
	for _, r := range replicas {
		s := r.Machine().State()
		intents += s.Intents
		for _, sp := range []op.Space{op.SpaceKey, op.SpaceLock, op.SpaceSeq, op.SpaceIdem} {
			var found int64
			err := mvcc.ScanCurrent(i.snap, sp, s.From, s.To, func(op.Name, mvcc.Record) error { found++; return nil })
			if err != nil {
				return err
			}
			if r.ID() != fsm.Meta && found != s.Live[sp] {
				i.wrong("partition %d has %d live keys in space %d, but counts %d", r.ID(), found, sp, s.Live[sp])
			}
		}
	}
	if intents != int64(i.found.Intents) {
		i.wrong("found %d intents, but the partitions count %d", i.found.Intents, intents)
	}
	return nil
}

// versions checks that every old version is older than the current one, that every deletion has an
// old version, and that no partition's safe point exceeds the cluster's.
func (i *inspector) versions(replicas []*partition.Replica) error {
	safe, err := i.safePoint()
	for _, r := range replicas {
		if at := r.Machine().Safe(); r.ID() != fsm.Meta && at > safe {
			i.wrong("partition %d has safe point %d, above the cluster's %d", r.ID(), at, safe)
		}
	}
	return errors.Join(err, i.all(storage.KindHistory, i.oldVersion), i.all(storage.KindCurrent, i.currentVersion))
}

// safePoint returns the cluster's safe point.
func (i *inspector) safePoint() (op.Timestamp, error) {
	res, err := fsm.Read(i.snap, mvcc.Latest, &op.MetaGet{Key: []byte(gc.HistoryKey)})
	if err != nil || len(res.Value) == 0 {
		return 0, err
	}
	var history struct{ Safe op.Timestamp }
	err = json.Unmarshal(res.Value, &history)
	return history.Safe, err
}

func (i *inspector) oldVersion(key, _ []byte) error {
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

func (i *inspector) currentVersion(key, value []byte) error {
	i.found.Versions++
	if mvcc.IsLive(value) {
		return nil
	}
	n, err := storage.ParseCurrent(key)
	if err != nil {
		return err
	}
	if ts, err := mvcc.CurrentTimestamp(i.snap, n); err != nil || ts == 0 { // A name with only an intent has no version.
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
