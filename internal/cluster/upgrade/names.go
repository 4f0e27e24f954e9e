package upgrade

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/rs/zerolog"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
	"kahuna/mvcc"
	"kahuna/raftgroup"
	"kahuna/raftgroup/wal"
)

// namesListedMax is the number of legacy names that LegacyNames returns at most.
const namesListedMax = 20

// CheckNames looks for legacy names before a node applies its log. pinned is the version of the data
// directory. While release 1.0.0 can still open the directory, such a name is an error, because that
// release can rename it. Afterwards CheckNames can only log it.
func CheckNames(store *storage.Store, log *wal.Log, pinned op.ClusterVersion, logger zerolog.Logger) error {
	names, err := LegacyNames(store, log, pinned)
	if err != nil || len(names) == 0 {
		return err
	}
	if pinned == op.V1 {
		return fmt.Errorf("cannot upgrade from release 1.0.0, because these names begin with the bytes % x, which now mark a database: %s. "+
			"Start 1.0.0 on all nodes, rename, delete or unlock every such name, stop them with SIGTERM, and upgrade again",
			op.Tag(), strings.Join(names, ", "))
	}
	logger.Warn().Strs("names", names).
		Msg("names from release 1.0.0 begin with the database tag, so no command can reach them; a restore of a backup from before the upgrade has them")
	return nil
}

// LegacyNames describes the keys, held locks and sequences that release 1.0.0 stored under a name that
// begins with the database tag. It does not look in a directory that is pinned to version 3 or later,
// so that only starts during an upgrade pay for the search.
func LegacyNames(store *storage.Store, log *wal.Log, pinned op.ClusterVersion) ([]string, error) {
	if pinned >= op.V3 {
		return nil, nil
	}
	snap := store.Snapshot()
	defer snap.Close()
	var found nameList
	for _, space := range []op.Space{op.SpaceKey, op.SpaceLock, op.SpaceSeq} {
		err := snap.WalkTagged(space, func(n op.Name, value []byte, legacy bool) bool {
			// Version 1 has no databases, so there a name is legacy even if it looks like one of theirs.
			if _, deleted := mvcc.Tombstone(value); !deleted && (legacy || pinned == op.V1) {
				found.add(n)
			}
			return len(found) < namesListedMax
		})
		if err != nil {
			return nil, err
		}
	}
	if pinned > op.V1 {
		return found, nil
	}
	for _, id := range log.Groups() {
		if err := found.addUnapplied(snap, id, log.Group(id)); err != nil {
			return nil, fmt.Errorf("partition %d: %w", id, err)
		}
	}
	return found, nil
}

// nameList holds the descriptions of distinct names.
type nameList []string

// add adds a name if it begins with the tag.
func (l *nameList) add(n op.Name) {
	kind := map[op.Space]string{op.SpaceKey: "key", op.SpaceLock: "lock", op.SpaceSeq: "sequence"}[n.Space]
	if kind == "" || !op.Tagged(n.Key) {
		return
	}
	described := fmt.Sprintf("%s %+q", kind, n.Key)
	if len(*l) < namesListedMax && !slices.Contains(*l, described) {
		*l = append(*l, described)
	}
}

// addUnapplied adds the names in the log entries that the store lacks after a crash. This build would
// apply those entries to other slots than release 1.0.0.
func (l *nameList) addUnapplied(snap *storage.Snapshot, id uint32, log raftgroup.LogStore) error {
	if id == fsm.Meta {
		return nil
	}
	state, _, err := fsm.LoadState(snap, id)
	if err != nil {
		return err
	}
	return raftgroup.ScanCommands(log, state.Index, func(data []byte) error {
		if !bytes.Contains(data, op.Tag()) {
			return nil
		}
		entry, err := fsm.DecodeEntry(data)
		for _, batch := range entry.Batches {
			for _, o := range batch {
				l.addWritten(o)
			}
		}
		return err
	})
}

// addWritten adds the names that an operation of version 1 writes.
func (l *nameList) addWritten(o op.Op) {
	l.add(o.Target())
	if m := op.MultiOf(o); m != nil {
		for _, sub := range m.Ops {
			l.add(sub.Target())
		}
	}
	writes, _ := op.WritesOf(o)
	for i := range writes {
		l.add(writes[i].Name)
	}
}
