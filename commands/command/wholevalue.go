package command

import (
	"fmt"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/internal/state/collection"
)

// ReadValue returns a read of a key's value that omits a collection above flatBytesMax.
func ReadValue(key []byte, flatBytesMax uint32) *op.GetRaw {
	return &op.GetRaw{Key: key, Values: true, FlatBytesMax: flatBytesMax}
}

// ReadString is ReadValue for a command that needs only the type and size of a collection.
func ReadString(key []byte) *op.GetRaw { return ReadValue(key, 1) }

// Omitted reports whether a read has left out the value of a collection because of its size.
func Omitted(kind op.Type, value []byte) bool { return kind.IsCollection() && len(value) == 0 }

// OmittedText returns the error of KGET for a collection that is too large.
func OmittedText(r *op.Result) string {
	key := r.Key()
	return fmt.Sprintf("ERR the %s has %d bytes, too large to return as one value (limit %d bytes); read it with %s",
		key.Type.Info().Name, key.OmittedBytes, collection.FlatBytesMax, key.Type.Info().ReadInParts)
}

// WriteTyped writes a whole value as the K commands return it: a string as is, a hash as by
// HGETALL, a list as by LRANGE, a set as by SMEMBERS, a stream as by XRANGE, and a sorted set as a map
// from member to score in rank order. An omitted value is nil.
func WriteTyped(w *resp.Writer, kind op.Type, value []byte) error {
	switch {
	case kind == 0 || kind == op.TypeString:
		w.Bulk(value)
		return nil
	case !kind.IsCollection():
		return fmt.Errorf("%w: unknown value type %d; check whether a newer version wrote it", router.ErrFault, kind)
	case Omitted(kind, value):
		w.Null()
		return nil
	}
	all, err := collection.FlatStrings(value)
	shape := kind.Info().Shape
	if paired := shape == op.ShapeFields || shape == op.ShapeScores; err == nil && paired && len(all)%2 != 0 {
		err = collection.ErrDamaged
	}
	if err != nil {
		return CorruptValue(err)
	}
	switch shape {
	case op.ShapeEntries:
		return writeFlatStream(w, all)
	case op.ShapeList:
		w.Array(len(all))
	case op.ShapeSet:
		w.Set(len(all))
	default:
		w.Map(len(all) / 2)
	}
	for i, s := range all {
		if shape == op.ShapeScores && i%2 == 1 {
			w.Double(collection.FlatScore(s))
		} else {
			w.Bulk(s)
		}
	}
	return nil
}
