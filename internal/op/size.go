package op

// Upper bounds for the fixed-size fields of an operation, and of each name, write and range in it.
const (
	headBytes  = 64
	nameBytes  = 24
	writeBytes = 48
	rangeBytes = 40
)

func nameSize(n Name) int { return nameBytes + len(n.Key) + len(n.Sub) }

func namesSize(ns []Name) (n int) {
	for i := range ns {
		n += nameSize(ns[i])
	}
	return n
}

func scansSize(scans []ScannedRange) (n int) {
	for i := range scans {
		s := &scans[i]
		n += rangeBytes + spanSize(s.From, s.To) + len(s.Prefix) + len(s.Start) + len(s.End)
	}
	return n
}

func seenSize(seen []ReadVersion) (n int) {
	for i := range seen {
		n += nameSize(seen[i].Name)
	}
	return n
}

func spanSize(from, to Position) int { return 2*nameBytes + len(from.Name) + len(to.Name) }

// ResultSize estimates the encoded size of a result. The state machine limits results by it, so the
// estimate must not change.
func ResultSize(r *Result) int {
	n := headBytes + len(r.Value)
	for i := range r.Items {
		n += ItemSize(&r.Items[i])
	}
	for i := range r.Sub {
		n += ResultSize(&r.Sub[i])
	}
	if r.Txn != nil {
		n += namesSize(r.Txn.Names)
	}
	return n
}

// ItemSize returns the part of ResultSize that one item takes.
func ItemSize(it *Item) int { return headBytes + it.DataBytes() }
