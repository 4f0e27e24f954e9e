package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/locks"
)

// timestampMargin is how far above the old cluster's possible timestamps the new cluster starts.
const timestampMargin = 10 * time.Second

// batchBytes is the approximate size of one write batch.
const batchBytes = 1 << 20

// Progress is the progress of a restore.
type Progress struct {
	Names     int64
	Read, All int64 // The bytes read and the total size of the files.
}

// Restored counts the contents of a restored cluster.
type Restored struct{ Keys, Sequences, Locks int64 }

// Load restores an empty single-node cluster from a full backup and the incremental backups that
// follow it, in order. It calls progress periodically.
func Load(ctx context.Context, n Node, paths []string, progress func(Progress)) (r Restored, err error) {
	l := loader{n: n, progress: progress, locks: map[string]op.Row{}, leases: map[string]op.Row{}, holders: map[string]map[string][]byte{}}
	defer func() {
		for _, f := range l.files {
			err = errors.Join(err, f.Close())
		}
	}()
	if err := l.open(paths); err != nil {
		return r, err
	}
	if err := n.TSO().Advance(l.files.startTimestamp(time.Now())); err != nil {
		return r, err
	}
	if _, err := n.Router().Now(ctx, 1); err != nil { // This makes the advance durable.
		return r, err
	}
	for _, f := range l.files {
		rows := func(rows []op.Row) error { return l.rows(ctx, f, rows) }
		entry := func(d *metaEntry) error { return l.metaEntry(ctx, f, d) }
		if err := f.contents(rows, entry); err != nil {
			return r, err
		}
		l.before += f.Bytes
	}
	if err := l.finish(ctx); err != nil {
		return r, err
	}
	if err := n.GC().History().Begin(ctx); err != nil {
		return r, err
	}
	return l.count(ctx)
}

type loader struct {
	n        Node
	files    files
	progress func(Progress)
	at       Progress
	now      op.Timestamp
	before   int64                        // The size of the files before the current one.
	locks    map[string]op.Row            // Locks by name. They are written last, which starts their leases.
	leases   map[string]op.Row            // Leases by key. They follow the locks, so that none ends before its names exist.
	holders  map[string]map[string][]byte // The values of holder records, by lock and owner.
	batch    []op.Op
	bytes    int
}

type files []*File

// open opens all files and checks that each is based on the previous one.
func (l *loader) open(paths []string) error {
	var last op.Timestamp
	for _, path := range paths {
		f, err := Open(path)
		if err != nil {
			return err
		}
		l.files = append(l.files, f)
		switch {
		case f.Since != last && f.Since == 0:
			return f.errorf("this is a full backup, so it must be the first file")
		case f.Since != last && last == 0:
			return f.errorf("this is an incremental backup based on backup %d; list that backup's file first", f.Since)
		case f.Since != last:
			return f.errorf("this backup is based on backup %d, but the previous file is backup %d", f.Since, last)
		}
		last = f.ID
		l.at.All += f.Bytes
	}
	return nil
}

// startTimestamp returns a timestamp above all that the old cluster can have allocated by now. It
// assumes that the TSO stayed as far ahead of the wall clock as it was at the last backup.
func (fs files) startTimestamp(now time.Time) op.Timestamp {
	last := fs[len(fs)-1]
	ahead := max(0, last.ID.UnixMilli()-last.WallMilli)
	return max(last.ID, op.FromUnixMilli(now.UnixMilli()+ahead)).Add(timestampMargin.Milliseconds())
}

