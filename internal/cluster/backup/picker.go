package backup

import (
	"kahuna/internal/cluster/backup/archive"
	"kahuna/internal/op"
)

// picker selects from one file the version of each key that a restore writes. It receives the
// versions of a key together, newest first.
//
// Sequences are not rolled back. The picker takes their newest state whatever the restored time,
// because an earlier state would repeat numbers. It only ignores a deletion after that time.
type picker struct {
	at    op.Timestamp // The restored time.
	later bool         // The whole file is after that time.

	name  op.Name
	done  bool    // A version of name has been picked, or none will be.
	newer *op.Row // The oldest retained value of name after the restored time.
	// inexact counts the keys whose value at the restored time was not retained (NOREV).
	inexact int
}

func newPicker(h *archive.Header, at op.Timestamp) *picker {
	if at == 0 {
		return &picker{at: op.MaxTimestamp}
	}
	return &picker{at: at, later: h.Since >= at}
}

// pick returns the row to write for a version, or nil.
func (p *picker) pick(v *op.RowVersion) *op.Row {
	if !v.Name.Equal(p.name) {
		p.name, p.done, p.newer = v.Name, false, nil
	}
	tooNew := p.later || v.TS > p.at
	switch sequence := v.Name.Space == op.SpaceSeq || v.Name.Space == op.SpaceIdem; {
	case p.done:
		return nil
	case tooNew && (v.Lost || v.Deleted):
		return nil
	case tooNew && !sequence:
		p.newer = &v.Row
		return nil
	}
	if p.done = true; !v.Lost {
		return &v.Row
	}
	// The key's lease must be that of the restored time, or nothing would ever delete the key.
	switch p.inexact++; {
	case p.newer != nil:
		p.newer.Lease = v.Lease
	case v.Lease != 0:
		return &op.Row{Name: v.Name, Type: v.Type, Rev: v.Rev, Deleted: true}
	}
	return p.newer // Without one, the key keeps its value from an earlier file.
}
