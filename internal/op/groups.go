package op

const (
	KindGroupCreate    Kind = 226
	KindGroupSetID     Kind = 227
	KindGroupDestroy   Kind = 228
	KindConsumerCreate Kind = 229
	KindConsumerDelete Kind = 230
	KindGroupRead      Kind = 231
	KindGroupAck       Kind = 232
	KindGroupClaim     Kind = 233
	KindGroupAutoClaim Kind = 234
	KindGroupProbe     Kind = 235
	KindGroupPending   Kind = 236
	KindGroupSummary   Kind = 237
	KindGroupList      Kind = 238
	KindConsumerList   Kind = 239
)

func init() {
	register[GroupCreate](Info{Flags: Paged, Event: "xgroup-create", Class: 't'})
	register[GroupSetID](Info{Flags: Paged, Event: "xgroup-setid", Class: 't'})
	register[GroupDestroy](Info{Flags: Paged | Deletes, Event: "xgroup-destroy", Class: 't'})
	register[ConsumerCreate](Info{Flags: Paged, Event: "xgroup-createconsumer", Class: 't'})
	register[ConsumerDelete](Info{Flags: Paged | Deletes, Event: "xgroup-delconsumer", Class: 't'})
	register[GroupRead](Info{Flags: Paged})
	register[GroupAck](Info{Flags: Paged | Deletes})
	register[GroupClaim](Info{Flags: Paged})
	register[GroupAutoClaim](Info{Flags: Paged})
	register[GroupProbe](Info{Flags: Paged | PointRead})
	register[GroupPending](Info{Flags: Paged})
	register[GroupSummary](Info{Flags: Paged})
	register[GroupList](Info{Flags: Paged})
	register[ConsumerList](Info{Flags: Paged})
}

// These operations act on the consumer groups of a stream; see streams.go for their results. Unless
// stated otherwise, the status is NotFound for a missing key and NoGroup for a missing group.
// GroupRead, GroupClaim and GroupAutoClaim create their consumer.

// UnknownCount is a number of entries that cannot be derived, because of deletions or a chosen ID.
const UnknownCount = -1

// GroupCreate adds a group, and with MakeStream also the stream. Result: Done; or Exists.
type GroupCreate struct {
	write
	Key         []byte
	Group       []byte
	ID          StreamID // the last delivered ID
	AtEnd       bool     // use the stream's last ID instead
	EntriesRead int64
	MakeStream  bool
}

func (*GroupCreate) Kind() Kind     { return KindGroupCreate }
func (o *GroupCreate) Target() Name { return Key(o.Key) }
func (o *GroupCreate) size() int    { return streamOpBytes + len(o.Key) + len(o.Group) }

// GroupSetID sets the position of a group. Result: Done.
type GroupSetID struct {
	write
	Key         []byte
	Group       []byte
	ID          StreamID // the last delivered ID
	AtEnd       bool     // use the stream's last ID instead
	EntriesRead int64
}

func (*GroupSetID) Kind() Kind     { return KindGroupSetID }
func (o *GroupSetID) Target() Name { return Key(o.Key) }
func (o *GroupSetID) size() int    { return streamOpBytes + len(o.Key) + len(o.Group) }

// GroupDestroy removes a group. Result: Done if it existed.
type GroupDestroy struct {
	write
	Key   []byte
	Group []byte
}

func (*GroupDestroy) Kind() Kind     { return KindGroupDestroy }
func (o *GroupDestroy) Target() Name { return Key(o.Key) }
func (o *GroupDestroy) size() int    { return headBytes + len(o.Key) + len(o.Group) }

// ConsumerCreate adds a consumer. Result: Done if it is new.
type ConsumerCreate struct {
	write
	Key      []byte
	Group    []byte
	Consumer []byte
}

func (*ConsumerCreate) Kind() Kind     { return KindConsumerCreate }
func (o *ConsumerCreate) Target() Name { return Key(o.Key) }
func (o *ConsumerCreate) size() int    { return headBytes + len(o.Key) + len(o.Group) + len(o.Consumer) }

// ConsumerDelete removes a consumer and its pending entries. Result: Int is their number.
type ConsumerDelete struct {
	write
	Key      []byte
	Group    []byte
	Consumer []byte
}

func (*ConsumerDelete) Kind() Kind     { return KindConsumerDelete }
func (o *ConsumerDelete) Target() Name { return Key(o.Key) }
func (o *ConsumerDelete) size() int    { return headBytes + len(o.Key) + len(o.Group) + len(o.Consumer) }

// GroupRead delivers the entries after the group's position to a consumer. They become pending unless
// NoAck is set. With History it delivers the consumer's pending entries above After again.
// Result: Undelivered, and Stream: Entries.
type GroupRead struct {
	write
	Key      []byte
	Group    []byte
	Consumer []byte
	Count    int64
	NoAck    bool
	History  bool
	After    StreamID
}

