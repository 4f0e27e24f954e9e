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
// FLUSHDB ASYNC only when they are swept, so a key without a deletion there is also looked for at DeletedBy.
func (x *exporter) selectDeleted(ctx context.Context, page []version) ([]version, error) {
	deleted := page[:0]
	for _, v := range page {
		k := x.changes[v.key]
		last := k.removed
		if k.deletions == 0 {
			survives, err := x.survives(ctx, v.key)
			if err != nil {
				return nil, err
			}
			if survives {
				continue
			}
			last = k.written
		}
		if k.deletions > 1 {
			x.report.DeletedAgain.Add(v.key)
		}
		if last != 0 { // The listing has an earlier version.
			v = version{key: v.key, at: last}
		}
		deleted = append(deleted, v)
	}
	return deleted, nil
}

// survives reports whether a key exists at DeletedBy. The keys of the calls must ascend.
func (x *exporter) survives(ctx context.Context, key string) (_ bool, err error) {
	for err == nil {
		switch {
		case len(x.pending) > 0 && x.pending[0].Text >= key:
			return x.pending[0].Text == key, nil
		case len(x.pending) > 0:
			x.pending = x.pending[1:]
		case x.survivors.done:
			return false, nil
		default:
			x.pending, err = x.nextPage(ctx, &x.survivors, pageKeys, "KEYSONLY")
		}
	}
	return false, err
}
