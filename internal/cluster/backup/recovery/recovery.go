// Package recovery salvages a cluster that has lost a majority of its replicas. It reads the data
// directories that survive and produces a full backup, from which package backup restores a new
// cluster.
//
//  1. Each directory is copied, because opening a store or a log changes it.
//  2. Every replica applies its whole log. The last entries may not have been committed, but a
//     follower may also hold an acknowledged write without knowing that it was committed.
//  3. For each range of keys, the newest replica is chosen (ranges.go).
//  4. The replicas end at different times, so one may lack its part of a transaction that another
//     has committed. Transactions are completed where the intents survive. Otherwise all ranges are
//     read at a timestamp before the first incomplete one (transactions.go).
package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"kahuna/internal/cluster/backup"
	"kahuna/internal/cluster/backup/archive"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
)

// ErrMissing reports that a part of the cluster has no surviving replica.
var ErrMissing = errors.New("no surviving replica")

// ErrUnverified reports that the logs cannot show whether a range was idle or lacks writes.
var ErrUnverified = errors.New("the recovered data may contain half a transaction")

// Options configure a recovery.
type Options struct {
	Dirs []string // The surviving data directories, which no server may be using.
	// Scratch is a directory for their copies, which Salvage creates and removes.
	Scratch string
	// AllowMissing leaves a range without a surviving replica empty instead of failing, and accepts a
	// replica that has lost records or its log, or that may lack its part of a transaction.
	AllowMissing bool
	// WholeTransactions drops all writes that could belong to an incomplete transaction, also without
	// evidence that they do.
	WholeTransactions bool
	// Meta selects the entries of the meta store to recover. If no replica of the meta group survives,
	// MetaIfLost takes their place. Both may be nil.
	Meta       archive.MetaSelector
	MetaIfLost []archive.MetaEntry
	// BoundAhead is the tso.Config.BoundAhead of the old cluster, or 0 for the default.
	BoundAhead time.Duration
}

// recovery is the state that can be salvaged from a set of data directories.
type recovery struct {
	o         Options
	survivors []*survivor
	meta      *replica // It is nil if no replica of the meta group survives.
	ranges    ranges
	// end is above all timestamps that the survivors know of.
	end op.Timestamp
	// cut is the timestamp at which the ranges are read, or 0 if nothing has to be left out.
	cut                op.Timestamp
	completed, aborted int // The transactions whose intents were resolved.
	// unverified are the ranges that may lack their part of a recovered transaction.
	unverified ranges
}

// Salvage writes what can be recovered from the directories to w, as a full backup.
func Salvage(ctx context.Context, o Options, w io.Writer) (report Report, err error) {
	r := &recovery{o: o}
	defer func() {
		for _, s := range r.survivors {
			err = errors.Join(err, s.close())
		}
		err = errors.Join(err, os.RemoveAll(o.Scratch))
	}()
	if err := r.open(ctx); err != nil {
		return report, err
	}
	return r.report(), r.writeBackup(ctx, w)
}

// open copies the directories and determines what to recover.
func (r *recovery) open(ctx context.Context) error {
	var replicas []*replica
	for i, dir := range r.o.Dirs {
		s := &survivor{dir: dir}
		r.survivors = append(r.survivors, s)
		if err := s.open(ctx, filepath.Join(r.o.Scratch, fmt.Sprint(i)), r.o.AllowMissing); err != nil {
			return fmt.Errorf("%s: %w", dir, err)
		}
		if first := r.survivors[0]; s.cluster != first.cluster {
			return fmt.Errorf("%s belongs to cluster %s, but %s to cluster %s; name the directories of one cluster", dir, s.cluster, first.dir, first.cluster)
		}
		replicas, r.end = append(replicas, s.replicas...), max(r.end, s.bound)
	}
	for _, rep := range replicas {
		r.end = max(r.end, rep.state.Last)
		if rep.id == fsm.Meta && (r.meta == nil || compareLogs(rep, r.meta) > 0) {
			r.meta = rep
		}
	}
	var state *placement.State
	if r.meta != nil {
		state = r.meta.survivor.clusterState()
	}
	for _, rep := range replicas {
		rep.complete = isNewest(rep, replicas) && intersectsEveryQuorum(rep, replicas, state)
	}
	r.ranges = chooseReplicas(slices.DeleteFunc(replicas, func(rep *replica) bool { return rep.id == fsm.Meta }))
	if missing := r.missing(); len(missing) > 0 && !r.o.AllowMissing {
		return fmt.Errorf("%w for %s", ErrMissing, strings.Join(missing, ", and for "))
	}
	if err := r.checkCounts(); err != nil {
		return err
	}
	if err := r.resolveTransactions(ctx); err != nil {
		return err
	}
	return cmp.Or(r.checkCut(), r.checkVerified())
}

