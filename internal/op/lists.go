package op

const (
	KindListPush   Kind = 110
	KindListPop    Kind = 111
	KindListSet    Kind = 112
	KindListInsert Kind = 113
	KindListRemove Kind = 114
	KindListTrim   Kind = 115
	KindListRange  Kind = 116
	KindListFind   Kind = 117
)

func init() {
	register[ListPush](Info{Flags: Paged, Event: "rpush", Class: 'l'})
	register[ListPop](Info{Flags: Paged | Deletes, Event: "rpop", Class: 'l'})
	register[ListSet](Info{Flags: Paged, Event: "lset", Class: 'l'})
	register[ListInsert](Info{Flags: Paged, Event: "linsert", Class: 'l'})
	register[ListRemove](Info{Flags: Paged | Deletes, Event: "lrem", Class: 'l'})
	register[ListTrim](Info{Flags: Paged | Deletes, Event: "ltrim", Class: 'l'})
	register[ListRange](Info{Flags: Paged | PointRead | ReplicaRead})
	register[ListFind](Info{Flags: Paged})
}

// A negative list index counts from the tail. See collections.go for the results.

// ListPush adds elements to one end of a list, one after the other. With IfExists it does not
// create the list. Result: Int is the new length.
type ListPush struct {
	write
	Key      []byte
	Elements [][]byte
	Left     bool
	IfExists bool
}

func (*ListPush) Kind() Kind     { return KindListPush }
func (o *ListPush) Target() Name { return Key(o.Key) }
func (o *ListPush) size() int    { return headBytes + len(o.Key) + fieldsSize(o.Elements) }

// ListPop removes up to Count elements from one end of a list. Result: Value has them in the order
// of their removal.
type ListPop struct {
	write
	Key   []byte
	Left  bool
	Count int64
}

func (*ListPop) Kind() Kind     { return KindListPop }
func (o *ListPop) Target() Name { return Key(o.Key) }
func (o *ListPop) size() int    { return headBytes + len(o.Key) }

// ListSet replaces the element at an index. Result: Done; or NotFound or OutOfBounds.
type ListSet struct {
	write
	Key     []byte
	Index   int64
	Element []byte
}

func (*ListSet) Kind() Kind     { return KindListSet }
func (o *ListSet) Target() Name { return Key(o.Key) }
func (o *ListSet) size() int    { return headBytes + len(o.Key) + len(o.Element) }

// ListInsert adds an element next to the first one that equals Pivot. Result: Int is the new
// length, 0 for a missing key, or -1 without such an element.
type ListInsert struct {
	write
	Key     []byte
	Pivot   []byte
	Element []byte
	After   bool
}

func (*ListInsert) Kind() Kind     { return KindListInsert }
func (o *ListInsert) Target() Name { return Key(o.Key) }
func (o *ListInsert) size() int    { return headBytes + len(o.Key) + len(o.Pivot) + len(o.Element) }

// ListRemove removes the first Count occurrences of an element: the last ones if Count is negative,
// and all if it is 0. Result: Int is the number removed.
type ListRemove struct {
	write
	Key     []byte
	Count   int64
	Element []byte
}

func (*ListRemove) Kind() Kind     { return KindListRemove }
func (o *ListRemove) Target() Name { return Key(o.Key) }
func (o *ListRemove) size() int    { return headBytes + len(o.Key) + len(o.Element) }

// ListTrim keeps only the elements from Start to Stop, inclusive.
type ListTrim struct {
	write
	Key   []byte
	Start int64
	Stop  int64
}

func (*ListTrim) Kind() Kind     { return KindListTrim }
func (o *ListTrim) Target() Name { return Key(o.Key) }
func (o *ListTrim) size() int    { return headBytes + len(o.Key) }

// ListRange reads the elements from Start to Stop, inclusive. Result: Value.
type ListRange struct {
	read
	Key   []byte
	Start int64
	Stop  int64
}

func (*ListRange) Kind() Kind     { return KindListRange }
func (o *ListRange) Target() Name { return Key(o.Key) }
func (o *ListRange) size() int    { return headBytes + len(o.Key) }

// ListFind searches a list as LPOS does. A Count or MaxLen of 0 means no limit. Result: Value has
// the indexes in decimal.
type ListFind struct {
	read
	Key     []byte
	Element []byte
	Rank    int64
	Count   int64
	MaxLen  int64
}

func (*ListFind) Kind() Kind     { return KindListFind }
func (o *ListFind) Target() Name { return Key(o.Key) }
func (o *ListFind) size() int    { return headBytes + len(o.Key) + len(o.Element) }
