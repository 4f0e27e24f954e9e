package participant

import (
	"kahuna/internal/base/invariants"
	"kahuna/internal/op"
)

// assertDecision asserts that a record may change its status. from is 0 if the record is absent.
func assertDecision(id op.TxnID, from, to op.TxnStatus) {
	switch {
	case from.Final() || from == op.TxnPrepared:
		invariants.Failf("a decided or prepared record must not change: transaction %d, status %d to %d", id, from, to)
	case !to.Final():
		invariants.Failf("a decision must commit or abort: transaction %d, status %d to %d", id, from, to)
	case from == 0 && to == op.TxnCommitted:
		invariants.Failf("only Commit may commit a transaction without a record: transaction %d", id)
	}
}

// assertRecord asserts that a record which is about to be stored has the fields that its status needs.
func assertRecord(id op.TxnID, s *op.TxnState) {
	switch s.Status {
	case op.TxnCommitted:
		if s.At == 0 {
			invariants.Failf("a committed record must have a timestamp: transaction %d, %+v", id, *s)
		}
	case op.TxnPending, op.TxnAborted:
		if s.At != 0 {
			invariants.Failf("a pending or aborted record must have no timestamp: transaction %d, %+v", id, *s)
		}
	case op.TxnStaging, op.TxnPrepared:
		if len(s.Anchors) == 0 || s.At > s.Deadline {
			invariants.Failf("a part must name its primary and meet its deadline: transaction %d, %+v", id, *s)
		}
	}
}