func (l *loader) rows(ctx context.Context, f *File, rows []op.Row) (err error) {
	if l.now, err = l.n.Router().Now(ctx, 1); err != nil {
		return err
	}
	for i := range rows {
		r := &rows[i]
		if r.ExpireAt > 0 && r.ExpireAt <= l.now {
			r.Deleted, r.Value = true, nil
		}
		switch r.Name.Space {
		case op.SpaceLock:
			l.locks[string(r.Name.Key)] = *r
		case op.SpaceLease:
			l.leases[string(r.Name.Key)] = *r
		case op.SpaceHold:
			l.keepHolder(r)
		default:
			if err := l.add(ctx, &op.Import{Row: *r}); err != nil {
				return err
			}
		}
	}
	l.at.Read = l.before + f.done
	l.progress(l.at)
	return nil
}

// keepHolder keeps a holder record until finish writes its lock.
func (l *loader) keepHolder(r *op.Row) {
	name := string(r.Name.Key)
	if r.Deleted {
		delete(l.holders[name], string(r.Name.Sub))
		return
	}
	if l.holders[name] == nil {
		l.holders[name] = map[string][]byte{}
	}
	l.holders[name][string(r.Name.Sub)] = r.Value
}

// add appends an operation to the batch, and flushes the batch when it is full.
func (l *loader) add(ctx context.Context, o op.Op) error {
	l.batch = append(l.batch, o)
	l.bytes += op.Size(o)
	if row, ok := o.(*op.Import); !ok || !row.Deleted {
		l.at.Names++
	}
	if l.bytes < batchBytes {
		return nil
	}
	return l.flush(ctx)
}

func (l *loader) flush(ctx context.Context) error {
	for i, out := range l.n.Router().Do(ctx, l.batch) {
		if row, ok := l.batch[i].(*op.Import); ok && out.Err == nil && out.Status == op.TooLarge {
			out = l.deleteAndImport(ctx, row)
		}
		if out.Err != nil {
			return out.Err
		}
		if !out.Done {
			return fmt.Errorf("%w: restoring key %q failed with status %d", router.ErrFault, l.batch[i].Target().Key, out.Status)
		}
	}
	l.batch, l.bytes = l.batch[:0], 0
	return nil
}

// deleteAndImport deletes the value from an earlier backup before it writes the row. Replacing one
// maximum-size value with another under a long key exceeds what one log entry may write. Such a row
// is the last of its batch, so the order is preserved.
func (l *loader) deleteAndImport(ctx context.Context, o *op.Import) op.Outcome {
	gone := &op.Import{Row: op.Row{Name: o.Name, Type: o.Type, Rev: o.Rev - 1, Deleted: true}}
	out := l.n.Router().Do(ctx, []op.Op{gone, o})
	if out[0].Err != nil {
		return out[0]
	}
	return out[1]
}

// metaEntry restores an entry of the meta store, from the last file only. Every file holds all
// entries, so one that appears only in an earlier file has been deleted.
func (l *loader) metaEntry(ctx context.Context, f *File, d *metaEntry) error {
	if f != l.files[len(l.files)-1] {
		return nil
	}
	return l.n.Meta().Change(ctx, d.Key, func([]byte) ([]byte, error) { return d.Value, nil })
}

// finish writes the locks and the leases.
func (l *loader) finish(ctx context.Context) error {
	for _, r := range l.locks {
		if r.Deleted {
			continue
		}
		ops, err := locks.RestoreOps(r, l.holders[string(r.Name.Key)])
		for i := 0; i < len(ops) && err == nil; i++ {
			err = l.add(ctx, ops[i])
		}
		if err != nil {
			return err
		}
	}
	for _, r := range l.leases {
		if err := l.add(ctx, &op.Import{Row: r}); err != nil {
			return err
		}
	}
	return l.flush(ctx)
}

// count counts the restored keys, sequences and locks.
func (l *loader) count(ctx context.Context) (Restored, error) {
	out := l.n.Router().Do(ctx, []op.Op{&op.Count{Space: op.SpaceKey}, &op.Count{Space: op.SpaceSeq}, &op.Count{Space: op.SpaceLock}})
	return Restored{out[0].Int, out[1].Int, out[2].Int}, errors.Join(out[0].Err, out[1].Err, out[2].Err)
}
