package op

const (
	KindSeqCreate Kind = 16
	KindSeqNext   Kind = 17
	KindSeqSet    Kind = 18
	KindSeqDelete Kind = 19
	KindSeqGet    Kind = 20
	KindSeqAlter  Kind = 210
)

func init() {
	register[SeqCreate](Info{})
	register[SeqNext](Info{})
	register[SeqSet](Info{})
	register[SeqAlter](Info{})
	register[SeqDelete](Info{Flags: Deletes})
	register[SeqGet](Info{Flags: PointRead | ReplicaRead})
}

// SeqSettings are the settings of a sequence. Start is its first value.
type SeqSettings struct {
	Start int64
	Step  int64 // never 0
	Min   int64
	Max   int64
	Cycle bool
}

// SeqCreate creates a sequence. Result: Done, also if it exists with the same settings. The status
// is Exists if it has different settings.
type SeqCreate struct {
	write
	Name []byte
	SeqSettings
	// Skip is the number of values that count as allocated in the new sequence.
	Skip uint64 `codec:"-" since:"11"`
}

func (*SeqCreate) Kind() Kind     { return KindSeqCreate }
func (o *SeqCreate) Target() Name { return Seq(o.Name) }
func (o *SeqCreate) size() int    { return headBytes + nameSize(o.Target()) }

// SeqNext allocates Count values and creates the sequence if necessary. Result: Range; or
// Exhausted or IdemMismatch.
type SeqNext struct {
	write
	Name      []byte
	Count     uint32
	Idem      []byte // optional idempotency key
	IdemMilli int64  // how long the result is kept under Idem
	// Skip is SeqCreate.Skip. It has no effect if the sequence exists.
	Skip uint64 `codec:"-" since:"11"`
}

func (*SeqNext) Kind() Kind     { return KindSeqNext }
func (o *SeqNext) Target() Name { return Seq(o.Name) }
func (o *SeqNext) size() int    { return headBytes + len(o.Name) + len(o.Idem) }

// SeqSet sets the last allocated value of a sequence. Result: Done; or NotFound, OutOfBounds, or
// WrongDirection unless Force is set.
type SeqSet struct {
	write
	Name  []byte
	Value int64
	Force bool
}

func (*SeqSet) Kind() Kind     { return KindSeqSet }
func (o *SeqSet) Target() Name { return Seq(o.Name) }
func (o *SeqSet) size() int    { return headBytes + nameSize(o.Target()) }

// SeqAlter changes the settings of a sequence. A nil field keeps its setting. Result: Done; or NotFound,
// BadSettings, WrongDirection if Step changes its sign, or OutOfBounds if the bounds exclude the last
// allocated value or, before the first, Start.
type SeqAlter struct {
	write
	Name           []byte
	Step, Min, Max *int64
	Cycle          *bool
}

func (*SeqAlter) Kind() Kind     { return KindSeqAlter }
func (o *SeqAlter) Target() Name { return Seq(o.Name) }
func (o *SeqAlter) size() int    { return headBytes + nameSize(o.Target()) }

// SeqDelete deletes a sequence. Result: Done.
type SeqDelete struct {
	write
	Name []byte
}

func (*SeqDelete) Kind() Kind     { return KindSeqDelete }
func (o *SeqDelete) Target() Name { return Seq(o.Name) }
func (o *SeqDelete) size() int    { return headBytes + nameSize(o.Target()) }

// SeqGet reads a sequence. Result: Found, Seq.
type SeqGet struct {
	read
	Name []byte
}

func (*SeqGet) Kind() Kind     { return KindSeqGet }
func (o *SeqGet) Target() Name { return Seq(o.Name) }
func (o *SeqGet) size() int    { return headBytes + nameSize(o.Target()) }
