package op

const (
	KindHashSet       Kind = 40
	KindHashDelete    Kind = 41
	KindHashIncr      Kind = 42
	KindHashIncrFloat Kind = 43
	KindHashGet       Kind = 44
)

func init() {
	register[HashSet](Info{Flags: InPlace | Paged, Event: "hset", Class: 'h'})
	register[HashDelete](Info{Flags: InPlace | Paged, Event: "hdel", Class: 'h'})
	register[HashIncr](Info{Flags: InPlace | Paged, Event: "hincrby", Class: 'h'})
	register[HashIncrFloat](Info{Flags: InPlace | Paged, Event: "hincrbyfloat", Class: 'h'})
	register[HashGet](Info{Flags: PointRead | Paged})
}

// Field is a hash field and its value. Either may be empty.
type Field struct {
	Name  []byte
	Value []byte
}

// HashSet sets fields of a hash and creates the hash if necessary. With IfNone, it sets nothing if
// any of the fields exists. Result: Done, and Int is the number of new fields; or TooLarge.
type HashSet struct {
	write
	Key      []byte
	Fields   []Field
	IfNone   bool
	MaxBytes uint64 // limit for the whole encoded hash at cluster version 1
}

func (*HashSet) Kind() Kind     { return KindHashSet }
func (o *HashSet) Target() Name { return Key(o.Key) }
func (o *HashSet) size() int {
	n := headBytes
	for i := range o.Fields {
		n += fieldBytes + len(o.Fields[i].Name) + len(o.Fields[i].Value)
	}
	return n + len(o.Key)
}

// HashDelete deletes fields of a hash. Deleting the last field deletes the key. Result: Done if any
// field existed, and Int is the number of fields deleted.
type HashDelete struct {
	write
	Key    []byte
	Fields [][]byte
}

func (*HashDelete) Kind() Kind     { return KindHashDelete }
func (o *HashDelete) Target() Name { return Key(o.Key) }
func (o *HashDelete) size() int    { return headBytes + len(o.Key) + fieldsSize(o.Fields) }

// HashIncr adds Delta to the integer in a field. A missing field counts as 0. Result: Int is the
// sum; or NotInteger, Overflow or TooLarge.
type HashIncr struct {
	write
	Key      []byte
	Field    []byte
	Delta    int64
	MaxBytes uint64
}

func (*HashIncr) Kind() Kind     { return KindHashIncr }
func (o *HashIncr) Target() Name { return Key(o.Key) }
func (o *HashIncr) size() int    { return headBytes + len(o.Key) + len(o.Field) }

// HashIncrFloat adds Delta to the number in a field. Result: Value is the sum as text; or NotFloat,
// NotFinite or TooLarge.
type HashIncrFloat struct {
	write
	Key      []byte
	Field    []byte
	Delta    float64
	MaxBytes uint64
}

func (*HashIncrFloat) Kind() Kind     { return KindHashIncrFloat }
func (o *HashIncrFloat) Target() Name { return Key(o.Key) }
func (o *HashIncrFloat) size() int    { return headBytes + len(o.Key) + len(o.Field) }

// HashGet reads a hash. Result: Found, and Int is the number of fields. Items has one entry for
// each of Fields, in order, with Deleted set if the field does not exist. With Whole, Value is the
// encoded hash. The status is TooLarge if the requested values exceed MaxBytes together.
type HashGet struct {
	read
	Key      []byte
	Fields   [][]byte
	Whole    bool
	MaxBytes uint64
	// NoValues reads no values. Items then have their lengths in decimal, and Value has empty ones.
	NoValues bool `codec:"-" since:"3"`
}

func (*HashGet) Kind() Kind     { return KindHashGet }
func (o *HashGet) Target() Name { return Key(o.Key) }
func (o *HashGet) size() int    { return headBytes + len(o.Key) + fieldsSize(o.Fields) }

// fieldBytes is an upper bound for the two length prefixes of a field.
const fieldBytes = 20

func fieldsSize(fields [][]byte) (n int) {
	for _, f := range fields {
		n += fieldBytes + len(f)
	}
	return n
}
