package storage

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	badger "github.com/dgraph-io/badger/v4"

	"kahuna/internal/base/fs/fsync"
	"kahuna/internal/storage/badgerx"
)

// recoveryPlan lists the changes that the directory needs before Badger opens it. Planning modifies
// nothing, so a store that turns out to be damaged stays as it was found.
type recoveryPlan struct {
	remove []string            // file names
	keep   []badgerx.MemExtent // the remaining memtable logs, and their new lengths
	// manifest is the valid length of MANIFEST, or 0 if it does not exist yet.
	manifest int64
	// aborted is the record to remove from MANIFEST, or nil.
	aborted *badgerx.AbortedRecord
}

// planRecovery validates a store and decides which data to keep; see "Recovery" in doc.go. boot is
// the current boot ID.
func planRecovery(dir, boot string) (*recoveryPlan, error) {
	last, err := readCheckpoint(dir)
	if err != nil {
		return nil, err
	}
	if last == nil { // the store is new, or its creation was interrupted
		last = &checkpoint{}
	}
	mems, rest, err := badgerx.ListFiles(dir)
	if err != nil {
		return nil, err
	}
	p := &recoveryPlan{remove: rest.Disposable}
	if !rest.Manifest {
		return p, checkNeverWritten(last, mems, rest)
	}
	ids, flushed, err := p.verifyTables(dir, last)
	if err != nil {
		return nil, err
	}
	// An interrupted flush or compaction leaves tables that may fill the disk.
	p.remove = append(p.remove, rest.Unlisted(ids)...)
	if err := checkMissing(last, mems, flushed); err != nil {
		return nil, err
	}
	switch {
	case last.clean:
		// All data is in tables. A remaining log was only referenced by a reader during Close.
		for _, m := range mems {
			p.remove = append(p.remove, m.Name)
		}
	case boot != "" && last.boot == boot && p.aborted == nil:
		kept := recoveryPlan{remove: slices.Clone(p.remove), manifest: p.manifest}
		err = kept.afterKill(dir, last, mems)
		if _, damaged := errors.AsType[*DamagedError](err); !damaged {
			return &kept, err
		}
		// A volume that was detached and mounted again loses unsynced pages without a reboot.
		// Damage to checkpointed data is found again below.
		fallthrough
	default:
		err = p.afterPowerLoss(dir, last, mems, flushed)
	}
	return p, err
}

// verifyTables checks MANIFEST and the tables, and returns the tables to keep and their largest
// version. It plans to remove a record that Badger has rolled back, if the record's input exists.
func (p *recoveryPlan) verifyTables(dir string, last *checkpoint) (ids []uint64, flushed uint64, err error) {
	ids, p.manifest, err = badgerx.ReadManifest(dir, last.manifest, last.clean)
	if err != nil {
		return nil, 0, err
	}
	flushed, err = badgerx.VerifyTables(dir, ids)
	if err == nil || last.clean {
		return ids, flushed, err
	}
	failure := err
	aborted, err := badgerx.FindAborted(dir, ids, p.manifest)
	if aborted == nil {
		return nil, 0, cmp.Or(err, failure)
	}
	flushed, err = badgerx.VerifyTables(dir, aborted.Tables)
	if _, damaged := errors.AsType[*DamagedError](err); damaged {
		return nil, 0, failure
	}
	if err != nil {
		return nil, 0, err
	}
	// checkMissing finds a lost log of a flush that followed the checkpoint. For an earlier flush, a
	// checkpointed log must continue the tables without a gap.
	continues := func(m badgerx.MemExtent) bool { return m.First == flushed+1 }
	if aborted.Flush && aborted.Offset < last.manifest && !slices.ContainsFunc(last.mems, continues) {
		return nil, 0, failure
	}
	p.aborted = aborted
	p.manifest = int64(len(aborted.Manifest))
	return aborted.Tables, flushed, nil
}

// checkNeverWritten accepts a directory without MANIFEST only if Badger has never written data to
// it.
func checkNeverWritten(last *checkpoint, mems []badgerx.MemFile, rest badgerx.OtherFiles) error {
	written := last.clean || last.manifest > 0 || len(last.mems) > 0 || len(rest.Tables) > 0
	for _, m := range mems {
		written = written || m.Size > 0
	}
	if written {
		return &DamagedError{File: badger.ManifestFilename, Reason: "the file is missing"}
	}
	return nil
}

