package storage

import "fmt"

// ensureFormat checks that the content has storedFormat, and marks a new store with it. The FORMAT
// file repeats the number, so that an older version stops before it opens Badger.
func ensureFormat(s *Store) error {
	value, ok, err := s.buffer.get(formatKey)
	switch {
	case err != nil:
		return err
	case !ok:
		return s.writeThrough(run{newRunEntry(&write{key: formatKey, value: []byte{storedFormat}})})
	case len(value) != 1 || value[0] == 0:
		return &DamagedError{Reason: "the stored format marker is invalid"}
	case value[0] > storedFormat:
		return ErrNewerFormat{Found: int(value[0]), Known: storedFormat}
	case value[0] < storedFormat:
		return fmt.Errorf("the store has format %d, which is older than release 1.0.0; open it once with release 1.1.0", value[0])
	}
	return nil
}
