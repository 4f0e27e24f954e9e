package op

const (
	KindSet       Kind = 1
	KindDelete    Kind = 2
	KindExpire    Kind = 3
	KindIncr      Kind = 4
	KindIncrFloat Kind = 5
	KindAppend    Kind = 6
	KindSetRange  Kind = 7
	KindGet       Kind = 8
	KindHistory   Kind = 9
	KindSweep     Kind = 21
	KindVersion   Kind = 32
	KindPut       Kind = 70
	KindLook      Kind = 71
)

func init() {
	register[Set](Info{Name: "Set", Event: "set", Class: '$'})
	register[Delete](Info{Name: "Delete"})
	register[Expire](Info{Name: "Expire"})
	register[Incr](Info{Name: "Incr", Event: "incrby", Class: '$'})
	register[IncrFloat](Info{Name: "IncrFloat", Event: "incrbyfloat", Class: '$'})
	register[AppendTo](Info{Name: "AppendTo", Flags: InPlace, Event: "append", Class: '$'})
	register[SetRange](Info{Name: "SetRange", Flags: InPlace, Event: "setrange", Class: '$'})
	register[Put](Info{Name: "PutRaw"})
	register[Get](Info{Name: "Get", Flags: PointRead | ReplicaRead})
	register[Look](Info{Name: "GetRaw", Flags: PointRead})
	register[History](Info{Name: "History", Flags: Standalone})
	register[Version](Info{Name: "Version", Flags: PointRead | ReplicaRead | Standalone})
	register[Sweep](Info{Name: "DeleteExpired"})
}

// Cond is a condition on the current version of a key.
type Cond byte

const (
	Always  Cond = 0
	IfNone  Cond = 1 // NX: the key does not exist
	IfAny   Cond = 2 // XX: it exists
	IfEqual Cond = 3 // IFEQ: it exists and its value is CondValue
	IfRev   Cond = 4 // IFREV: its revision is CondRev; 0 means it does not exist
	IfOther Cond = 5 // IFNE: it does not exist, or its value is not CondValue
)

// ExpiryMode says what a Set does to the key's expiry, or what an Expire sets it to.
type ExpiryMode byte

const (
	ExpiryClear ExpiryMode = 0 // no expiry (PERSIST)
	ExpiryKeep  ExpiryMode = 1 // KEEPTTL
	ExpiryIn    ExpiryMode = 2 // ExpiryMilli from the operation's timestamp
	ExpiryAt    ExpiryMode = 3 // at ExpiryMilli, in Unix time
)

// Expiry is an expiry as a client asks for it; it becomes a timestamp when the operation gets its own.
type Expiry struct {
	Mode  ExpiryMode
	Milli int64
}

// Set writes a key. Result: Done (false: the condition failed), Rev (the new revision, or the current one when it failed),
// and with WantOld the old Value and Found.
type Set struct {
	write
	Key       []byte
	Value     []byte
	Cond      Cond
	CondValue []byte
	CondRev   uint64
	Expiry    Expiry
	NoRev     bool // this version leaves no value in the history once it is replaced
	WantOld   bool
}

func (*Set) Kind() Kind     { return KindSet }
func (o *Set) Target() Name { return Key(o.Key) }
func (o *Set) size() int    { return headBytes + len(o.Key) + len(o.Value) + len(o.CondValue) }
func (o *Set) wire(w *wire) {
	w.bytes(&o.Key)
	w.bytes(&o.Value)
	w.byte((*byte)(&o.Cond))
	w.bytes(&o.CondValue)
	w.uint(&o.CondRev)
	w.expiry(&o.Expiry)
	w.bool(&o.NoRev)
	w.bool(&o.WantOld)
}

// Delete deletes a key. Result: Done, Rev (the deletion's), and with WantOld the old Value and Found.
type Delete struct {
	write
	Key       []byte
	Cond      Cond
	CondValue []byte
	CondRev   uint64
	WantOld   bool
}

