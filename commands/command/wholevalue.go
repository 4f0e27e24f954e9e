package command

import (
	"fmt"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/internal/state/collection"
	"kahuna/mvcc"
)

// TypeNames holds the replies of TYPE. op.Item has the type 0 for a string.
var TypeNames = [...]string{
	0: "string", mvcc.TypeString: "string",
	mvcc.TypeHash: "hash", mvcc.TypeList: "list", mvcc.TypeSet: "set", mvcc.TypeSortedSet: "zset",
}

func TypeName(kind mvcc.Type) string {
	if int(kind) >= len(TypeNames) {
		return TypeNames[0]
	}
	return TypeNames[kind]
}

// Omitted reports whether a read has left out the value of a collection because of its size.
func Omitted(kind mvcc.Type, value []byte) bool { return kind.IsCollection() && len(value) == 0 }

// OmittedText returns the error of KGET for a collection that is too large.
func OmittedText(r *op.Result) string {
	kind := mvcc.Type(r.Int)
	use := [...]string{mvcc.TypeHash: "HSCAN", mvcc.TypeList: "LRANGE", mvcc.TypeSet: "SSCAN", mvcc.TypeSortedSet: "ZRANGE"}[kind]
	return fmt.Sprintf("ERR the %s has %d bytes, too large to return as one value (limit %d bytes); read it with %s",
		TypeName(kind), r.Step, collection.FlatBytesMax, use)
}

// WriteTyped writes a whole value as the K commands return it: a string as is, a hash as by
// HGETALL, a list as by LRANGE, a set as by SMEMBERS, and a sorted set as a map from member to
// score in rank order. An omitted value is nil.
func WriteTyped(w *resp.Writer, kind mvcc.Type, value []byte) error {
	switch {
	case kind == 0 || kind == mvcc.TypeString:
		w.Bulk(value)
		return nil
	case !kind.IsCollection():
		return fmt.Errorf("%w: unknown value type %d; check whether a newer version wrote it", router.ErrFault, kind)
	case Omitted(kind, value):
		w.Null()
		return nil
	}
	all, err := collection.FlatStrings(value)
	if paired := kind == mvcc.TypeHash || kind == mvcc.TypeSortedSet; err == nil && paired && len(all)%2 != 0 {
		err = collection.ErrDamaged
	}
	if err != nil {
		return CorruptValue(err)
	}
	switch kind {
	case mvcc.TypeList:
		w.Array(len(all))
	case mvcc.TypeSet:
		w.Set(len(all))
	default:
		w.Map(len(all) / 2)
	}
	for i, s := range all {
		if kind == mvcc.TypeSortedSet && i%2 == 1 {
			w.Double(collection.FlatScore(s))
		} else {
			w.Bulk(s)
		}
	}
	return nil
}
