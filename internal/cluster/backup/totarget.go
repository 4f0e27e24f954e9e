package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"kahuna/internal/cluster/backup/archive"
	"kahuna/internal/cluster/backup/target"
	"kahuna/internal/cluster/gc"
	"kahuna/internal/op"
)

// historyHoldMargin is how long the history is held beyond the next scheduled backup. After a longer outage
// of the target the hold expires, so that the store does not grow without bound, and the next
// backup is a full one.
const historyHoldMargin = 24 * time.Hour

// saveToTarget makes one backup to the target and prunes old ones. It makes a full backup if full
// is set or the target has no chain that can be continued.
func (s *Scheduler) saveToTarget(ctx context.Context, full bool) (done Info, err error) {
	existing, err := s.ownBackups(ctx)
	if err != nil {
		return done, err
	}
	key := s.encryptionKey()
	base, err := s.base(ctx, existing, key)
	if err != nil && !full {
		return done, err
	}
	j, err := s.begin(ctx, toTarget, s.plan.Target.String(), 0)
	if err != nil {
		return done, err
	}
	defer j.Close()
	j.key = key // A chain has one key, even if it was replaced after the check of the base.
	// A full backup first ends the previous chain at the same timestamp. Otherwise no backup would
	// cover the time between the two chains.
	if base > 0 && (!full || s.plan.Incremental.on()) {
		if err = s.put(ctx, j, base, existing.LargestBytes()); errors.Is(err, gc.ErrCollected) {
			s.o.Logger.Warn().Uint64("since", uint64(base)).Msg("the history no longer reaches the last backup; starting a new chain")
			full, err = true, nil
		}
	}
	if err == nil && (full || base == 0) {
		err = s.put(ctx, j, 0, existing.LargestBytes())
	}
	if err != nil {
		return done, err
	}
	if next := s.plan.Incremental.next(j.ID().UnixMilli()); next != never {
		if err := s.o.Node.GC().History().HoldForSchedule(ctx, j.ID(), next-j.ID().UnixMilli()+historyHoldMargin.Milliseconds()); err != nil {
			return done, err
		}
	}
	if err := j.Commit(ctx, j.info.Path); err != nil {
		return done, err
	}
	if err := s.prune(ctx, j.ID()); err != nil && ctx.Err() == nil {
		s.o.Logger.Warn().Err(err).Stringer("target", s.plan.Target).Msg("cannot delete old backups; the next backup tries again")
	}
	return j.info, nil
}

// ownBackups lists this cluster's backups in the target. Those of other clusters, such as the one
// that this cluster was restored from, are neither continued nor pruned.
func (s *Scheduler) ownBackups(ctx context.Context) (target.Backups, error) {
	clusters, err := target.ListBackups(ctx, s.plan.Target)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil // Put creates the directory.
	}
	return clusters[target.ShortID(s.o.Node.Identity().Cluster())], err
}

// base returns the ID of the newest backup if an incremental one can follow it, and otherwise 0.
// Its chain must be complete, and encrypted with key.
//
// It returns an error if the target refuses to open that backup. Starting a new chain at each such
// run would soon displace all the chains that Plan.KeepChains is meant to keep.
func (s *Scheduler) base(ctx context.Context, existing target.Backups, key string) (op.Timestamp, error) {
	if len(existing) == 0 {
		return 0, nil
	}
	last := existing[len(existing)-1]
	in, err := s.plan.Target.Open(ctx, last.Name)
	if err != nil {
		return 0, fmt.Errorf("cannot read the last backup: %w; allow reading it, or start a new chain with BACKUP NOW FULL", err)
	}
	defer in.Close()
	if _, err = existing.Chain(len(existing) - 1); err == nil {
		err = checkKey(in, last.Name, key)
	}
	if err != nil {
		s.o.Logger.Warn().Err(err).Msg("cannot continue the last chain of backups; starting a new one")
		return 0, nil
	}
	return last.ID, nil
}

func checkKey(in io.Reader, name, key string) error {
	r, err := archive.NewReader(in, name, key)
	if err == nil && key != "" && !r.Encrypted() {
		return fmt.Errorf("%s is not encrypted", name)
	}
	return err
}

// put writes one file to the target.
func (s *Scheduler) put(ctx context.Context, j *job, since op.Timestamp, expectedBytes int64) error {
	t, name := s.plan.Target, target.FileName(s.o.Node.Identity().Cluster(), j.ID(), since)
	j.update(func(i *Info) { i.Path = target.Path(t, name) })
	err := t.Put(ctx, name, expectedBytes, func(w io.Writer) error {
		if err := j.startFile(ctx, since); err != nil {
			return err
		}
		return j.writeTo(ctx, w, t.String())
	})
	if err != nil {
		return fmt.Errorf("cannot write %s: %w", target.Path(t, name), err)
	}
	return nil
}

// prune deletes the chains beyond Plan.KeepChains, and what backups before newest left unfinished.
// It deletes the newest files first, so that the rest of a chain can still be restored.
func (s *Scheduler) prune(ctx context.Context, newest op.Timestamp) error {
	existing, err := s.ownBackups(ctx)
	if err != nil {
		return err
	}
	deleted := map[string]bool{}
	defer s.dropFromCatalog(ctx, func(i *Info) bool { return deleted[i.Path] })
	for _, b := range slices.Backward(existing.Expired(s.plan.KeepChains)) {
		if err := s.plan.Target.Delete(ctx, b.Name); err != nil {
			return err
		}
		deleted[target.Path(s.plan.Target, b.Name)] = true
	}
	return s.plan.Target.DiscardUploads(ctx, func(name string) bool {
		b, ok := target.ParseName(name)
		return ok && b.Cluster == target.ShortID(s.o.Node.Identity().Cluster()) && b.ID < newest
	})
}
