package op

const KindGuard Kind = 163

func init() {
	register[Guard](Info{Flags: Urgent | Precondition | Unsampled})
}

// GuardRefused is the status of a Multi with a Guard that the leader could not confirm. Nothing was changed.
const GuardRefused Status = 54

// Cell is the hash by which the oracle knows a lock, a lease, or one of their holds or attachments.
type Cell uint32

// Guard takes the place of a precondition of another partition in a Multi. Package guard has the protocol. The leader
// checks it before it proposes the Multi, so a Guard in the log has passed. Like LockHeld, it changes nothing but counts
// as a write. Result: Done.
type Guard struct {
	write
	At []byte // any key of the Multi's partition, by which the operation is routed
	// Since is a timestamp at which the precondition was true. Only a change of Cells can make it false before Until.
	Since Timestamp
	Until Timestamp // 0 if the precondition has no time limit
	Cells []Cell
}

func (*Guard) Kind() Kind     { return KindGuard }
func (o *Guard) Target() Name { return Lock(o.At) }
func (o *Guard) size() int    { return headBytes + len(o.At) + 5*len(o.Cells) }
