package meta

import (
	"slices"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
)

// A crash takes the store back to its last checkpoint, and only a majority can tell the node which later entries of its
// log are committed. A node that restarts alone would therefore admit clients by rules that it had already replaced. The
// entries that decide who gets in are read with LocalDurable instead.

// The entries that decide who gets in.
const (
	UsersPrefix = "acl/"     // followed by a user's name; see package auth
	SettingsKey = "settings" // see package settings
)

// noteOpened records the entries with which the store was opened, which are durable. A node thus needs no checkpoint to
// start, which could wait for disk space.
func (s *Store) noteOpened() {
	snap := s.deps.Store.Snapshot()
	defer snap.Close()
	for _, prefix := range []string{UsersPrefix, SettingsKey} {
		entries, err := list(prefix, func(o op.Op) (op.Result, error) { return fsm.Read(snap, mvcc.Latest, o) })
		if err == nil {
			s.durable.Store(prefix, entries)
		}
	}
}

// LocalDurable is like Local, but no crash or power failure takes the replica back to a state before the result. It waits
// for a checkpoint of the store if the entries have changed since the last call.
func (s *Store) LocalDurable(prefix string) ([]Entry, error) {
	entries, err := s.Local(prefix)
	if err != nil {
		return nil, err
	}
	sameVersion := func(a, b Entry) bool { return a.Key == b.Key && a.Version == b.Version }
	if last, known := s.durable.Load(prefix); known && slices.EqualFunc(entries, last.([]Entry), sameVersion) {
		return entries, nil
	}
	if err := s.deps.Store.Checkpoint(nil); err != nil {
		return nil, err
	}
	s.durable.Store(prefix, entries)
	return entries, nil
}
