package op

// The meta group stores cluster metadata (nodes, users, scripts, history holds) as small key/value
// entries. Each write gets a version larger than that of every earlier write, which allows
// compare-and-swap.

const (
	KindClockBound Kind = 33
	KindMetaPut    Kind = 37
	KindMetaGet    Kind = 38
	KindMetaList   Kind = 39
)

func init() {
	register[MetaPut](Info{Name: "MetaPut", Flags: Meta | WhenDiskFull})
	register[MetaGet](Info{Name: "MetaGet", Flags: Meta | PointRead})
	register[MetaList](Info{Name: "MetaList", Flags: Meta})
	register[ClockBound](Info{Name: "TimestampBound", Flags: Meta})
}

// MetaPut writes or deletes a document of the meta group. Result: Done, and Rev, its new version; or not Done when the version
// is not IfVersion, and then Found, Value and Rev of what is there.
type MetaPut struct {
	write
	Key       []byte
	Value     []byte
	Delete    bool
	Any       bool   // whatever the version is
	IfVersion uint64 // 0: it does not exist
}

func (*MetaPut) Kind() Kind   { return KindMetaPut }
func (*MetaPut) Target() Name { return Name{} }
func (o *MetaPut) size() int  { return headBytes + len(o.Key) + len(o.Value) }
func (o *MetaPut) wire(w *wire) {
	w.bytes(&o.Key)
	w.bytes(&o.Value)
	w.bool(&o.Delete)
	w.bool(&o.Any)
	w.uint(&o.IfVersion)
}

// MetaGet reads a document. Result: Found, Value, Rev.
type MetaGet struct {
	read
	Key []byte
}

func (*MetaGet) Kind() Kind     { return KindMetaGet }
func (*MetaGet) Target() Name   { return Name{} }
func (o *MetaGet) size() int    { return headBytes + len(o.Key) }
func (o *MetaGet) wire(w *wire) { w.bytes(&o.Key) }

// MetaList lists the documents whose keys begin with Prefix, in order, those after After. Result: Items (Key, Value, Rev), at
// most Limit, and Done when there are no more.
type MetaList struct {
	read
	Prefix []byte
	After  []byte
	Limit  uint32
}

func (*MetaList) Kind() Kind   { return KindMetaList }
func (*MetaList) Target() Name { return Name{} }
func (o *MetaList) size() int  { return headBytes + len(o.Prefix) + len(o.After) }
func (o *MetaList) wire(w *wire) {
	w.bytes(&o.Prefix)
	w.bytes(&o.After)
	w.uint32(&o.Limit)
}

// ClockBound promises, in the meta group, that no timestamp at or above Until is given out before a larger bound is set.
// Result: TS, the bound in force.
type ClockBound struct {
	write
	Until Timestamp
}

func (*ClockBound) Kind() Kind     { return KindClockBound }
func (o *ClockBound) Target() Name { return Name{} }
func (o *ClockBound) size() int    { return headBytes + nameSize(o.Target()) }
func (o *ClockBound) wire(w *wire) { w.time(&o.Until) }
