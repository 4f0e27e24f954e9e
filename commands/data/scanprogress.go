package data

import (
	"context"

	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/internal/redis/cursor"
)

// A scan reads a slot or a collection in byte order. Names that keep arriving ahead of the cursor, such as rising IDs,
// would therefore keep it from ending. But a scan has to return only the names that exist throughout, and all of those
// exist at any one time during it. A long scan records such a time, and then regularly skips to the next name that
// existed at that time. Those names are finite, so the scan ends. Its pages still show the current state.

// pagesPerSkip is the number of pages between two skips, each of which costs a read.
const pagesPerSkip = 16

// nextNameFunc returns the first name at or after from in the state that past reads. It returns nil if there is none.
type nextNameFunc func(past *command.Call, from op.Position) ([]byte, error)

// skipNewNames advances at over names that did not exist throughout the scan, if a skip is due. It reports whether
// only such names remain in the slot or collection.
func skipNewNames(ctx context.Context, c *command.Call, at *cursor.Position, nextName nextNameFunc) (ended bool) {
	if at.Pages == 0 || at.Pages%pagesPerSkip != 0 {
		return false
	}
	// A transaction sees its own writes and an earlier snapshot, so no committed state need have all its names.
	if at.Seen == 0 && c.InTxn {
		return false
	}
	doer, seen, err := c.Backend.Snapshot(ctx, at.Seen)
	var name []byte
	if err == nil && at.Seen != 0 {
		name, err = nextName(&command.Call{Client: c.Client, Doer: doer}, at.Position)
		ended = name == nil
	}
	if err != nil { // That state may have been collected. The next skip records another time.
		at.Seen = 0
		return false
	}
	at.Seen = seen
	if name != nil {
		at.Name = name
	}
	return ended
}

// nextElement returns the nextNameFunc of a collection.
func nextElement(ctx context.Context, o op.ScanElements) nextNameFunc {
	return func(past *command.Call, from op.Position) ([]byte, error) {
		o.From, o.Count = from.Name, 1
		res, err := past.One(ctx, &o)
		if err != nil {
			return nil, err
		}
		all, err := elementsOf(res)
		if len(all) == 0 {
			return nil, err
		}
		return all[0], nil
	}
}

// nextInSlot returns the nextNameFunc of a scan of keys, locks, sequences or leases.
func nextInSlot(ctx context.Context, space op.Space, prefix []byte) nextNameFunc {
	return func(past *command.Call, from op.Position) ([]byte, error) {
		res, err := past.One(ctx, &op.Scan{Space: space, Prefix: prefix, From: from, To: slotAfter(from.Slot), Limit: 1, MaxBytes: command.PageBytesMax})
		switch {
		case err != nil:
			return nil, err
		case len(res.Items) > 0:
			return res.Items[0].Key, nil
		case res.Next != nil: // The read has reached its limit of work.
			return from.Name, nil
		}
		return nil, nil
	}
}
