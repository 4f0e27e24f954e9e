package op

// A merge takes operations in two logs. First, Freeze in its own log freezes the right partition.
// Then the left partition's log decides: Merge subsumes the right partition, or Fence cancels the
// attempt, after which Unfreeze may follow. The left partition's epoch at the time of the Freeze
// identifies the attempt.

const (
	KindSafePoint Kind = 50
	KindSplit     Kind = 60
	KindRecount   Kind = 61
	KindFence     Kind = 62
	KindFreeze    Kind = 63
	KindUnfreeze  Kind = 64
	KindMerge     Kind = 65
)

func init() {
	register[SafePoint](Info{Name: "SafePoint", Flags: Admin})
	register[Split](Info{Name: "Split", Flags: Admin})
	register[Recount](Info{Name: "Recount", Flags: Admin})
	register[Fence](Info{Name: "Fence", Flags: Admin})
	register[Freeze](Info{Name: "Freeze", Flags: Admin | WhenFrozen})
	register[Unfreeze](Info{Name: "Unfreeze", Flags: Admin | WhenFrozen})
	register[Merge](Info{Name: "Merge", Flags: Admin})
}

// SafePoint raises the partition's safe point: reads, prewrites and checks below it are refused from now on, and what only they
// would need may be collected. It is a timestamp that the meta group has agreed on, in the past. Result: TS, the safe point in
// force.
type SafePoint struct {
	write
	At Timestamp
}

func (*SafePoint) Kind() Kind     { return KindSafePoint }
func (*SafePoint) Target() Name   { return Name{} }
func (o *SafePoint) size() int    { return headBytes + nameSize(o.Target()) }
func (o *SafePoint) wire(w *wire) { w.time(&o.At) }

// Split gives a part of a partition's range to a new partition, its child: everything from At on, in one entry of the parent's log. It
// is nothing unless the partition has Epoch at its place in the log, and At lies inside of its range. Result: Done; Rev, the
// partition's epoch behind it.
type Split struct {
	write
	Child uint32 // an id that no partition ever had
	At    Position
	Epoch uint64
}

func (*Split) Kind() Kind   { return KindSplit }
func (*Split) Target() Name { return Name{} }
func (o *Split) size() int  { return headBytes + nameBytes + len(o.At.Name) }
func (o *Split) wire(w *wire) {
	w.uint32(&o.Child)
	w.position(&o.At)
	w.uint(&o.Epoch)
}

// Recount tells a partition how many names it had, of each space, when its own count began anew: after a change of its range. It is
// nothing unless the partition has Epoch and does not know. Result: Done.
type Recount struct {
	write
	Epoch uint64
	Live  []int64 // by space
}

func (*Recount) Kind() Kind   { return KindRecount }
func (*Recount) Target() Name { return Name{} }
func (o *Recount) size() int  { return headBytes + 10*len(o.Live) }
func (o *Recount) wire(w *wire) {
	w.uint(&o.Epoch)
	list(w, &o.Live, w.int)
}

// Fence raises a partition's epoch, so that nothing that was proposed for Epoch happens any more. Result: Done; Rev, the partition's
// epoch behind it.
type Fence struct {
	write
	Epoch uint64
}

func (*Fence) Kind() Kind     { return KindFence }
func (*Fence) Target() Name   { return Name{} }
func (o *Fence) size() int    { return headBytes + nameSize(o.Target()) }
func (o *Fence) wire(w *wire) { w.uint(&o.Epoch) }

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

func (*Freeze) Kind() Kind   { return KindFreeze }
func (*Freeze) Target() Name { return Name{} }
func (o *Freeze) size() int  { return headBytes + nameBytes + len(o.From.Name) }
func (o *Freeze) wire(w *wire) {
	w.uint32(&o.By)
	w.uint(&o.Left)
	w.position(&o.From)
	w.uint(&o.Epoch)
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

func (*Unfreeze) Kind() Kind   { return KindUnfreeze }
func (*Unfreeze) Target() Name { return Name{} }
func (o *Unfreeze) size() int  { return headBytes + nameSize(o.Target()) }
func (o *Unfreeze) wire(w *wire) {
	w.uint32(&o.By)
	w.uint(&o.Left)
	w.uint(&o.Epoch)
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

func (*Merge) Kind() Kind   { return KindMerge }
func (*Merge) Target() Name { return Name{} }
func (o *Merge) size() int {
	n := headBytes
	for _, id := range o.Members {
		n += nameBytes + len(id)
	}
	return n
}
func (o *Merge) wire(w *wire) {
	w.uint32(&o.Right)
	w.uint(&o.Epoch)
	list(w, &o.Members, w.bytes)
}
