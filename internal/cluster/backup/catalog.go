package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// Info describes a backup.
type Info struct {
	ID      op.Timestamp `json:"id"`              // The timestamp of the snapshot.
	Since   op.Timestamp `json:"since,omitempty"` // The base of an incremental backup, or 0.
	Node    string       `json:"node"`
	Path    string       `json:"path"` // The path on that node or at the client, or a URL.
	Names   int64        `json:"names"`
	Bytes   int64        `json:"bytes"`
	Running bool         `json:"-"` // The backup is in progress.
	// Scheduled is set for a backup in the configured target.
	Scheduled bool `json:"scheduled,omitempty"`
}

const (
	catalogPrefix = "backup/"
	// catalogMax limits the scheduled backups in the catalog, and separately the others, so that
	// a frequent schedule does not displace the base of a manual backup. Dropped entries keep their
	// files.
	catalogMax = 200
)

func catalogKey(id op.Timestamp) string { return fmt.Sprintf("%s%020d", catalogPrefix, id) }

// List returns the completed backups, oldest first, followed by those in progress on this node.
func (s *Saver) List(ctx context.Context) ([]Info, error) {
	all, _, err := s.catalog(ctx)
	return append(all, s.running()...), err
}

// LocalNewest returns the ID of the newest backup of any kind in the local meta replica, or 0. It
// does not block.
func (s *Saver) LocalNewest() op.Timestamp {
	var newest Info
	if entries, _ := s.o.Node.Meta().Local(catalogPrefix); len(entries) > 0 {
		_ = json.Unmarshal(entries[len(entries)-1].Value, &newest)
	}
	return newest.ID
}

// catalog returns the completed backups, oldest first, and their entries in the meta store.
func (s *Saver) catalog(ctx context.Context) (all []Info, entries []meta.Entry, err error) {
	if entries, err = s.o.Node.Meta().List(ctx, catalogPrefix); err != nil {
		return nil, nil, err
	}
	all = make([]Info, len(entries))
	for i, e := range entries {
		if err := json.Unmarshal(e.Value, &all[i]); err != nil {
			return nil, nil, fmt.Errorf("%w: cannot decode the backup catalog: %w", router.ErrFault, err)
		}
	}
	return all, entries, nil
}

// checkBase returns an error unless id is a backup of this cluster.
func (s *Saver) checkBase(ctx context.Context, id op.Timestamp) error {
	_, found, err := s.o.Node.Meta().Get(ctx, catalogKey(id))
	if err == nil && !found {
		return fmt.Errorf("%w: base backup %d does not exist; see BACKUP LIST", ErrFile, id)
	}
	return err
}

// addToCatalog records a completed backup and prunes the oldest entries.
func (s *Saver) addToCatalog(ctx context.Context, i *Info) error {
	value, err := json.Marshal(i)
	if err != nil {
		return err
	}
	store := s.o.Node.Meta()
	if err := store.Change(ctx, catalogKey(i.ID), func([]byte) ([]byte, error) { return value, nil }); err != nil {
		return fmt.Errorf("%w: backup %d is complete in %s but may be missing from BACKUP LIST: %s", router.ErrUncertain, i.ID, i.Path, router.Cause(err))
	}
	counts := map[bool]int{}
	s.dropFromCatalog(ctx, func(old *Info) bool {
		counts[old.Scheduled]++
		return counts[old.Scheduled] > catalogMax
	})
	return nil
}

// dropFromCatalog calls drop for each entry, newest first, and deletes those that it selects. It
// ignores errors, because the next backup does the same.
func (s *Saver) dropFromCatalog(ctx context.Context, drop func(*Info) bool) {
	all, entries, _ := s.catalog(ctx)
	for i, e := range slices.Backward(entries) {
		if !drop(&all[i]) {
			continue
		}
		if err := s.o.Node.Meta().Delete(ctx, e.Key, e.Version); err != nil && !errors.Is(err, meta.ErrVersion) {
			return
		}
	}
}
