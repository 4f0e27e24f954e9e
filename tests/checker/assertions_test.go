package checker

import (
	"testing"

	"kahuna/internal/op"
)

func TestAssertedTxns(t *testing.T) {
	type at = []op.Timestamp
	for _, c := range []struct {
		want string
		txn  AssertedTxn
	}{
		{"", AssertedTxn{Committed: true, WrittenAt: at{20, 20}}},
		{"", AssertedTxn{Refused: true, WrittenAt: at{0, 0}}},
		{"outside the hold", AssertedTxn{WrittenAt: at{21}}},
		{"outside the hold", AssertedTxn{WrittenAt: at{9}}},
		{"together", AssertedTxn{WrittenAt: at{0, 15}}},
		{"contradicts", AssertedTxn{Refused: true, WrittenAt: at{15}}},
		{"contradicts", AssertedTxn{Committed: true, WrittenAt: at{0}}},
	} {
		c.txn.Holds = []*AssertedHold{{Token: 5}, {Token: 10, EndedBy: 20}}
		expectViolation(t, AssertedTxns([]*AssertedTxn{&c.txn}), c.want)
	}
}