func (*Delete) Kind() Kind     { return KindDelete }
func (o *Delete) Target() Name { return Key(o.Key) }
func (o *Delete) size() int    { return headBytes + len(o.Key) + len(o.CondValue) }
func (o *Delete) wire(w *wire) {
	w.bytes(&o.Key)
	w.byte((*byte)(&o.Cond))
	w.bytes(&o.CondValue)
	w.uint(&o.CondRev)
	w.bool(&o.WantOld)
}

// ExpireCond is the NX, XX, GT or LT of EXPIRE.
type ExpireCond byte

const (
	ExpireAlways ExpireCond = 0
	ExpireNone   ExpireCond = 1 // NX: only if it has no expiry
	ExpireAny    ExpireCond = 2 // XX: only if it has one
	ExpireLater  ExpireCond = 4 // GT: only if the new one is later (none counts as infinite)
	ExpireSooner ExpireCond = 8 // LT: only if it is sooner
)

// Expire changes a key's expiry and nothing else: no new revision. Conds is a set of ExpireCond bits. An expiry that is not
// in the future deletes the key. Result: Found, Done (false: no such key, or the condition failed), with WantOld the Value.
// For ExpiryClear, Done tells whether there was an expiry.
type Expire struct {
	write
	Key     []byte
	Expiry  Expiry
	Conds   ExpireCond
	WantOld bool
}

func (*Expire) Kind() Kind     { return KindExpire }
func (o *Expire) Target() Name { return Key(o.Key) }
func (o *Expire) size() int    { return headBytes + nameSize(o.Target()) }
func (o *Expire) wire(w *wire) {
	w.bytes(&o.Key)
	w.expiry(&o.Expiry)
	w.byte((*byte)(&o.Conds))
	w.bool(&o.WantOld)
}

// Incr adds Delta to the integer that the key holds (0 if it does not exist). Result: Int; NotInteger, Overflow.
type Incr struct {
	write
	Key   []byte
	Delta int64
}

func (*Incr) Kind() Kind     { return KindIncr }
func (o *Incr) Target() Name { return Key(o.Key) }
func (o *Incr) size() int    { return headBytes + nameSize(o.Target()) }
func (o *Incr) wire(w *wire) {
	w.bytes(&o.Key)
	w.int(&o.Delta)
}

// IncrFloat adds Delta to the number that the key holds. Result: Value, the new text; NotFloat, NotFinite.
type IncrFloat struct {
	write
	Key   []byte
	Delta float64
}

func (*IncrFloat) Kind() Kind     { return KindIncrFloat }
func (o *IncrFloat) Target() Name { return Key(o.Key) }
func (o *IncrFloat) size() int    { return headBytes + nameSize(o.Target()) }
func (o *IncrFloat) wire(w *wire) {
	w.bytes(&o.Key)
	w.float(&o.Delta)
}

// AppendTo appends to the string that the key holds. Result: Int, the new length; TooLarge.
type AppendTo struct {
	write
	Key      []byte
	Value    []byte
	MaxBytes uint64
}

func (*AppendTo) Kind() Kind     { return KindAppend }
func (o *AppendTo) Target() Name { return Key(o.Key) }
func (o *AppendTo) size() int    { return headBytes + len(o.Key) + len(o.Value) }
func (o *AppendTo) wire(w *wire) {
	w.bytes(&o.Key)
	w.bytes(&o.Value)
	w.uint(&o.MaxBytes)
}

// SetRange overwrites part of the string that the key holds, padding with zero bytes. Result: Int, the new length; TooLarge.
type SetRange struct {
	write
	Key      []byte
	Offset   uint64
	Value    []byte
	MaxBytes uint64
}

