package fsm

import (
	"slices"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// countFromCounters answers a Count or CountDatabase without a scan. ok is false if it cannot.
func (m *Machine) countFromCounters(r mvcc.Reader, at op.Timestamp, o op.Op) (n int64, ok bool, err error) {
	s := m.state.Load()
	current := at == mvcc.Latest && s.Intents == 0
	switch o := o.(type) {
	case *op.CountDatabase:
		if o.Space != op.SpaceKey {
			break
		}
		if at != mvcc.Latest && o.AllowExpired {
			return countKeysAt(r, m.id, at, o)
		}
		return s.visibleKeys()[o.DB%op.Databases], current && s.hasCounters(&o.Count), nil
	case *op.Count:
		if !current || !s.hasCounters(o) {
			break
		}
		if o.Space != op.SpaceKey {
			return s.Live[o.Space], true, nil
		}
		for _, keys := range s.visibleKeys() {
			n += keys
		}
		return n, true, nil
	}
	return 0, false, nil
}

// hasCounters reports whether the live key counters are complete and cover exactly the range of c.
func (s *State) hasCounters(c *op.Count) bool {
	complete := !s.Uncounted && !s.Flushes.Uncounted
	return complete && int(c.Space) < spaces && Compare(c.From, s.From) == 0 && Compare(c.To, s.To) == 0
}

// countKeysAt corrects the counter in r by the keys that have changed after a timestamp.
func countKeysAt(r mvcc.Reader, id uint32, at op.Timestamp, o *op.CountDatabase) (n int64, ok bool, err error) {
	s, found, err := LoadState(r, id)
	flushedSince := slices.ContainsFunc(s.Flushes.Pending, func(f mvcc.Flush) bool { return f.At > at })
	if err != nil || !found || flushedSince || !s.hasCounters(&o.Count) {
		return 0, false, err
	}
	floor, complete, err := storage.ChangeFloor(r)
	if err != nil || !complete || at < floor {
		return 0, false, err
	}
	if s.Intents > 0 {
		if err := mvcc.CheckIntents(r, o.Space, o.From, o.To, o.DB.Prefix(), at); err != nil {
			return 0, false, err
		}
	}
	added, err := mvcc.KeysAddedSince(r, at, func(key []byte) bool {
		return op.DatabaseOf(key) == o.DB && InRange(key, o.From, o.To)
	})
	return s.visibleKeys()[o.DB%op.Databases] - added, true, err
}
