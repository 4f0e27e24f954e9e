package op

const (
	KindSetAdd     Kind = 118
	KindSetRemove  Kind = 119
	KindSetPop     Kind = 120
	KindSetHas     Kind = 121
	KindSetMembers Kind = 122
)

func init() {
	register[SetAdd](Info{Flags: Paged, Event: "sadd", Class: 's'})
	register[SetRemove](Info{Flags: Paged | Deletes, Event: "srem", Class: 's'})
	register[SetPop](Info{Flags: Paged | Deletes, Event: "spop", Class: 's'})
	register[SetHas](Info{Flags: Paged | PointRead})
	register[SetMembers](Info{Flags: Paged | PointRead})
}

// SetAdd adds members to a set. Result: Int is the number of new members.
type SetAdd struct {
	write
	Key     []byte
	Members [][]byte
}

func (*SetAdd) Kind() Kind     { return KindSetAdd }
func (o *SetAdd) Target() Name { return Key(o.Key) }
func (o *SetAdd) size() int    { return headBytes + len(o.Key) + fieldsSize(o.Members) }

// SetRemove removes members from a set. Result: Int is the number removed.
type SetRemove struct {
	write
	Key     []byte
	Members [][]byte
}

func (*SetRemove) Kind() Kind     { return KindSetRemove }
func (o *SetRemove) Target() Name { return Key(o.Key) }
func (o *SetRemove) size() int    { return headBytes + len(o.Key) + fieldsSize(o.Members) }

// SetPop removes up to Count members, which Seed selects. Result: Value.
type SetPop struct {
	write
	Key   []byte
	Count int64
	Seed  uint64
}

func (*SetPop) Kind() Kind     { return KindSetPop }
func (o *SetPop) Target() Name { return Key(o.Key) }
func (o *SetPop) size() int    { return headBytes + len(o.Key) }

// SetHas looks up members. Result: Items has one entry for each, with Deleted set if it is missing.
type SetHas struct {
	read
	Key     []byte
	Members [][]byte
}

func (*SetHas) Kind() Kind     { return KindSetHas }
func (o *SetHas) Target() Name { return Key(o.Key) }
func (o *SetHas) size() int    { return headBytes + len(o.Key) + fieldsSize(o.Members) }

// SetMembers reads the members of a set in byte order. Result: Value.
type SetMembers struct {
	read
	Key   []byte
	Limit int64 // 0 means all
}

func (*SetMembers) Kind() Kind     { return KindSetMembers }
func (o *SetMembers) Target() Name { return Key(o.Key) }
func (o *SetMembers) size() int    { return headBytes + len(o.Key) }
