package backup

import (
	"context"
	"errors"
	"fmt"

	"kahuna/internal/cluster/backup/archive"
	"kahuna/internal/op"
)

// ErrSequences reports that a restore with LoadOptions.RefuseSequences has met a sequence.
var ErrSequences = errors.New("the data has sequences")

func sequenceError(r *op.Row) error {
	return fmt.Errorf("%w, such as %q", ErrSequences, op.ClientName(r.Name.Key))
}

// checkNoSequences looks for a sequence in the files that can be read twice. That is much faster than loading them.
func checkNoSequences(ctx context.Context, chain archive.Chain, at op.Timestamp) error {
	for _, f := range chain {
		if f.Once {
			continue
		}
		picker := newPicker(&f.Header, at)
		rows := func(rows []op.RowVersion) error {
			for i := range rows {
				if r, _ := picker.pick(&rows[i]); r != nil && r.Name.Space == op.SpaceSeq && !r.Deleted {
					return sequenceError(r)
				}
			}
			return ctx.Err()
		}
		if err := f.Read(func(in *archive.Reader) error { return in.Contents(rows, func(archive.MetaEntry) error { return nil }) }); err != nil {
			return err
		}
	}
	return nil
}
