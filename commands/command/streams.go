package command

import (
	"fmt"

	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/internal/state/collection"
	"kahuna/internal/state/streams"
)

// streamKeys returns the indexes of the first and last key of XREAD or XREADGROUP. It skips the
// arguments of options as the parser does, because a group may be named STREAMS.
func streamKeys(args [][]byte) (first, last int) {
	for i := 1; i < len(args); i++ {
		switch a := args[i]; {
		case EqualFold(a, "STREAMS"):
			return i + 1, i + (len(args)-i-1)/2
		case EqualFold(a, "GROUP"):
			i += 2
		case EqualFold(a, "COUNT"), EqualFold(a, "BLOCK"):
			i++
		}
	}
	return 1, 0
}

// WriteStreamEntry writes an entry as XRANGE does. A deleted entry has nil for its fields.
func WriteStreamEntry(w *resp.Writer, e op.StreamEntry) error {
	fields, err := collection.FlatStrings(e.Fields)
	w.Array(2)
	w.BulkString(e.ID.String())
	if len(fields) == 0 {
		w.NullArray()
	} else {
		WriteItems(w, fields)
	}
	return CorruptValue(err)
}

// writeFlatStream writes the strings of a stream's flat encoding as XRANGE does.
func writeFlatStream(w *resp.Writer, all [][]byte) error {
	w.Array(len(all) / 2)
	for i := 0; i < len(all); i += 2 {
		id, ok := streams.DecodeID(all[i])
		if !ok || i+1 == len(all) {
			return CorruptValue(collection.ErrDamaged)
		}
		if err := WriteStreamEntry(w, op.StreamEntry{ID: id, Fields: all[i+1]}); err != nil {
			return err
		}
	}
	return nil
}

const errGroupNeedsKey = "ERR The XGROUP subcommand requires the key to exist. " +
	"Note that for CREATE you may want to use the MKSTREAM option to create an empty stream automatically."

// missingStreamText returns Redis's reply to a stream operation whose key or group is missing, or "".
func missingStreamText(s op.Status, o op.Op) string {
	if s != op.NotFound && s != op.NoGroup {
		return ""
	}
	key := QuoteArg(o.Target().Key, quotedNameBytes)
	either := func(group []byte) string {
		return fmt.Sprintf("NOGROUP No such key '%s' or consumer group '%s'", key, quoteGroup(group))
	}
	one := func(noKey string, group []byte) string {
		if s == op.NotFound {
			return noKey
		}
		return fmt.Sprintf("NOGROUP No such consumer group '%s' for key name '%s'", quoteGroup(group), key)
	}
	const reading = " in XREADGROUP with GROUP option"
	switch o := o.(type) {
	case *op.StreamSetID, *op.StreamInfo, *op.GroupList:
		return ErrNoSuchKey
	case *op.GroupCreate, *op.GroupDestroy:
		return errGroupNeedsKey
	case *op.GroupSetID:
		return one(errGroupNeedsKey, o.Group)
	case *op.ConsumerCreate:
		return one(errGroupNeedsKey, o.Group)
	case *op.ConsumerDelete:
		return one(errGroupNeedsKey, o.Group)
	case *op.ConsumerList:
		return one(ErrNoSuchKey, o.Group)
	case *op.GroupRead:
		return either(o.Group) + reading
	case *op.GroupProbe:
		return either(o.Group) + reading
	case *op.GroupClaim:
		return either(o.Group)
	case *op.GroupAutoClaim:
		return either(o.Group)
	case *op.GroupPending:
		return either(o.Group)
	case *op.GroupSummary:
		return either(o.Group)
	}
	return ""
}

// quotedNameBytes limits a key or group in an error of a stream command.
const quotedNameBytes = 1024

func quoteGroup(name []byte) string { return OneLine(string(name[:min(len(name), quotedNameBytes)])) }
