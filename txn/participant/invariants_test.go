package participant

import (
	"strings"
	"testing"

	"kahuna/internal/base/invariants"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Each case simulates a bug, which the named assertion must detect.
func TestViolations(t *testing.T) {
	primary := op.Key([]byte("k"))
	for i, c := range []struct {
		want string
		bug  func()
	}{
		{"must not change", func() { update(mvcc.Writer{}, primary, 1, op.TxnCommitted, op.TxnState{Status: op.TxnAborted}) }},
		{"must not change", func() { update(mvcc.Writer{}, primary, 1, op.TxnAborted, op.TxnState{Status: op.TxnCommitted, At: 2}) }},
		{"must not change", func() { update(mvcc.Writer{}, primary, 1, op.TxnPrepared, op.TxnState{Status: op.TxnAborted}) }},
		{"commit or abort", func() { update(mvcc.Writer{}, primary, 1, op.TxnStaging, op.TxnState{Status: op.TxnPending}) }},
		{"without a record", func() { update(mvcc.Writer{}, primary, 1, 0, op.TxnState{Status: op.TxnCommitted, At: 2}) }},
		{"have a timestamp", func() { update(mvcc.Writer{}, primary, 1, op.TxnPending, op.TxnState{Status: op.TxnCommitted}) }},
		{"have no timestamp", func() { save(nil, primary, 1, op.TxnState{Status: op.TxnAborted, At: 2}) }},
		{"name its primary", func() { save(nil, primary, 1, op.TxnState{Status: op.TxnPrepared}) }},
		{"meet its deadline", func() {
			save(nil, primary, 1, op.TxnState{Status: op.TxnStaging, At: 3, Deadline: 2, Anchors: []op.Name{primary}})
		}},
	} {
		// The assertions precede the write, so the cases need no batch.
		if got := invariants.Catch(func() { c.bug() }); !strings.Contains(got, c.want) {
			t.Errorf("case %d: got the violation %q, want %q", i, got, c.want)
		}
	}
}
