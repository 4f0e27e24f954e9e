package storage

import "kahuna/internal/op"

// Store formats:
//
//	1  no name index
//	2  name index (nameindex.go)
//
// The value of formatKey is the format of the content. An upgrade raises it in its last batch. A
// crash leaves a prefix of the batches, so the index is complete whenever the value says that it
// exists. The FORMAT file is updated afterwards; it stops older versions before they open Badger.

const (
	upgradeBatchKeys   = 1000
	upgradeLogInterval = 1 << 20 // names between progress messages
)

// upgrade converts the content from an older format to storedFormat.
func upgrade(s *Store, from int) error {
	log := s.fatal.log
	log.Info().Int("from", from).Int("to", storedFormat).Msg("upgrading the store format: building the name index")
	if err := dropNames(s); err != nil {
		return err
	}
	listed, err := listNames(s, func(n int) { log.Info().Int("names", n).Msg("building the name index") })
	if err != nil {
		return err
	}
	b := s.NewBatch()
	defer b.Discard()
	b.Set(formatKey, []byte{storedFormat})
	if err := b.Commit(); err != nil {
		return err
	}
	log.Info().Int("names", listed).Int("format", storedFormat).Msg("upgraded the store format")
	return nil
}

// dropNames deletes the index of an interrupted upgrade, because an older version may have changed
// the keys since.
func dropNames(s *Store) error {
	_, err := forEachKey(s, []byte{byte(KindName)}, nil, func(b *Batch, key []byte) error {
		b.Delete(append([]byte(nil), key...))
		return nil
	})
	return err
}

// listNames builds the name index and returns the number of names.
func listNames(s *Store, progress func(n int)) (n int, err error) {
	lo, _ := Bounds(KindCurrent, op.SpaceKey, op.Position{}, op.Position{})
	return forEachKey(s, lo[:2], progress, func(b *Batch, key []byte) error {
		name, err := NameIndexKey(key)
		if err != nil {
			return &DamagedError{Reason: "the key of a current record is malformed"}
		}
		b.Set(name, []byte{nameFormat})
		return nil
	})
}

// forEachKey calls fn for every key with a prefix, and commits what fn writes in batches of bounded
// size.
func forEachKey(s *Store, prefix []byte, progress func(n int), fn func(b *Batch, key []byte) error) (n int, err error) {
	snap := s.Snapshot()
	defer snap.Close()
	b := s.NewBatch()
	defer func() { b.Discard() }()
	err = snap.Scan(prefix, PrefixEnd(nil, prefix), false, true, func(key, _ []byte) (bool, error) {
		if n++; progress != nil && n%upgradeLogInterval == 0 {
			progress(n)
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

// ensureFormat upgrades the content to storedFormat if needed, then updates the FORMAT file.
func ensureFormat(s *Store) error {
	found, err := contentFormat(s)
	if err != nil {
		return err
	}
	if found < storedFormat {
		if err := upgrade(s, found); err != nil {
			return err
		}
	}
	said, err := readFormat(s.dir)
	if err != nil || said == storedFormat {
		return err
	}
	return writeFormat(s.dir)
}

// contentFormat returns the format of the content. It marks a new store with storedFormat.
func contentFormat(s *Store) (int, error) {
	value, ok, err := s.buffer.get(formatKey)
	switch {
	case err != nil:
		return 0, err
	case !ok:
		return storedFormat, s.writeThrough(run{newRunEntry(&write{key: formatKey, value: []byte{storedFormat}})})
	case len(value) != 1 || value[0] == 0:
		return 0, &DamagedError{Reason: "the stored format marker is invalid"}
	case value[0] > storedFormat:
		return 0, ErrNewerFormat{Found: int(value[0]), Known: storedFormat}
	}
	return int(value[0]), nil
}
