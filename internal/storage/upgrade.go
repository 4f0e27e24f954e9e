package storage

import "kahuna/internal/op"

// Formats of the store:
//
//	1  no list of names
//	2  the list of names (names.go)
//
// The number under formatKey is what the content is of. It is raised in a batch after those that bring the content there, so that
// after a power cut, which leaves a prefix of the batches, the list is whole if the number says that there is one. The file FORMAT
// has it for programs that must not even open the store; it follows.

const (
	upgradeBatchKeys = 1000
	upgradeToldNames = 1 << 20 // after so many the log is told how far it is
)

// upgrade brings the content of a store from an older format to this one.
func (s *Store) upgrade(from int) error {
	log := s.faults.log
	log.Info().Int("from", from).Int("to", storedFormat).Msg("the store is brought to a newer format: its names are listed")
	if err := s.dropNames(); err != nil {
		return err
	}
	listed, err := s.listNames(func(n int) { log.Info().Int("names", n).Msg("listing the names of the store") })
	if err != nil {
		return err
	}
	b := s.NewBatch()
	defer b.Discard()
	b.Set(formatKey, []byte{storedFormat})
	if err := b.Commit(); err != nil {
		return err
	}
	log.Info().Int("names", listed).Int("format", storedFormat).Msg("the store has the newer format")
	return nil
}

// dropNames deletes a list that an upgrade had begun: a program of the older format may have changed the names since.
func (s *Store) dropNames() error {
	_, err := s.rewrite([]byte{byte(KindName)}, nil, func(b *Batch, key []byte) error {
		b.Delete(append([]byte(nil), key...))
		return nil
	})
	return err
}

// listNames puts all names of listed spaces into the list.
func (s *Store) listNames(told func(n int)) (n int, err error) {
	lo, _ := Bounds(KindCurrent, op.SpaceKey, op.Position{}, op.Position{})
	return s.rewrite(lo[:2], told, func(b *Batch, key []byte) error {
		name, err := NameOf(key)
		if err != nil {
			return &DamagedError{Reason: "a key of a current version can't be read"}
		}
		b.Set(name, []byte{nameFormat})
		return nil
	})
}

// rewrite calls fn for all keys with a prefix, with a batch, some at a time.
func (s *Store) rewrite(prefix []byte, told func(n int), fn func(b *Batch, key []byte) error) (n int, err error) {
	snap := s.Snapshot()
	defer snap.Close()
	b := s.NewBatch()
	defer func() { b.Discard() }()
	err = snap.Scan(prefix, PrefixEnd(nil, prefix), false, true, func(key, _ []byte) (bool, error) {
		if n++; told != nil && n%upgradeToldNames == 0 {
			told(n)
		}
		if err := fn(b, key); err != nil {
			return false, err
		}
		if b.Len() < upgradeBatchKeys && b.Bytes() < s.limits.batchBytes/2 {
			return true, nil
		}
		err := b.Commit()
		b = s.NewBatch()
		return err == nil, err
	})
	if err != nil {
		return n, err
	}
	return n, b.Commit()
}
