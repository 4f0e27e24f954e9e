package op

const (
	KindExport Kind = 80
	KindImport Kind = 81
)

func init() {
	register[Export](Info{Name: "Export", Flags: FanOut | Unsampled})
	register[Import](Info{Name: "Import"})
}

// Export lists what a snapshot read sees of the names of a space between two positions: what a backup has of them. With Since only what was
// written above that, deletions among it. Result: Value, the rows (DecodeRows); Next, where to go on, behind the last of them, or nothing
// when the range is done. Collected when Since is below the safe point.
type Export struct {
	read
	Space    Space
	From     Position
	To       Position // the zero Position: no bound
	After    Name     // only names behind this one; the zero Name: all
	Since    Timestamp
	MaxBytes uint32 // of rows, about; there is one at least
}

func (*Export) Kind() Kind                  { return KindExport }
func (o *Export) Target() Name              { return Name{Space: o.Space} }
func (o *Export) span() (from, to Position) { return o.From, o.To }
func (o *Export) size() int                 { return headBytes + spanSize(o.From, o.To) + nameSize(o.After) }
func (o *Export) wire(w *wire) {
	w.byte((*byte)(&o.Space))
	w.position(&o.From)
	w.position(&o.To)
	w.name(&o.After)
	w.time(&o.Since)
	w.uint32(&o.MaxBytes)
}

// Import writes a version that a backup has. It goes on from the revision that it had there. Result: Done.
type Import struct {
	write
	Row
}

func (*Import) Kind() Kind     { return KindImport }
func (o *Import) Target() Name { return o.Name }
func (o *Import) size() int    { return headBytes + RowSize(&o.Row) }
func (o *Import) wire(w *wire) { w.row(&o.Row) }

// Row is the version of a name as a backup has it. A Deleted one says that an earlier backup may have had the name.
type Row struct {
	Name     Name
	Type     byte // of the value, as mvcc numbers them
	Value    []byte
	Rev      uint64
	ExpireAt Timestamp
	Deleted  bool
	NoRev    bool
}

func (w *wire) row(r *Row) {
	w.name(&r.Name)
	w.byte(&r.Type)
	w.bytes(&r.Value)
	w.uint(&r.Rev)
	w.time(&r.ExpireAt)
	w.bool(&r.Deleted)
	w.bool(&r.NoRev)
}

// rowBytes is more than what a row takes beside its name and value.
const rowBytes = 32

// RowSize is about how many bytes a row takes, never less than it does.
func RowSize(r *Row) int { return rowBytes + nameSize(r.Name) + len(r.Value) }

// AppendRow appends the binary form of a row, which is that of backups.
func AppendRow(dst []byte, r *Row) []byte {
	w := wire{b: dst}
	w.row(r)
	return w.b
}

// DecodeRows reads rows that stand one behind the other. They point into b.
func DecodeRows(b []byte) (rows []Row, err error) {
	w := decoding(b)
	for w.d.More() {
		var r Row
		if w.row(&r); w.d.Bad() {
			return nil, ErrMalformed
		}
		rows = append(rows, r)
	}
	return rows, nil
}
