package op

const KindDecideTxn Kind = 74

func init() {
	register[DecideTxn](Info{Flags: WhenDiskFull | Cleanup})
}

// Part makes a Prepare or Prewrite one part of a parallel commit. Together with its intents, the
// operation writes a record at its Target, which is the part's anchor. The record has the status
// TxnStaging at the primary key and TxnPrepared elsewhere.
//
// Result: if Done, Txn is that record. The status is Aborted if the anchor already has a record of
// the transaction or Deadline has passed.
type Part struct {
	// Anchors lists the anchors of all parts in the primary's part, which comes first. It is empty
	// in the others.
	Anchors  []Name
	Deadline Timestamp
	// Expiry is the earliest expiry time of what the coordinator has read, or 0.
	Expiry Timestamp
	// Commands is the number of commands of a pipeline in all parts, or 0 for a single transaction.
	Commands uint32
}

// timestamps returns how many timestamps a part takes above those of its intents. The last one is the
// commit timestamp that the part proposes. p may be nil.
func (p *Part) timestamps() int {
	if p == nil {
		return 0
	}
	return int(min(max(p.Commands, 1), PipelineOpsMax))
}

func (p *Part) size() int {
	if p == nil {
		return 0
	}
	return headBytes + namesSize(p.Anchors)
}

// DecideTxn changes the record of a parallel commit from TxnStaging to committed at At, or to aborted
// if At is 0. Names replaces the record's list. Result: Found and Txn, as for TxnRead.
type DecideTxn struct {
	write
	Txn     TxnID
	Primary Name
	At      Timestamp
	Names   []Name
}

func (*DecideTxn) Kind() Kind     { return KindDecideTxn }
func (o *DecideTxn) Target() Name { return o.Primary }
func (o *DecideTxn) size() int    { return headBytes + nameSize(o.Primary) + namesSize(o.Names) }
