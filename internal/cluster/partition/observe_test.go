package partition

import (
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// A replica that has stepped down reports the changes of its own term, and not its successor's.
func TestFormerLeaderReportsItsOwnChanges(t *testing.T) {
	var r Replica
	changes := []mvcc.Change{{Origin: &op.Origin{Term: 2}}, {Origin: &op.Origin{Term: 2}}, {Origin: &op.Origin{Term: 3}}}
	if own := r.proposedHere(changes); len(own) != 0 {
		t.Errorf("a replica that has never led reports %d changes", len(own))
	}
	r.served.Store(&servedTerm{term: 2})
	if own := r.proposedHere(changes); len(own) != 2 {
		t.Errorf("the leader of term 2 reports %d changes, want 2", len(own))
	}
}
