package op

const (
	KindDeleteRange Kind = 22
	KindScan        Kind = 23
	KindCount       Kind = 24
	KindCollect     Kind = 51
	KindChanges     Kind = 75
)

func init() {
	register[Scan](Info{Name: "Scan", Flags: Standalone | FanOut})
	register[Count](Info{Name: "Count", Flags: Standalone | FanOut | Unsampled})
	register[DeleteRange](Info{Name: "DeleteRange", Flags: Standalone | FanOut | Unsampled})
	register[Changes](Info{Name: "Changes", Flags: Unsampled})
	register[Collect](Info{Name: "Collect", Flags: Unsampled})
}

// Scan lists names. Without ByName it goes in the order of slots and starts at From; with ByName it goes in the order of
// names, over all slots of the partition, after After and below End. Result: Items, and Next (or After) when there is more.
type Scan struct {
	read
	Space    Space
	From     Position // ByName false: the first position of interest
	To       Position // the first position past it; the zero Position: to the end
	Prefix   []byte
	Match    []byte // glob; empty: all
	ByName   bool
	Start    []byte // ByName: names from here on
	After    bool   // ByName: Start itself is left out
	End      []byte // ByName: names below this; empty: no bound
	Limit    uint32 // items
	MaxBytes uint32
	Values   bool // with their values
}

func (*Scan) Kind() Kind                  { return KindScan }
func (o *Scan) Target() Name              { return Name{Space: o.Space} }
func (o *Scan) span() (from, to Position) { return o.From, o.To }
func (o *Scan) size() int {
	return 2*headBytes + spanSize(o.From, o.To) + len(o.Prefix) + len(o.Match) + len(o.Start) + len(o.End)
}
func (o *Scan) wire(w *wire) {
	w.byte((*byte)(&o.Space))
	w.position(&o.From)
	w.position(&o.To)
	w.bytes(&o.Prefix)
	w.bytes(&o.Match)
	w.bool(&o.ByName)
	w.bytes(&o.Start)
	w.bool(&o.After)
	w.bytes(&o.End)
	w.uint32(&o.Limit)
	w.uint32(&o.MaxBytes)
	w.bool(&o.Values)
}

// Count counts the live names of a space in a range of slots. Result: Int.
type Count struct {
	read
	Space Space
	From  Position
	To    Position
}

func (*Count) Kind() Kind                  { return KindCount }
func (o *Count) Target() Name              { return Name{Space: o.Space} }
func (o *Count) span() (from, to Position) { return o.From, o.To }
func (o *Count) size() int                 { return headBytes + spanSize(o.From, o.To) }
func (o *Count) wire(w *wire) {
	w.byte((*byte)(&o.Space))
	w.position(&o.From)
	w.position(&o.To)
}

// DeleteRange deletes up to Limit keys of a slot range whose version is not newer than UpTo (FLUSHALL, page by page).
// Result: Int, how many; Next, where to go on, or nothing when this range is done.
type DeleteRange struct {
	write
	Space Space
	From  Position
	To    Position
	UpTo  Timestamp
	Limit uint32
}

func (*DeleteRange) Kind() Kind                  { return KindDeleteRange }
func (o *DeleteRange) Target() Name              { return Name{Space: o.Space} }
func (o *DeleteRange) span() (from, to Position) { return o.From, o.To }
func (o *DeleteRange) size() int                 { return headBytes + spanSize(o.From, o.To) }
func (o *DeleteRange) wire(w *wire) {
	w.byte((*byte)(&o.Space))
	w.position(&o.From)
	w.position(&o.To)
	w.time(&o.UpTo)
	w.uint32(&o.Limit)
}

// Changes lists the versions that names of a space got above Since and up to the timestamp of the read: the oldest ones, as far as the
// limits let it. It is run as a snapshot read. Result: Items, in no particular order (a deletion has Deleted set, a version that was not
// kept Lost); TS, up to where the list is complete for the part of the range that was looked at; Next, where to go on in the range, or
// nothing when it is done. The versions of one timestamp are never parted by the limits, so there may be more of them. Collected when
// Since is below the safe point.
type Changes struct {
	read
	Space    Space
	From     Position
	To       Position // the zero Position: no bound
	Prefix   []byte
	Since    Timestamp
	UpTo     Timestamp // versions above it are of no interest; never above the timestamp of the read
	Limit    uint32    // versions, 1 at least
	MaxBytes uint32    // of names and values
}

func (*Changes) Kind() Kind                  { return KindChanges }
func (o *Changes) Target() Name              { return Name{Space: o.Space} }
func (o *Changes) span() (from, to Position) { return o.From, o.To }
func (o *Changes) size() int                 { return 2*headBytes + spanSize(o.From, o.To) + len(o.Prefix) }
func (o *Changes) wire(w *wire) {
	w.byte((*byte)(&o.Space))
	w.position(&o.From)
	w.position(&o.To)
	w.bytes(&o.Prefix)
	w.time(&o.Since)
	w.time(&o.UpTo)
	w.uint32(&o.Limit)
	w.uint32(&o.MaxBytes)
}

// Collect removes versions that nobody needs above the partition's safe point, of the names of a space in a range, some at a
// time. Result: Int, how many; Next, where to go on, or nothing when the range is done.
type Collect struct {
	write
	Space Space
	From  Position
	To    Position
}

func (*Collect) Kind() Kind                  { return KindCollect }
func (o *Collect) Target() Name              { return Name{Space: o.Space} }
func (o *Collect) span() (from, to Position) { return o.From, o.To }
func (o *Collect) size() int                 { return headBytes + spanSize(o.From, o.To) }
func (o *Collect) wire(w *wire) {
	w.byte((*byte)(&o.Space))
	w.position(&o.From)
	w.position(&o.To)
}
