package coord

import (
	"kahuna/internal/op"
	"kahuna/txn"
)

// checkRecordV1 returns an error if a record cannot list all names, as it must at cluster version 1.
func checkRecordV1(names []op.Name) error {
	if len(op.AppendTxn(nil, &op.TxnState{Names: names})) <= txn.RecordBytesMax {
		return nil
	}
	return op.V1.Require(op.V2, "a transaction that writes more than 512 KiB of key names")
}
