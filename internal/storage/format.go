package storage

import "fmt"

// ensureFormat returns the format of the content, and marks a new store with baseFormat. The FORMAT
// file repeats the number, so that an older version stops before it opens Badger.
func ensureFormat(s *Store) (int, error) {
	value, ok, err := s.buffer.get(formatKey)
	switch {
	case err != nil:
		return 0, err
	case !ok:
		return baseFormat, s.writeFormatKey(baseFormat)
	case len(value) != 1 || value[0] == 0:
		return 0, &DamagedError{Reason: "the stored format marker is invalid"}
	case value[0] > newestFormat:
		return 0, ErrNewerFormat{Found: int(value[0]), Known: newestFormat}
	case value[0] < baseFormat:
		return 0, fmt.Errorf("the store has format %d, which is older than release 1.0.0; open it once with release 1.1.0", value[0])
	}
	return int(value[0]), nil
}

func (e *engine) writeFormatKey(format byte) error {
	return e.writeThrough(run{newRunEntry(&write{key: formatKey, value: []byte{format}})})
}