func (*GroupRead) Kind() Kind     { return KindGroupRead }
func (o *GroupRead) Target() Name { return Key(o.Key) }
func (o *GroupRead) size() int    { return streamOpBytes + len(o.Key) + len(o.Group) + len(o.Consumer) }

// GroupAck removes pending entries. Result: Int is their number, and 0 for a missing key or group.
type GroupAck struct {
	write
	Key   []byte
	Group []byte
	IDs   []StreamID
}

func (*GroupAck) Kind() Kind     { return KindGroupAck }
func (o *GroupAck) Target() Name { return Key(o.Key) }
func (o *GroupAck) size() int {
	return headBytes + len(o.Key) + len(o.Group) + len(o.IDs)*streamIDBytes
}

// GroupClaim gives a consumer those of the listed pending entries that have been idle for MinIdle
// milliseconds. It drops those that the stream no longer has. Result: Stream: Entries.
type GroupClaim struct {
	write
	Key         []byte
	Group       []byte
	Consumer    []byte
	MinIdle     int64
	IDs         []StreamID
	JustID      bool     // omit the fields, and do not count a delivery
	Force       bool     // also claim entries that are not pending
	Idle        int64    // the new idle time in milliseconds, unless DeliveredAt is set
	DeliveredAt int64    // the new delivery time in Unix milliseconds; ignored if negative
	Deliveries  int64    // the new delivery count; ignored if negative
	LastID      StreamID // raises the position of the group
}

func (*GroupClaim) Kind() Kind     { return KindGroupClaim }
func (o *GroupClaim) Target() Name { return Key(o.Key) }
func (o *GroupClaim) size() int {
	return streamOpBytes + len(o.Key) + len(o.Group) + len(o.Consumer) + len(o.IDs)*streamIDBytes
}

// GroupAutoClaim is GroupClaim for the pending entries from First on. It examines at most ten times
// Count of them. Result: Stream: Entries, Deleted, and ID is the next First, or zero at the end.
type GroupAutoClaim struct {
	write
	Key      []byte
	Group    []byte
	Consumer []byte
	MinIdle  int64
	First    StreamID
	Count    int64
	JustID   bool
}

func (*GroupAutoClaim) Kind() Kind     { return KindGroupAutoClaim }
func (o *GroupAutoClaim) Target() Name { return Key(o.Key) }
func (o *GroupAutoClaim) size() int {
	return streamOpBytes + len(o.Key) + len(o.Group) + len(o.Consumer)
}

// GroupProbe tells whether a GroupRead would deliver. Result: Undelivered, and Stream: Delivery.
type GroupProbe struct {
	read
	Key   []byte
	Group []byte
}

func (*GroupProbe) Kind() Kind     { return KindGroupProbe }
func (o *GroupProbe) Target() Name { return Key(o.Key) }
func (o *GroupProbe) size() int    { return headBytes + len(o.Key) + len(o.Group) }

// GroupPending lists the pending entries from First to Last that have been idle for MinIdle
// milliseconds. Result: Stream: Pending and Now.
type GroupPending struct {
	read
	Key        []byte
	Group      []byte
	First      StreamID
	Last       StreamID
	Count      int64
	MinIdle    int64
	OfConsumer bool // list only those of Consumer
	Consumer   []byte
}

func (*GroupPending) Kind() Kind     { return KindGroupPending }
func (o *GroupPending) Target() Name { return Key(o.Key) }
func (o *GroupPending) size() int    { return streamOpBytes + len(o.Key) + len(o.Group) + len(o.Consumer) }

// GroupSummary counts pending entries. Result: Stream: Groups has the group, with its first and last
// pending entry and the consumers that have any.
type GroupSummary struct {
	read
	Key   []byte
	Group []byte
}

func (*GroupSummary) Kind() Kind     { return KindGroupSummary }
func (o *GroupSummary) Target() Name { return Key(o.Key) }
func (o *GroupSummary) size() int    { return headBytes + len(o.Key) + len(o.Group) }

// GroupList describes all groups, without their consumers. Result: Stream: Groups.
type GroupList struct {
	read
	Key []byte
}

func (*GroupList) Kind() Kind     { return KindGroupList }
func (o *GroupList) Target() Name { return Key(o.Key) }
func (o *GroupList) size() int    { return headBytes + len(o.Key) }

// ConsumerList describes the consumers of a group. Result: Stream: Now, and Groups has the group.
type ConsumerList struct {
	read
	Key   []byte
	Group []byte
}

func (*ConsumerList) Kind() Kind     { return KindConsumerList }
func (o *ConsumerList) Target() Name { return Key(o.Key) }
func (o *ConsumerList) size() int    { return headBytes + len(o.Key) + len(o.Group) }
