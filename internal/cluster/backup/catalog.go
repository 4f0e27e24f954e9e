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

// Info tells about a backup.
type Info struct {
	ID      op.Timestamp `json:"id"`              // the moment that it shows
	Since   op.Timestamp `json:"since,omitempty"` // the backup that it goes on from; 0: it has everything
	Node    string       `json:"node"`
	Path    string       `json:"path"` // on that node
	Names   int64        `json:"names"`
	Bytes   int64        `json:"bytes"`
	Running bool         `json:"-"` // it is being made, and has come so far
}

const (
	catalogPrefix = "backup/"
	catalogMax    = 200 // older ones are forgotten; their files stay
)

func catalogKey(id op.Timestamp) string { return fmt.Sprintf("%s%020d", catalogPrefix, id) }

// List tells which backups were made, in their order, and last the one that this node is making.
func (s *Saver) List(ctx context.Context) (all []Info, err error) {
	docs, err := s.o.Node.Meta().List(ctx, catalogPrefix)
	if err != nil {
		return nil, err
	}
	for _, d := range docs {
		var i Info
		if err := json.Unmarshal(d.Value, &i); err != nil {
			return nil, fmt.Errorf("%w: the list of backups can't be read: %w", router.ErrFault, err)
		}
		all = append(all, i)
	}
	if i := s.running(); i != nil {
		all = append(all, *i)
	}
	return all, nil
}

// known refuses what is no backup of this cluster.
func (s *Saver) known(ctx context.Context, id op.Timestamp) error {
	_, found, err := s.o.Node.Meta().Get(ctx, catalogKey(id))
	if err == nil && !found {
		return fmt.Errorf("%w: there is no backup %d to go on from; see BACKUP LIST", ErrFile, id)
	}
	return err
}

// note adds a backup to the list.
func (s *Saver) note(ctx context.Context, i *Info) error {
	value, err := json.Marshal(i)
	if err != nil {
		return err
	}
	documents := s.o.Node.Meta()
	if err := documents.Change(ctx, catalogKey(i.ID), func([]byte) ([]byte, error) { return value, nil }); err != nil {
		return fmt.Errorf("%w: the backup %d is complete, in %s, but may be missing in the list: %v", router.ErrUncertain, i.ID, i.Path, err)
	}
	docs, err := documents.List(ctx, catalogPrefix)
	if err != nil {
		return nil // the next one tidies up
	}
	for n := 0; n < len(docs)-catalogMax; n++ {
		if err := documents.Delete(ctx, docs[n].Key, docs[n].Version); err != nil && !errors.Is(err, meta.ErrVersion) {
			return nil
		}
	}
	return nil
}
