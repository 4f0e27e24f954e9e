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
	// deletedSequences counts the deletions of sequences after the restored time.
	deletedSequences int
}

func newPicker(h *archive.Header, at op.Timestamp) *picker {
	if at == 0 {
		return &picker{at: op.MaxTimestamp}
	}
	return &picker{at: at, later: h.Since >= at}
}

// pick returns the row to write for a version, or nil. If tentative is set, the state from an earlier
// file may be the better one; see loader.keepsEarlier.
func (p *picker) pick(v *op.RowVersion) (row *op.Row, tentative bool) {
	if !v.Name.Equal(p.name) {
		p.name, p.done, p.newer = v.Name, false, nil
	}
	tooNew := p.later || v.TS > p.at
	if tooNew && v.Deleted && v.Name.Space == op.SpaceSeq {
		p.deletedSequences++
	}
	switch sequence := v.Name.Space == op.SpaceSeq || v.Name.Space == op.SpaceIdem; {
	case p.done:
		return nil, false
	case tooNew && (v.Lost || v.Deleted):
		return nil, false
	case tooNew && !sequence:
		if !v.Type.IsCollection() { // The pages of a later collection are not restored.
			p.newer = &v.Row
		}
		return nil, false
	}
	if p.done = true; !v.Lost {
		return &v.Row, tooNew && v.Name.Space == op.SpaceSeq
	}
	if v.Name.Space != op.SpaceKey {
		return p.newer, false // Without one, the name keeps its state from an earlier file.
	}
	// The key's lease must be that of the restored time, or nothing would ever delete the key.
	if p.inexact++; p.newer != nil {
		p.newer.Lease = v.Lease
		return p.newer, false
	}
	return &op.Row{Name: v.Name, Type: v.Type, Rev: v.Rev, Deleted: true}, v.Lease == 0
}
