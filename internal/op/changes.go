package op

const KindChanges Kind = 75

func init() {
	register[Changes](Info{Flags: Unsampled})
}

// Changes lists the versions written after Since and up to the timestamp of the read. It must run
// as a snapshot read. If the limits cut the list, the oldest versions are returned. Versions with
// the same timestamp are separated only by Next, so a result may exceed the limits.
//
// A write can replace a key that has expired or was flushed, and has no tombstone yet. From cluster
// version 4 on, the list then has a deletion before that write. The deletion has the timestamp of the
// write and the revision of the replaced version.
//
// Result: Items, ordered by timestamp and then by key. A deletion has Deleted set, and an item without
// its value has Lost set. TS is the timestamp up to which the list is complete for the part of the
// range that was examined. Next is the position to resume from, or nil when the range is done. The
// status is Collected if Since is below the safe point.
type Changes struct {
	read
	Space    Space
	From     Position
	To       Position // zero means unbounded
	Prefix   []byte
	Since    Timestamp
	UpTo     Timestamp // ignore later versions; capped at the timestamp of the read
	Limit    uint32    // maximum number of versions, at least 1
	MaxBytes uint32    // limit for keys and values together
	// Exact selects only the name that equals Prefix.
	Exact bool `codec:"-" since:"4"`
	// KeysOnly omits all values.
	KeysOnly bool `codec:"-" since:"4"`
	// Meta sets Item.Meta.
	Meta bool `codec:"-" since:"4"`
}

func (*Changes) Kind() Kind                  { return KindChanges }
func (o *Changes) Target() Name              { return Name{Space: o.Space} }
func (o *Changes) span() (from, to Position) { return o.From, o.To }
func (o *Changes) size() int                 { return 2*headBytes + spanSize(o.From, o.To) + len(o.Prefix) }

// ChangeMeta describes an item of the result of Changes.
type ChangeMeta struct {
	Event    ChangeEvent
	Previous PreviousValue
}

// PreviousValue is the value that a change has replaced or deleted. The fields are as in Item.
type PreviousValue struct {
	Deleted bool // the name did not exist
	Lost    bool
	Type    Type
	Value   []byte
}

// ChangeEvent says what a version of a key or lock has done. The numbers are stored.
type ChangeEvent byte

const (
	ChangeUnknown ChangeEvent = 0 // the release that wrote the version did not record its cause
	ChangeSet     ChangeEvent = 1
	ChangeDelete  ChangeEvent = 2
	ChangeExpiry  ChangeEvent = 3 // of a key or a hold
	ChangeLease   ChangeEvent = 4 // the key's lease has ended
	ChangeGrant   ChangeEvent = 5
	ChangeExtend  ChangeEvent = 6
	ChangeUnlock  ChangeEvent = 7
	ChangeBreak   ChangeEvent = 8
	ChangeRevoke  ChangeEvent = 9
)

var changeEventNames = map[ChangeEvent]string{
	ChangeSet: "set", ChangeDelete: "delete", ChangeExpiry: "expiry", ChangeLease: "lease",
	ChangeGrant: "grant", ChangeExtend: "extend", ChangeUnlock: "unlock", ChangeBreak: "break", ChangeRevoke: "revoke",
}

// String returns the word that KCHANGES shows, or "" if the event is unknown.
func (e ChangeEvent) String() string { return changeEventNames[e] }

// ChangeEvent returns the event of a version that ends a hold with this cause.
func (c EndCause) ChangeEvent() ChangeEvent {
	switch c {
	case EndUnlock:
		return ChangeUnlock
	case EndExpiry:
		return ChangeExpiry
	case EndBreak:
		return ChangeBreak
	case EndRevoke:
		return ChangeRevoke
	}
	return ChangeUnknown
}
