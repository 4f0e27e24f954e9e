package backup

import (
	"testing"

	"kahuna/internal/cluster/backup/archive"
	"kahuna/internal/op"
)

// A substitute for a lost value must not refer to a lease that the restored cluster lacks.
func TestSubstituteKeepsTheLeaseOfTheRestoredTime(t *testing.T) {
	name := op.Key([]byte("k"))
	lost := op.RowVersion{Name: name, Lease: 1, TS: 10, Lost: true}
	p := newPicker(&archive.Header{}, 15)
	p.pick(&op.RowVersion{Name: name, Lease: 2, TS: 20})
	if row, _ := p.pick(&lost); row == nil || row.Lease != 1 {
		t.Errorf("with a later value: %+v", row)
	}
	if row, tentative := newPicker(&archive.Header{}, 15).pick(&lost); row == nil || !row.Deleted || tentative {
		t.Errorf("without a later value: %+v", row)
	}
}