func (*SetRange) Kind() Kind     { return KindSetRange }
func (o *SetRange) Target() Name { return Key(o.Key) }
func (o *SetRange) size() int    { return headBytes + len(o.Key) + len(o.Value) }
func (o *SetRange) wire(w *wire) {
	w.bytes(&o.Key)
	w.uint(&o.Offset)
	w.bytes(&o.Value)
	w.uint(&o.MaxBytes)
}

// Put writes a value of any type in its stored form, as a Look has read it. Result: Done (false: IfNone, and there is one), Rev.
type Put struct {
	write
	Key    []byte
	Type   byte // of the value, as mvcc numbers them
	Value  []byte
	Expiry Expiry
	IfNone bool
	NoRev  bool
}

func (*Put) Kind() Kind     { return KindPut }
func (o *Put) Target() Name { return Key(o.Key) }
func (o *Put) size() int    { return headBytes + len(o.Key) + len(o.Value) }
func (o *Put) wire(w *wire) {
	w.bytes(&o.Key)
	w.byte(&o.Type)
	w.bytes(&o.Value)
	w.expiry(&o.Expiry)
	w.bool(&o.IfNone)
	w.bool(&o.NoRev)
}

// Get reads a key. Result: Found, Value, Rev, TS, ExpireAt. With AtRev the version of that revision, from the history
// (Found false when there is none; Collected when it is not kept).
type Get struct {
	read
	Key   []byte
	AtRev uint64 // 0: the newest
}

func (*Get) Kind() Kind     { return KindGet }
func (o *Get) Target() Name { return Key(o.Key) }
func (o *Get) size() int    { return headBytes + nameSize(o.Target()) }
func (o *Get) wire(w *wire) {
	w.bytes(&o.Key)
	w.uint(&o.AtRev)
}

// Look reads a key whatever the type of its value. Result: Found, Int, the type, Rev, TS, ExpireAt, and when wanted the Value in
// its stored form. AtRev is as in Get.
type Look struct {
	read
	Key    []byte
	AtRev  uint64
	Values bool
}

func (*Look) Kind() Kind     { return KindLook }
func (o *Look) Target() Name { return Key(o.Key) }
func (o *Look) size() int    { return headBytes + nameSize(o.Target()) }
func (o *Look) wire(w *wire) {
	w.bytes(&o.Key)
	w.uint(&o.AtRev)
	w.bool(&o.Values)
}

// History lists versions of a key, newest first. Result: Items (a deletion has Deleted set).
type History struct {
	read
	Key   []byte
	Limit uint32
}

func (*History) Kind() Kind     { return KindHistory }
func (o *History) Target() Name { return Key(o.Key) }
func (o *History) size() int    { return headBytes + nameSize(o.Target()) }
func (o *History) wire(w *wire) {
	w.bytes(&o.Key)
	w.uint32(&o.Limit)
}

// Version asks for the version of a name, live or not, for WATCH and for transactions. Result: TS, Rev, Found (live), and ExpireAt of one
// that has run out and is not deleted yet; with Full also Value, ExpireAt, as Int the type of the value, and Done when the value is not to be
// kept once it is replaced (NOREV).
type Version struct {
	read
	Name Name
	Full bool
}

func (*Version) Kind() Kind     { return KindVersion }
func (o *Version) Target() Name { return o.Name }
func (o *Version) size() int    { return headBytes + nameSize(o.Target()) }
func (o *Version) wire(w *wire) {
	w.name(&o.Name)
	w.bool(&o.Full)
}

// Sweep turns the version TS of a name that is past its expiry to a deletion; a no-op if it is another version by now.
// Result: Done.
type Sweep struct {
	write
	Name Name
	TS   Timestamp
}

func (*Sweep) Kind() Kind     { return KindSweep }
func (o *Sweep) Target() Name { return o.Name }
func (o *Sweep) size() int    { return headBytes + nameSize(o.Target()) }
func (o *Sweep) wire(w *wire) {
	w.name(&o.Name)
	w.time(&o.TS)
}
