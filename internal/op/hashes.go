package op

const (
	KindHashSet       Kind = 40
	KindHashDelete    Kind = 41
	KindHashIncr      Kind = 42
	KindHashIncrFloat Kind = 43
	KindHashGet       Kind = 44
)

func init() {
	register[HashSet](Info{Name: "HashSet", Flags: InPlace, Event: "hset", Class: 'h'})
	register[HashDelete](Info{Name: "HashDelete", Flags: InPlace, Event: "hdel", Class: 'h'})
	register[HashIncr](Info{Name: "HashIncr", Flags: InPlace, Event: "hincrby", Class: 'h'})
	register[HashIncrFloat](Info{Name: "HashIncrFloat", Flags: InPlace, Event: "hincrbyfloat", Class: 'h'})
	register[HashGet](Info{Name: "HashGet", Flags: PointRead})
}

// Field is a field of a hash with its value. Both may be empty.
type Field struct {
	Name  []byte
	Value []byte
}

func (w *wire) field(f *Field) {
	w.bytes(&f.Name)
	w.bytes(&f.Value)
}

// HashSet sets fields of the hash that a key holds; a missing one is made. With IfNone it sets nothing when one of the fields is
// there already. Result: Done, Int, how many fields are new; TooLarge.
type HashSet struct {
	write
	Key      []byte
	Fields   []Field
	IfNone   bool
	MaxBytes uint64 // of the whole hash in its stored form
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
func (o *HashSet) wire(w *wire) {
	w.bytes(&o.Key)
	list(w, &o.Fields, w.field)
	w.bool(&o.IfNone)
	w.uint(&o.MaxBytes)
}

// HashDelete deletes fields; with the last one the key goes. Result: Done (something was deleted), Int, how many there were.
type HashDelete struct {
	write
	Key    []byte
	Fields [][]byte
}

func (*HashDelete) Kind() Kind     { return KindHashDelete }
func (o *HashDelete) Target() Name { return Key(o.Key) }
func (o *HashDelete) size() int    { return headBytes + len(o.Key) + fieldsSize(o.Fields) }
func (o *HashDelete) wire(w *wire) {
	w.bytes(&o.Key)
	list(w, &o.Fields, w.bytes)
}

// HashIncr adds Delta to the integer in a field (0 if there is none). Result: Int; NotInteger, Overflow, TooLarge.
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
func (o *HashIncr) wire(w *wire) {
	w.bytes(&o.Key)
	w.bytes(&o.Field)
	w.int(&o.Delta)
	w.uint(&o.MaxBytes)
}

// HashIncrFloat adds Delta to the number in a field. Result: Value, the new text; NotFloat, NotFinite, TooLarge.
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
func (o *HashIncrFloat) wire(w *wire) {
	w.bytes(&o.Key)
	w.bytes(&o.Field)
	w.float(&o.Delta)
	w.uint(&o.MaxBytes)
}

// HashGet reads a hash. Result: Found, Int, how many fields it has; Items, one for each of Fields in their order (Deleted: the
// hash has no such field), whose values may take MaxBytes together, else TooLarge; with Whole the hash in its stored form as Value.
type HashGet struct {
	read
	Key      []byte
	Fields   [][]byte
	Whole    bool
	MaxBytes uint64
}

func (*HashGet) Kind() Kind     { return KindHashGet }
func (o *HashGet) Target() Name { return Key(o.Key) }
func (o *HashGet) size() int    { return headBytes + len(o.Key) + fieldsSize(o.Fields) }
func (o *HashGet) wire(w *wire) {
	w.bytes(&o.Key)
	list(w, &o.Fields, w.bytes)
	w.bool(&o.Whole)
	w.uint(&o.MaxBytes)
}

// fieldBytes is more than what the lengths of a field and its value take.
const fieldBytes = 20

func fieldsSize(fields [][]byte) (n int) {
	for _, f := range fields {
		n += fieldBytes + len(f)
	}
	return n
}
