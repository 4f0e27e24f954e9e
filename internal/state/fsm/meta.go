package fsm

import (
	"encoding/binary"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// Key prefixes of the meta group's data.
const (
	metaTimestampBound byte = 1 // the timestamp oracle's upper bound
	// metaVersion holds the last version given to a metadata entry, and metaEntry prefixes the
	// entries. 2 and 3 are retired.
	metaVersion byte = 4
	metaEntry   byte = 5
)

const metaFormat = 1

// raiseTimestampBound raises the bound. It never lowers it.
func raiseTimestampBound(b mvcc.Batch, o *op.TimestampBound) (op.Result, error) {
	bound, err := TimestampBound(b)
	if err != nil {
		return op.Result{}, err
	}
	if o.Until > bound {
		bound = o.Until
		b.Set(storage.AppendMeta(nil, metaTimestampBound), binary.BigEndian.AppendUint64([]byte{metaFormat}, uint64(bound)))
	}
	return op.Result{Done: true, TS: bound}, nil
}

// TimestampBound reads the timestamp oracle's upper bound, or 0 if none was ever set.
func TimestampBound(r mvcc.Reader) (op.Timestamp, error) {
	v, ok, err := loadMeta(r, metaTimestampBound)
	if err != nil || !ok {
		return 0, err
	}
	if len(v) != 8 {
		return 0, mvcc.ErrDamaged
	}
	return op.Timestamp(binary.BigEndian.Uint64(v)), nil
}

func loadMeta(r mvcc.Reader, what byte) ([]byte, bool, error) {
	v, ok, err := r.Get(storage.AppendMeta(nil, what))
	if err != nil || !ok {
		return nil, false, err
	}
	if len(v) == 0 || v[0] != metaFormat {
		return nil, false, mvcc.ErrDamaged
	}
	return v[1:], true, nil
}
