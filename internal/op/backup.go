package op

const (
	KindExport Kind = 80
	KindImport Kind = 81

	KindExportVersions Kind = 180
)

func init() {
	register[Export](Info{Name: "Export", Flags: FanOut | Unsampled})
	register[Import](Info{Name: "Import"})
	register[ExportVersions](Info{Name: "ExportVersions", Flags: FanOut | Unsampled, MinVersion: V2})
}

// Export returns the rows of one name space in a range, as of the timestamp of the read. With
// Since, it returns only versions written after Since, including deletions.
//
// Result: Value holds the rows (see DecodeRows). Next is the position to resume from, or nil when
// the range is done. The status is Collected if Since is below the safe point.
type Export struct {
	read
	Space    Space
	From     Position
	To       Position // zero means unbounded
	After    Name     // resume after this key; zero starts at From
	Since    Timestamp
	MaxBytes uint32 // approximate; at least one row is returned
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

// ExportVersions is an Export that returns every version after Since, key by key and newest first.
// It resumes with the versions of the key After that are older than Below.
//
// Result: as for Export, but Value holds RowVersions (see DecodeRowVersions).
type ExportVersions struct {
	Export
	Below Timestamp
}

func (*ExportVersions) Kind() Kind  { return KindExportVersions }
func (o *ExportVersions) size() int { return headBytes + o.Export.size() }
func (o *ExportVersions) wire(w *wire) {
	o.Export.wire(w)
	w.time(&o.Below)
}

// Import writes a row from a backup. The key's revisions continue from the row's. Result: Done.
type Import struct {
	write
	Row
}

func (*Import) Kind() Kind     { return KindImport }
func (o *Import) Target() Name { return o.Name }
func (o *Import) size() int    { return headBytes + RowSize(&o.Row) }
func (o *Import) wire(w *wire) { w.row(&o.Row) }

// Row is one version of a key as stored in a backup. A Deleted row removes a key that an earlier
// backup may contain.
type Row struct {
	Name Name
	// Type is the Type of the value.
	Type     Type
	Value    []byte
	Rev      uint64
	ExpireAt Timestamp
	Deleted  bool
	NoRev    bool
	Lease    LeaseID
}

func (w *wire) row(r *Row) {
	w.name(&r.Name)
	w.dataType(&r.Type)
	w.bytes(&r.Value)
	w.uint(&r.Rev)
	w.time(&r.ExpireAt)
	w.bool(&r.Deleted)
	w.boolAndLease(&r.NoRev, &r.Lease)
}

// rowBytes is an upper bound for the encoded size of a row without its name and value.
const rowBytes = 32

// RowSize returns an upper bound for the encoded size of r.
func RowSize(r *Row) int { return rowBytes + nameSize(r.Name) + len(r.Value) }

// AppendRow appends the encoding of r. Backup files use the same encoding.
func AppendRow(dst []byte, r *Row) []byte { return appendOne(dst, r, (*wire).row) }

// DecodeRows decodes a sequence of rows. The rows alias b.
func DecodeRows(b []byte) ([]Row, error) { return decodeAll(b, (*wire).row) }

// RowVersion is a Row with the timestamp at which it was written.
type RowVersion struct {
	Row
	TS Timestamp
	// Lost is set if the value was not retained (NOREV).
	Lost bool
}

func (w *wire) rowVersion(r *RowVersion) {
	w.time(&r.TS)
	w.bool(&r.Lost)
	w.row(&r.Row)
}

// AppendRowVersion appends the encoding of r. Backup files use the same encoding.
func AppendRowVersion(dst []byte, r *RowVersion) []byte { return appendOne(dst, r, (*wire).rowVersion) }

// DecodeRowVersions decodes a sequence of RowVersions, which alias b.
func DecodeRowVersions(b []byte) ([]RowVersion, error) { return decodeAll(b, (*wire).rowVersion) }

// decodeAll decodes a concatenation of values.
func decodeAll[T any](b []byte, fields func(*wire, *T)) (all []T, err error) {
	w := decoding(b)
	var zero T
	for w.d.More() {
		all = append(all, zero)
		fields(&w, &all[len(all)-1])
		if w.d.Bad() {
			return nil, ErrMalformed
		}
	}
	return all, nil
}
