package kvcopy

import (
	"context"

	"kahuna/internal/app/remote"
	"kahuna/internal/op"
)

// keyChanges sums up what the change feed says about a key. A timestamp of 0 stands for the version at ExportOptions.At.
type keyChanges struct {
	// written is the timestamp of the last write, and removed that of the version which the last deletion has removed.
	written, removed op.Timestamp
	deletions        int
}

// loadChanges reads the change feed from At to DeletedBy.
func (x *exporter) loadChanges(ctx context.Context) error {
	x.changes = map[string]keyChanges{}
	for position := x.At; position < x.DeletedBy; {
		next, page, err := x.conns[0].Page(ctx, "KCHANGES", x.Prefix, "SINCE", decimal(position), "KEYSONLY", "META")
		if err != nil {
			return err
		}
		for i := range page {
			key, timestamp, event := page[i].Field("key"), page[i].Field("timestamp"), page[i].Field("event")
			if key == nil || timestamp == nil || event == nil {
				return remote.Malformed("KCHANGES")
			}
			if at := op.Timestamp(timestamp.Int); at <= x.DeletedBy {
				x.changes[key.Text] = x.changes[key.Text].after(event.Text, at)
			}
		}
		position = op.Timestamp(next.Int)
	}
	return nil
}

// after returns the sum with a further event.
func (k keyChanges) after(event string, at op.Timestamp) keyChanges {
	switch event {
	case "set":
		k.written = at
	case "delete":
		k.removed = k.written
		k.deletions++
	}
	return k
}

// selectDeleted returns the keys of a page that were deleted, each in its last version. The feed reports the keys of
// FLUSHDB ASYNC only when they are swept, so a key without a deletion there is also looked up at DeletedBy.
func (x *exporter) selectDeleted(ctx context.Context, page []version) (deleted []version, err error) {
	var lookups []version
	for _, v := range page {
		if x.changes[v.key].deletions == 0 {
			lookups = append(lookups, version{key: v.key, at: x.DeletedBy})
		}
	}
	exists := func(key string, at op.Timestamp) []string { return []string{"KEXISTS", key, "ASOF", decimal(at)} }
	if err := x.read(ctx, lookups, exists); err != nil {
		return nil, err
	}
	gone := map[string]bool{}
	for _, v := range lookups {
		if v.reply.Err() == nil {
			gone[v.key] = v.reply.Int == 0
		} else if err := x.checkReadable(ctx, &v); err != nil { // A key with a lost value existed.
			return nil, err
		}
	}
	for _, v := range page {
		switch k := x.changes[v.key]; {
		case k.deletions > 0:
			deleted = append(deleted, version{key: v.key, at: max(k.removed, x.At)})
			if k.deletions > 1 {
				x.report.DeletedAgain.Add(v.key)
			}
		case gone[v.key]:
			deleted = append(deleted, version{key: v.key, at: max(k.written, x.At)})
		}
	}
	return deleted, nil
}
