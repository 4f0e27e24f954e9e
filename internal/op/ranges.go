package op

const (
	KindDeleteRange   Kind = 22
	KindScan          Kind = 23
	KindCount         Kind = 24
	KindCollect       Kind = 51
	KindCollectFrom   Kind = 92
	KindCountDatabase Kind = 143
	KindBeginFlush    Kind = 200
	KindEndFlush      Kind = 201
)

func init() {
	register[Scan](Info{Flags: Standalone | FanOut})
	register[Count](Info{Flags: Standalone | FanOut | Unsampled})
	register[CountDatabase](Info{Flags: Standalone | FanOut | Unsampled})
	register[DeleteRange](Info{Flags: Deletes | Standalone | Unsampled})
	register[BeginFlush](Info{Flags: Deletes | Standalone | FanOut | Unsampled})
	register[EndFlush](Info{Flags: Admin | Deletes})
	register[Collect](Info{Flags: Unsampled})
	register[CollectFrom](Info{Flags: Unsampled})
}

// Scan lists the keys in the range [From, To). By default it returns them in slot order. With
// ByName, it returns them in key order across all slots of the range, bounded by Start and End.
// Result: Items, and Next if there may be more.
type Scan struct {
	read
	Space    Space
	From     Position // inclusive
	To       Position // exclusive; zero means unbounded
	Prefix   []byte   // see Selects; a scan never leaves one database
	Match    []byte   // glob pattern for the ClientName; empty matches all keys
	ByName   bool
	Start    []byte // with ByName, the lower bound
	After    bool   // with ByName, exclude Start itself
	End      []byte // with ByName, the exclusive upper bound; empty means unbounded
	Limit    uint32 // maximum number of items
	MaxBytes uint32
	Values   bool // return values too
	// Leases sets Item.Lease.
	Leases bool `codec:"-" since:"10"`
}

// Range returns the names that the scan may list.
func (o *Scan) Range() *ScannedRange {
	s := &ScannedRange{Space: o.Space, From: o.From, To: o.To, Prefix: o.Prefix}
	if o.ByName {
		s.Start, s.End = o.Start, o.End
	}
	return s
}

func (*Scan) Kind() Kind                  { return KindScan }
func (o *Scan) Target() Name              { return Name{Space: o.Space} }
func (o *Scan) span() (from, to Position) { return o.From, o.To }
func (o *Scan) size() int {
	return 2*headBytes + spanSize(o.From, o.To) + len(o.Prefix) + len(o.Match) + len(o.Start) + len(o.End)
}

// Count counts the live keys of one name space in a range, in all databases. Result: Count.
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

// CountDatabase is Count for one database.
type CountDatabase struct {
	Count
	DB DB
	// AllowExpired lets a read at a timestamp count expired keys that were not deleted yet, as a read of the
	// current state may. Its cost then follows the later changes instead of the number of keys.
	AllowExpired bool `codec:"-" since:"3"`
}

func (*CountDatabase) Kind() Kind { return KindCountDatabase }

// DeleteRange deletes up to Limit keys in a range whose version is not newer than UpTo. Only nodes of
// release 1.1.0 send it, for FLUSHALL. Result: Count is the number of keys deleted. Next is the
// position to resume from, or nil when the range is done.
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

// BeginFlush hides the keys of some databases in all partitions that overlap a range. Their leaders then
// delete the keys. Result: Done, unless a partition has too many pending flushes or intents. A partition
// returns its keys with intents in Items.
type BeginFlush struct {
	write
	From      Position
	To        Position
	Databases DatabaseSet
}

func (*BeginFlush) Kind() Kind                  { return KindBeginFlush }
func (*BeginFlush) Target() Name                { return Name{Space: SpaceKey} }
func (o *BeginFlush) span() (from, to Position) { return o.From, o.To }
func (o *BeginFlush) size() int                 { return headBytes + spanSize(o.From, o.To) }

// EndFlush drops a partition's flushes up to a timestamp. All keys that they hide must have been deleted.
type EndFlush struct {
	write
	UpTo Timestamp
}

func (*EndFlush) Kind() Kind   { return KindEndFlush }
func (*EndFlush) Target() Name { return Name{} }
func (o *EndFlush) size() int  { return headBytes + nameSize(o.Target()) }

// Collect runs one pass of MVCC GC on a range: it deletes versions that no read at or above the
// safe point can see. Result: Count is the number of versions deleted. Next is the position to resume
// from, or nil when the range is done.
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

// CollectFrom is a Collect that starts at a Name.Sub of the key at From, for a key with more holder
// records than one pass can examine. Result: as for Collect, and Value is the Sub at which to resume.
type CollectFrom struct {
	Collect
	Sub []byte
}

func (*CollectFrom) Kind() Kind  { return KindCollectFrom }
func (o *CollectFrom) size() int { return o.Collect.size() + nameSize(Name{Sub: o.Sub}) }
