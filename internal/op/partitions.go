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
	KindChecksum  Kind = 69
)

func init() {
	register[SafePoint](Info{Flags: Admin})
	register[Split](Info{Flags: Admin})
	register[Recount](Info{Flags: Admin})
	register[Fence](Info{Flags: Admin})
	register[Freeze](Info{Flags: Admin | WhenFrozen})
	register[Unfreeze](Info{Flags: Admin | WhenFrozen})
	register[Merge](Info{Flags: Admin})
	register[Checksum](Info{Flags: Admin | WhenDiskFull | Unsampled})
}

// SafePoint raises the partition's safe point to At, a past timestamp that the meta group has
// agreed on. The partition then refuses reads, prewrites and read validations below it, and GC may
// delete versions that only those would need. Result: TS is the safe point now in force.
type SafePoint struct {
	write
	At Timestamp
}

func (*SafePoint) Kind() Kind   { return KindSafePoint }
func (*SafePoint) Target() Name { return Name{} }
func (o *SafePoint) size() int  { return headBytes + nameSize(o.Target()) }

// Split gives the range from At onwards to a new partition, the child, in one entry of the parent's
// log. It is a no-op unless the partition is at Epoch and At lies inside its range. Result: Done;
// Rev is the epoch afterwards.
type Split struct {
	write
	Child uint32 // an id that has never been used
	At    Position
	Epoch uint64
}

func (*Split) Kind() Kind   { return KindSplit }
func (*Split) Target() Name { return Name{} }
func (o *Split) size() int  { return headBytes + nameBytes + len(o.At.Name) }

// Recount supplies the number of live keys that the partition had when a split reset its counters.
// It is a no-op unless the partition is at Epoch and still lacks that number. Result: Done.
type Recount struct {
	write
	Epoch uint64
	Live  []int64 // indexed by Space
}

func (*Recount) Kind() Kind   { return KindRecount }
func (*Recount) Target() Name { return Name{} }
func (o *Recount) size() int  { return headBytes + 10*len(o.Live) }

// Fence raises the partition's epoch, so that everything proposed for Epoch becomes a no-op.
// Result: Done; Rev is the epoch afterwards.
type Fence struct {
	write
	Epoch uint64
}

func (*Fence) Kind() Kind   { return KindFence }
func (*Fence) Target() Name { return Name{} }
func (o *Fence) size() int  { return headBytes + nameSize(o.Target()) }

// Freeze freezes the partition for a merge into its left neighbour By, whose epoch is Left. A
// frozen partition serves no reads and applies no writes until Unfreeze. Freeze is a no-op unless
// the partition is at Epoch, starts at From, and is not frozen for another neighbour or a later
// attempt.
//
// Result: Done, also if it was already frozen for this attempt. Rev is the partition's epoch
// afterwards.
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

// Unfreeze ends a Freeze for the neighbour By at epoch Left or earlier. It raises the partition's
// epoch even if the partition is not frozen, so that a Freeze still in flight becomes a no-op. It
// may be proposed only after By's log has raised By's epoch above Left without merging. It is a
// no-op unless the partition is at Epoch. Result: Done; Rev is the epoch afterwards.
type Unfreeze struct {
	write
	By    uint32
	Left  uint64
	Epoch uint64
}

func (*Unfreeze) Kind() Kind   { return KindUnfreeze }
func (*Unfreeze) Target() Name { return Name{} }
func (o *Unfreeze) size() int  { return headBytes + nameSize(o.Target()) }

// Merge makes the partition subsume its frozen right neighbour. It may be proposed only after every
// node in Members has durably stored that the right partition is frozen for this partition at
// Epoch. It is a no-op unless the partition is at Epoch and Members matches its Raft configuration
// at that log index. Result: Done; Rev is the epoch afterwards.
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

// Checksum makes every replica of a partition or of the meta group capture its state as of the end
// of the entry, so that their checksums can be compared. Result: Done; Rev is the entry's index.
type Checksum struct{ write }

func (*Checksum) Kind() Kind   { return KindChecksum }
func (*Checksum) Target() Name { return Name{} }
func (o *Checksum) size() int  { return headBytes + nameSize(o.Target()) }
