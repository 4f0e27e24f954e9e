package op

const (
	KindStreamAdd    Kind = 220
	KindStreamTrim   Kind = 221
	KindStreamDelete Kind = 222
	KindStreamSetID  Kind = 223
	KindStreamRange  Kind = 224
	KindStreamInfo   Kind = 225
)

func init() {
	register[StreamAdd](Info{Flags: Paged, Event: "xadd", Class: 't'})
	register[StreamTrim](Info{Flags: Paged | Deletes, Event: "xtrim", Class: 't'})
	register[StreamDelete](Info{Flags: Paged | Deletes, Event: "xdel", Class: 't'})
	register[StreamSetID](Info{Flags: Paged, Event: "xsetid", Class: 't'})
	register[StreamRange](Info{Flags: Paged | PointRead | ReplicaRead})
	register[StreamInfo](Info{Flags: Paged})
}

// The operations of this file and of groups.go share these conventions:
//
//   - Found reports that the key existed, and Done that it has changed. The status is WrongType for a
//     key of another type.
//   - The fields that an operation lists after "Stream:" are those of the view Result.Stream.
//   - A Count is an upper bound. NoLimit means that there is none.

// NoLimit is the Count of an operation that returns everything in its range.
const NoLimit = 1<<63 - 1

// streamOpBytes replaces headBytes for an operation with IDs.
const streamOpBytes = headBytes + 3*streamIDBytes

// Statuses of stream operations. They have changed nothing.
const (
	NoGroup        Status = 80 // the stream has no such consumer group
	IDTooLow       Status = 81 // the ID is below what the stream's last ID or entry allows
	IDBelowDeleted Status = 82 // the ID is below that of a deleted entry
)

// IDMode says which parts of a new entry's ID the stream chooses.
type IDMode byte

const (
	GenerateID IDMode = iota // both; the time is that of the operation, unless the last ID is ahead
	GenerateSeq
	ExplicitID
)

// TrimBy selects the entries that a Trim removes from the start of a stream.
type TrimBy byte

const (
	TrimNothing  TrimBy = iota
	TrimByLength        // those beyond MaxLen
	TrimByID            // those below MinID
)

// Trim describes the removal of a stream's oldest entries.
type Trim struct {
	By     TrimBy
	MaxLen int64
	MinID  StreamID
	// Approximate removes only whole blocks of entries, and at most Limit entries.
	Approximate bool
	Limit       int64
}

// StreamAdd appends an entry and then trims the stream. With IfExists it does not create the stream.
// Result: Done and Stream: ID; or IDTooLow, or Exhausted if the last ID is MaxStreamID.
type StreamAdd struct {
	write
	Key      []byte
	Mode     IDMode
	ID       StreamID
	Fields   [][]byte // each field is followed by its value
	IfExists bool
	Trim     Trim
}

func (*StreamAdd) Kind() Kind     { return KindStreamAdd }
func (o *StreamAdd) Target() Name { return Key(o.Key) }
func (o *StreamAdd) size() int    { return streamOpBytes + len(o.Key) + fieldsSize(o.Fields) }

// StreamTrim removes the oldest entries. Result: Int is the number removed.
type StreamTrim struct {
	write
	Key  []byte
	Trim Trim
}

func (*StreamTrim) Kind() Kind     { return KindStreamTrim }
func (o *StreamTrim) Target() Name { return Key(o.Key) }
func (o *StreamTrim) size() int    { return streamOpBytes + len(o.Key) }

// StreamDelete removes entries. They stay pending in their groups. Result: Int is the number removed.
type StreamDelete struct {
	write
	Key []byte
	IDs []StreamID
}

func (*StreamDelete) Kind() Kind     { return KindStreamDelete }
func (o *StreamDelete) Target() Name { return Key(o.Key) }
func (o *StreamDelete) size() int    { return headBytes + len(o.Key) + len(o.IDs)*streamIDBytes }

// StreamSetID sets the last ID. Result: Done; or NotFound, IDTooLow, IDBelowDeleted, or OutOfBounds
// if EntriesAdded is below the length.
type StreamSetID struct {
	write
	Key          []byte
	ID           StreamID
	EntriesAdded int64    // unchanged if negative
	MaxDeleted   StreamID // unchanged if zero
}

func (*StreamSetID) Kind() Kind     { return KindStreamSetID }
func (o *StreamSetID) Target() Name { return Key(o.Key) }
func (o *StreamSetID) size() int    { return streamOpBytes + len(o.Key) }

// StreamRange reads the entries from First to Last, inclusive, or from Last to First with Reverse.
// Result: Collection, TS is the timestamp of the key's version, and Stream: Entries, and ID is the
// last ID.
type StreamRange struct {
	read
	Key     []byte
	First   StreamID
	Last    StreamID
	Count   int64
	Reverse bool
}

func (*StreamRange) Kind() Kind     { return KindStreamRange }
func (o *StreamRange) Target() Name { return Key(o.Key) }
func (o *StreamRange) size() int    { return streamOpBytes + len(o.Key) }

// StreamInfo describes a stream. Result: Collection and Stream: ID, Info, and Entries has the first
// and the last entry; or NotFound. With Full, Entries has the first Count entries, and Groups has
// all groups and consumers, each with its first Count pending entries.
type StreamInfo struct {
	read
	Key   []byte
	Full  bool
	Count int64
}

func (*StreamInfo) Kind() Kind     { return KindStreamInfo }
func (o *StreamInfo) Target() Name { return Key(o.Key) }
func (o *StreamInfo) size() int    { return headBytes + len(o.Key) }