// checkMissing returns an error if a checkpointed log is missing and was not flushed to a table.
func checkMissing(last *checkpoint, mems []badgerx.MemFile, flushed uint64) error {
	for _, extent := range last.mems {
		there := slices.ContainsFunc(mems, func(m badgerx.MemFile) bool { return m.ID == extent.ID && m.Size > 0 })
		if !there && extent.First > flushed {
			return &DamagedError{File: badgerx.MemName(extent.ID), Reason: "the file is missing and was not flushed to a table"}
		}
	}
	return nil
}

// afterKill plans recovery from a process crash without a reboot. All written data is present, but
// the newest log may end with a torn write.
func (p *recoveryPlan) afterKill(dir string, last *checkpoint, mems []badgerx.MemFile) error {
	newest := uint64(0) // ID of the newest non-empty log
	for _, m := range mems {
		if m.Size > 0 {
			newest = m.ID
		}
	}
	for _, m := range mems {
		if m.Size == 0 {
			// The process died while creating the log (badger#2207) or deleting it, which starts
			// with a truncation.
			p.remove = append(p.remove, m.Name)
			continue
		}
		extent, err := badgerx.CheckMem(dir, m, m.ID == newest)
		if err != nil {
			return err
		}
		if old, ok := findExtent(last.mems, m.ID); ok && extent.End < old.End {
			return shortLogError(m.Name, extent.End, old.End)
		}
		p.retain(m, extent)
	}
	return nil
}

// afterPowerLoss plans recovery from a reboot. Only checkpointed data is known to be intact.
func (p *recoveryPlan) afterPowerLoss(dir string, last *checkpoint, mems []badgerx.MemFile, flushed uint64) error {
	for _, m := range mems {
		old, listed := findExtent(last.mems, m.ID)
		if !listed || m.Size == 0 || old.First <= flushed {
			p.remove = append(p.remove, m.Name)
			continue
		}
		extent, err := badgerx.ScanMem(dir, m, old.End)
		if err != nil {
			return err
		}
		if extent.End != old.End || extent.First != old.First {
			return shortLogError(m.Name, extent.End, old.End)
		}
		p.retain(m, extent)
	}
	return nil
}

// retain keeps a memtable log up to extent.
func (p *recoveryPlan) retain(m badgerx.MemFile, extent badgerx.MemExtent) {
	if extent.First == 0 {
		p.remove = append(p.remove, m.Name)
		return
	}
	p.keep = append(p.keep, extent)
}

// apply executes the plan durably.
func (p *recoveryPlan) apply(dir string) error {
	for _, name := range p.remove {
		if err := os.Remove(filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	for _, m := range p.keep {
		path := filepath.Join(dir, badgerx.MemName(m.ID))
		if err := os.Truncate(path, m.End); err != nil {
			return err
		}
		if err := fsync.Sync(path); err != nil {
			return err
		}
	}
	if p.aborted != nil {
		// The removals must be durable first, because the missing table is what shows the need for them.
		if err := fsync.Sync(dir); err != nil {
			return err
		}
		return fsync.WriteFile(filepath.Join(dir, badger.ManifestFilename), p.aborted.Manifest)
	}
	if p.manifest > 0 {
		if err := fsync.Sync(filepath.Join(dir, badger.ManifestFilename)); err != nil {
			return err
		}
	}
	return fsync.Sync(dir)
}

// recoverDir removes whatever cannot be trusted from the directory. It then writes a checkpoint
// with the current boot ID, before Badger writes anything.
func recoverDir(dir, boot string) error {
	found, err := readFormat(dir)
	if err != nil {
		return err
	}
	if found == 0 {
		if err := checkEmpty(dir); err != nil {
			return err
		}
		if err := writeFormat(dir, baseFormat); err != nil {
			return err
		}
	}
	if err := readDamaged(dir); err != nil {
		return err
	}
	p, err := planRecovery(dir, boot)
	if err != nil {
		return err
	}
	if err := p.apply(dir); err != nil {
		return err
	}
	return writeCheckpoint(dir, &checkpoint{boot: boot, manifest: p.manifest, mems: p.keep})
}

// checkEmpty returns an error if a directory without a FORMAT file contains Badger's files.
func checkEmpty(dir string) error {
	mems, rest, err := badgerx.ListFiles(dir)
	if err != nil {
		return err
	}
	if rest.Manifest || len(rest.Tables) > 0 || len(mems) > 0 {
		return &DamagedError{File: formatFile, Reason: "the file is missing"}
	}
	return nil
}

func shortLogError(name string, end, durable int64) error {
	return &DamagedError{File: name, Offset: end, Reason: fmt.Sprintf("valid data ends before the checkpointed length of %d bytes", durable)}
}
