package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// Info describes a backup.
type Info struct {
	ID      op.Timestamp `json:"id"`              // The timestamp of the snapshot.
	Since   op.Timestamp `json:"since,omitempty"` // The base of an incremental backup, or 0.
	Node    string       `json:"node"`
	Path    string       `json:"path"` // The path on that node.
	Names   int64        `json:"names"`
	Bytes   int64        `json:"bytes"`
	Running bool         `json:"-"` // The backup is in progress.
}

const (
	catalogPrefix = "backup/"
	catalogMax    = 200 // Older entries are dropped. Their files stay.
)

func catalogKey(id op.Timestamp) string { return fmt.Sprintf("%s%020d", catalogPrefix, id) }

// List returns the completed backups, oldest first, followed by the one in progress on this node.
func (s *Saver) List(ctx context.Context) (all []Info, err error) {
	entries, err := s.o.Node.Meta().List(ctx, catalogPrefix)
	if err != nil {
		return nil, err
	}
	for _, d := range entries {
		var i Info
		if err := json.Unmarshal(d.Value, &i); err != nil {
			return nil, fmt.Errorf("%w: cannot decode the backup catalog: %w", router.ErrFault, err)
		}
		all = append(all, i)
	}
	if i := s.running(); i != nil {
		all = append(all, *i)
	}
	return all, nil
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
		return fmt.Errorf("%w: backup %d is complete in %s but may be missing from BACKUP LIST: %v", router.ErrUncertain, i.ID, i.Path, err)
	}
	entries, err := store.List(ctx, catalogPrefix)
	if err != nil {
		return nil // The next backup prunes.
	}
	for n := 0; n < len(entries)-catalogMax; n++ {
		if err := store.Delete(ctx, entries[n].Key, entries[n].Version); err != nil && !errors.Is(err, meta.ErrVersion) {
			return nil
		}
	}
	return nil
}
