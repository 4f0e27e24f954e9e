package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	cluster "kahuna/internal/cluster/node"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// clockMargin is how far above what the old cluster can have given out the new one's clock begins.
const clockMargin = 10 * time.Second

// batchBytes is about how much is written at a time.
const batchBytes = 1 << 20

// Progress is how far a restore is.
type Progress struct {
	Names     int64
	Read, All int64 // bytes of the files
}

// Restored tells what a cluster has that was made from backups.
type Restored struct{ Keys, Sequences, Locks int64 }

// Load fills a cluster of one node, in which there is nothing yet, from a backup of everything and those that go on from it, in their order.
// tell is told of the progress now and then.
func Load(ctx context.Context, n *cluster.Node, paths []string, tell func(Progress)) (r Restored, err error) {
	l := loader{n: n, tell: tell, locks: map[string]op.Row{}}
	defer func() {
		for _, f := range l.files {
			err = errors.Join(err, f.Close())
		}
	}()
	if err := l.open(paths); err != nil {
		return r, err
	}
	if err := n.AdvanceClock(ctx, l.files.above(time.Now())); err != nil {
		return r, err
	}
	for _, f := range l.files {
		if err := f.contents(func(rows []op.Row) error { return l.rows(ctx, f, rows) }, func(d *document) error { return l.document(ctx, f, d) }); err != nil {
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
	n      *cluster.Node
	files  files
	tell   func(Progress)
	at     Progress
	now    op.Timestamp
	before int64             // bytes of the files before the one that is read
	locks  map[string]op.Row // by name: they are written last, for their leases begin then
	batch  []op.Op
	bytes  int
}

type files []*File

// open opens all files and sees that each goes on from the one before.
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
			return f.wrong("it has everything, so it must come first, without others before it")
		case f.Since != last && last == 0:
			return f.wrong("it only has what was written since the backup %d: name that one's file before it", f.Since)
		case f.Since != last:
			return f.wrong("it goes on from the backup %d, and not from %d, which comes before it here", f.Since, last)
		}
		last = f.ID
		l.at.All += f.Bytes
	}
	return nil
}

// above is a timestamp at or above all that the old cluster can have given out by now: its clock was about as far ahead of the wall clock
// as when the last backup was made.
func (fs files) above(now time.Time) op.Timestamp {
	last := fs[len(fs)-1]
	ahead := max(0, last.ID.UnixMilli()-last.WallMilli)
	return max(last.ID, op.FromUnixMilli(now.UnixMilli()+ahead)).Add(clockMargin.Milliseconds())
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
		if r.Name.Space == op.SpaceLock {
			l.locks[string(r.Name.Key)] = *r
			continue
		}
		if err := l.add(ctx, r); err != nil {
			return err
		}
	}
	l.at.Read = l.before + f.done
	l.tell(l.at)
	return nil
}

// add puts a row into the batch, which is written when it is large enough.
func (l *loader) add(ctx context.Context, r *op.Row) error {
	l.batch = append(l.batch, &op.Import{Row: *r})
	l.bytes += op.RowSize(r)
	if !r.Deleted {
		l.at.Names++
	}
	if l.bytes < batchBytes {
		return nil
	}
	return l.flush(ctx)
}

func (l *loader) flush(ctx context.Context) error {
	for i, out := range l.n.Router().Do(ctx, l.batch) {
		if out.Err == nil && out.Status == op.TooLarge {
			out = l.inSteps(ctx, l.batch[i].(*op.Import))
		}
		if out.Err != nil {
			return out.Err
		}
		if !out.Done {
			return fmt.Errorf("%w: %q was not written (status %d)", router.ErrFault, l.batch[i].Target().Key, out.Status)
		}
	}
	l.batch, l.bytes = l.batch[:0], 0
	return nil
}

// inSteps deletes what an earlier backup had of a name, and then writes the row: to replace one of the largest values by another is more than an
// entry may write when the name is long too. A row of that size is the last one of its batch, so the order stays.
func (l *loader) inSteps(ctx context.Context, o *op.Import) op.Outcome {
	gone := &op.Import{Row: op.Row{Name: o.Name, Type: o.Type, Rev: o.Rev - 1, Deleted: true}}
	out := l.n.Router().Do(ctx, []op.Op{gone, o})
	if out[0].Err != nil {
		return out[0]
	}
	return out[1]
}

// document writes a document of the last file. Each file has all that there were, so one that is only in an earlier one was deleted since.
func (l *loader) document(ctx context.Context, f *File, d *document) error {
	if f != l.files[len(l.files)-1] {
		return nil
	}
	return l.n.Meta().Change(ctx, d.Key, func([]byte) ([]byte, error) { return d.Value, nil })
}

// finish writes the locks.
func (l *loader) finish(ctx context.Context) error {
	for _, r := range l.locks {
		if r.Deleted {
			continue
		}
		if err := l.add(ctx, &r); err != nil {
			return err
		}
	}
	return l.flush(ctx)
}

// count tells what there is now.
func (l *loader) count(ctx context.Context) (Restored, error) {
	out := l.n.Router().Do(ctx, []op.Op{&op.Count{Space: op.SpaceKey}, &op.Count{Space: op.SpaceSeq}, &op.Count{Space: op.SpaceLock}})
	return Restored{out[0].Int, out[1].Int, out[2].Int}, errors.Join(out[0].Err, out[1].Err, out[2].Err)
}
