package op

// The meta group stores cluster metadata (nodes, users, scripts, history holds) as small key/value
// entries. Each write gets a version larger than that of every earlier write, which allows
// compare-and-swap.

const (
	KindTimestampBound Kind = 33
	KindMetaPut        Kind = 37
	KindMetaGet        Kind = 38
	KindMetaList       Kind = 39
)

func init() {
	register[MetaPut](Info{Flags: Meta | WhenDiskFull})
	register[MetaGet](Info{Flags: Meta | PointRead})
	register[MetaList](Info{Flags: Meta})
	register[TimestampBound](Info{Flags: Meta})
}

// MetaPut writes or deletes a metadata entry. Result: Done, and Rev is the new version. If the
// current version is not IfVersion, Done is false, and Found, Value and Rev describe the current
// entry.
type MetaPut struct {
	write
	Key       []byte
	Value     []byte
	Delete    bool
	Any       bool   // ignore IfVersion
	IfVersion uint64 // 0 requires that the entry does not exist
}

func (*MetaPut) Kind() Kind   { return KindMetaPut }
func (*MetaPut) Target() Name { return Name{} }
func (o *MetaPut) size() int  { return headBytes + len(o.Key) + len(o.Value) }

// MetaGet reads a metadata entry. Result: Found, Value, Rev.
type MetaGet struct {
	read
	Key []byte
}

func (*MetaGet) Kind() Kind   { return KindMetaGet }
func (*MetaGet) Target() Name { return Name{} }
func (o *MetaGet) size() int  { return headBytes + len(o.Key) }

// MetaList lists, in key order, the metadata entries whose keys start with Prefix and sort after
// After. Result: at most Limit Items (Key, Value, Rev), and Done if there are no more.
type MetaList struct {
	read
	Prefix []byte
	After  []byte
	Limit  uint32
}

func (*MetaList) Kind() Kind   { return KindMetaList }
func (*MetaList) Target() Name { return Name{} }
func (o *MetaList) size() int  { return headBytes + len(o.Prefix) + len(o.After) }

// TimestampBound raises the timestamp oracle's durable bound to Until. The oracle allocates only
// timestamps below the bound. Result: TS is the bound now in force.
type TimestampBound struct {
	write
	Until Timestamp
}

func (*TimestampBound) Kind() Kind     { return KindTimestampBound }
func (o *TimestampBound) Target() Name { return Name{} }
func (o *TimestampBound) size() int    { return headBytes + nameSize(o.Target()) }
