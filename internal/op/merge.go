package op

// A merge is three operations in two logs: the right one is frozen in its own log, and then either the left one takes it over, in the
// left one's log, or gives that up there with a Fence, after which the right one is unfrozen. The epoch that the left one has at the
// Freeze names the attempt.

// Freeze stops a partition for its left neighbour, By, which has come to the epoch Left: from then on it answers nothing and changes
// nothing, until an Unfreeze. It is nothing unless the partition has Epoch, begins at From, and is not frozen for another. Result:
// Done, also when it was frozen for this before; Rev, the partition's epoch behind it.
type Freeze struct {
	write
	By    uint32
	Left  uint64
	From  Position
	Epoch uint64
}

// Unfreeze ends what a Freeze began for By at the epoch Left or before it, and raises the partition's epoch also if there was none, so
// that a Freeze that was proposed before does not happen any more. It may only be proposed when By's log has an entry that raised its
// epoch above Left without having taken the partition over. It is nothing unless the partition has Epoch. Result: Done; Rev.
type Unfreeze struct {
	write
	By    uint32
	Left  uint64
	Epoch uint64
}

// Merge has a partition take over its right neighbour, which is frozen for it, with all that it has. It may only be proposed when the
// stores of all Members have the right one frozen for this partition and this Epoch, so that not even a power cut takes that back. It is
// nothing unless the partition has Epoch and Members are those of its group at its place in the log. Result: Done; Rev, the partition's
// epoch behind it.
type Merge struct {
	write
	Right   uint32
	Epoch   uint64
	Members [][]byte
}

// Freezes tells whether an operation is one that a frozen partition obeys.
func Freezes(o Op) bool {
	switch o.(type) {
	case *Freeze, *Unfreeze:
		return true
	}
	return false
}

func (*Freeze) Kind() Kind   { return KindFreeze }
func (*Freeze) Target() Name { return Name{} }
func (o *Freeze) wire(w *wire) {
	w.uint32(&o.By)
	w.uint(&o.Left)
	w.position(&o.From)
	w.uint(&o.Epoch)
}

func (*Unfreeze) Kind() Kind   { return KindUnfreeze }
func (*Unfreeze) Target() Name { return Name{} }
func (o *Unfreeze) wire(w *wire) {
	w.uint32(&o.By)
	w.uint(&o.Left)
	w.uint(&o.Epoch)
}

func (*Merge) Kind() Kind   { return KindMerge }
func (*Merge) Target() Name { return Name{} }
func (o *Merge) wire(w *wire) {
	w.uint32(&o.Right)
	w.uint(&o.Epoch)
	list(w, &o.Members, w.bytes)
}
