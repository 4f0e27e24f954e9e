package op

const (
	KindLength       Kind = 130
	KindSample       Kind = 131
	KindScanElements Kind = 132
	KindStore        Kind = 133
)

func init() {
	register[Length](Info{Flags: Paged | PointRead | ReplicaRead})
	register[Sample](Info{Flags: Paged | PointRead})
	register[ScanElements](Info{Flags: Paged | PointRead})
	register[Store](Info{Flags: Paged})
}

// The operations on lists, sets and sorted sets, and those of this file, share these conventions:
//
//   - Found reports that the key existed, and Done that it has changed. The result has the
//     Collection view. The status is WrongType for a key of another type.
//   - Elements are returned in Value, in the flat encoding of package collection: a field is followed
//     by its value, and a member of a sorted set by its score.

// EventOf returns the keyspace notification for a key that o changes, and its class. It refines
// Info.Event, which cannot depend on the fields of an operation.
func EventOf(o Op) (event string, class byte) {
	info := &table[o.Kind()]
	switch o := o.(type) {
	case *ListPush:
		if o.Left {
			return "lpush", info.Class
		}
	case *ListPop:
		if o.Left {
			return "lpop", info.Class
		}
	case *SortedAdd:
		if o.Increment {
			return "zincr", info.Class
		}
	case *SortedPop:
		if o.Highest {
			return "zpopmax", info.Class
		}
	case *SortedRemoveRange:
		switch o.Range.By {
		case ByScore:
			return "zremrangebyscore", info.Class
		case ByMember:
			return "zremrangebylex", info.Class
		}
	}
	return info.Event, info.Class
}

// Length reads the number of elements. Result: Collection.
type Length struct {
	read
	Key  []byte
	Type Type
}

func (*Length) Kind() Kind     { return KindLength }
func (o *Length) Target() Name { return Key(o.Key) }
func (o *Length) size() int    { return headBytes + len(o.Key) }

// Sample reads Count elements of a hash, set or sorted set, which Seed selects. They are distinct
// unless Repeat is set. If Count is not below the number of elements, it reads each one once.
// Result: Value.
type Sample struct {
	read
	Key    []byte
	Type   Type
	Count  int64
	Repeat bool
	Seed   uint64
	// NoValues returns the fields of a hash with empty values.
	NoValues bool `codec:"-" since:"3"`
}

func (*Sample) Kind() Kind     { return KindSample }
func (o *Sample) Target() Name { return Key(o.Key) }
func (o *Sample) size() int    { return headBytes + len(o.Key) }

// ScanElements reads about Count elements of a hash, set or sorted set in byte order, starting at
// From. It reads a small collection whole. Result: Value, and Next.Name is the next From.
type ScanElements struct {
	read
	Key   []byte
	Type  Type
	From  []byte
	Count int64
	// NoValues returns the fields of a hash with empty values.
	NoValues bool `codec:"-" since:"3"`
}

func (*ScanElements) Kind() Kind     { return KindScanElements }
func (o *ScanElements) Target() Name { return Key(o.Key) }
func (o *ScanElements) size() int    { return headBytes + len(o.Key) + len(o.From) }

// Store replaces a key of any type with a list, set or sorted set without an expiry time, or
// deletes the key if there are no elements. Event is its keyspace notification. Result: Collection.
type Store struct {
	write
	Key      []byte
	Type     Type
	Elements []Scored
	Event    []byte
}

func (*Store) Kind() Kind     { return KindStore }
func (o *Store) Target() Name { return Key(o.Key) }
func (o *Store) size() int    { return headBytes + len(o.Key) + scoredSize(o.Elements) + len(o.Event) }