// checkVerified returns an error if a range is unverified, unless AllowMissing accepts that.
func (r *recovery) checkVerified() error {
	if len(r.unverified) == 0 || r.o.AllowMissing {
		return nil
	}
	rg := slices.MinFunc(r.unverified, func(a, b *keyRange) int { return cmp.Compare(a.replica.state.Last, b.replica.state.Last) })
	return fmt.Errorf("%w: partition %d (%s) in %s was either idle or behind after %s", ErrUnverified,
		rg.replica.id, rg, rg.replica.survivor.dir, archive.FormatTime(rg.replica.state.Last))
}

// checkCounts returns an error if a chosen replica has lost keys, locks or sequences. With AllowMissing it
// only reports the loss.
func (r *recovery) checkCounts() error {
	checked := map[*replica]bool{}
	for _, rg := range r.ranges.present() {
		rep, s := rg.replica, rg.replica.survivor
		if checked[rep] {
			continue
		}
		checked[rep] = true
		snap := s.store.Snapshot()
		err := fsm.CheckCounts(snap, rep.id)
		snap.Close()
		switch {
		case err == nil:
		case !errors.Is(err, fsm.ErrMiscounted):
			return fmt.Errorf("%s: partition %d: %w; leave this directory out", s.dir, rep.id, err)
		case !r.o.AllowMissing:
			return fmt.Errorf("%s: partition %d: %w; leave this directory out, or pass --allow-missing-ranges to recover the rest", s.dir, rep.id, err)
		default:
			rep.complete = false
			s.warnings = append(s.warnings, fmt.Sprintf("LOST: records of partition %d in %s (%v).", rep.id, s.dir, err))
		}
	}
	return nil
}

// checkCut returns an error if a range no longer has the history to be read at the cut.
func (r *recovery) checkCut() error {
	for _, rg := range r.ranges.present() {
		if r.cut > 0 && r.cut < rg.replica.state.Safe {
			oldest := slices.MinFunc(r.survivors, func(a, b *survivor) int { return cmp.Compare(a.bound, b.bound) })
			return fmt.Errorf("some ranges end at %s, but %s in %s has no history before %s, so no state is free of half transactions; "+
				"restore a backup, or leave out the oldest directory (%s)",
				archive.FormatTime(r.cut), rg, rg.replica.survivor.dir, archive.FormatTime(rg.replica.state.Safe), oldest.dir)
		}
	}
	return nil
}

func (r *recovery) writeBackup(ctx context.Context, w io.Writer) error {
	header := archive.Header{ID: r.end, Cluster: r.survivors[0].cluster, WallMilli: r.wallMilli()}
	for _, rg := range r.ranges.present() {
		header.ClusterVersion = max(header.ClusterVersion, rg.replica.state.Version)
	}
	e, err := archive.NewEncoder(header, "")
	if err != nil {
		return err
	}
	if err := r.addMeta(e); err != nil {
		return err
	}
	for _, rg := range r.ranges.present() {
		read := func(_ context.Context, o op.Op) (op.Result, error) { return r.read(rg, o) }
		for p := (backup.Pager{Read: read, From: rg.from, To: rg.to}); !p.Done(); {
			if err := cmp.Or(ctx.Err(), p.AddPage(ctx, e)); err != nil {
				return fmt.Errorf("reading %s from %s: %w", rg, rg.replica.survivor.dir, err)
			}
			if _, err := w.Write(e.Take()); err != nil {
				return err
			}
		}
	}
	e.End()
	_, err = w.Write(e.Take())
	return err
}

// wallMilli returns the wall clock that corresponds to r.end, which tells the restore how far the
// old TSO was ahead of it.
func (r *recovery) wallMilli() int64 {
	if r.meta == nil || r.meta.end.AppendedAt.IsZero() {
		return time.Now().UnixMilli()
	}
	return r.end.UnixMilli() - (r.meta.survivor.bound.UnixMilli() - r.meta.end.AppendedAt.UnixMilli())
}

// read runs an export on a range. Sequences are not cut, because that would repeat numbers.
func (r *recovery) read(rg *keyRange, o op.Op) (op.Result, error) {
	at := cmp.Or(r.cut, r.end)
	if space := o.Target().Space; space == op.SpaceSeq || space == op.SpaceIdem {
		at = r.end
	}
	return rg.replica.survivor.read(at, rg.replica.state.Flushes.Pending, o)
}

func (r *recovery) addMeta(e *archive.Encoder) (err error) {
	var entries []archive.MetaEntry
	if r.meta == nil {
		entries = r.o.MetaIfLost
	} else if r.o.Meta != nil {
		entries, err = r.o.Meta(r.listMeta)
	}
	for _, entry := range entries {
		e.Meta(entry)
	}
	return err
}

func (r *recovery) listMeta(prefix string) (found []archive.MetaEntry, _ error) {
	for list, done := (&op.MetaList{Prefix: []byte(prefix), Limit: 1000}), false; !done; {
		res, err := r.meta.survivor.read(mvcc.Latest, nil, list)
		if err != nil {
			return nil, err
		}
		for _, item := range res.Items {
			found = append(found, archive.MetaEntry{Key: string(item.Key), Value: item.Value})
			list.After = item.Key
		}
		done = res.Done
	}
	return found, nil
}
