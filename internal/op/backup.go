package op

import "kahuna/internal/base/codec"

const (
	KindExport Kind = 80
	KindImport Kind = 81

	KindExportVersions Kind = 180
	KindUsage          Kind = 181
)

func init() {
	register[Export](Info{Flags: FanOut | Unsampled})
	register[Import](Info{})
	register[ExportVersions](Info{Flags: FanOut | Unsampled})
	register[Usage](Info{Flags: Standalone | FanOut | Unsampled, MinVersion: V11})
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

// Usage measures the stored rows of the keys with a prefix, or of their pages. Of Export, it uses Space, From and To.
//
// Result: Items has two elements for each key, whose Rev is a number of bytes. The first counts the live rows, and the second,
// which is Deleted, all others. Next is as for Export, and Value is the Suffix with which to resume.
type Usage struct {
	Export
	Prefix []byte
	// Old selects the replaced versions instead of the current ones.
	Old bool
	// Suffix follows the name of From in the storage key of the first row.
	Suffix []byte
	// Now decides which keys have expired.
	Now Timestamp
}

func (*Usage) Kind() Kind  { return KindUsage }
func (o *Usage) size() int { return headBytes + o.Export.size() + len(o.Prefix) + len(o.Suffix) }

// Import writes a row from a backup. The key's revisions continue from the row's. Result: Done.
type Import struct {
	write
	Row
}

func (*Import) Kind() Kind     { return KindImport }
func (o *Import) Target() Name { return o.Name }
func (o *Import) size() int    { return headBytes + RowSize(&o.Row) }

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

func visitRow(w *codec.Wire, r *Row) {
	visitName(w, &r.Name)
	w.Byte((*byte)(&r.Type))
	w.Bytes(&r.Value)
	codec.Uint(w, &r.Rev)
	codec.Uint(w, &r.ExpireAt)
	w.Bool(&r.Deleted)
	visitBoolAndLease(w, &r.NoRev, &r.Lease)
}

// rowBytes is an upper bound for the encoded size of a row without its name and value.
const rowBytes = 32

// RowSize returns an upper bound for the encoded size of r.
func RowSize(r *Row) int { return rowBytes + nameSize(r.Name) + len(r.Value) }

// AppendRow appends the encoding of r. Backup files use the same encoding.
func AppendRow(dst []byte, r *Row) []byte { return codec.Append(dst, r) }

// DecodeRows decodes a sequence of rows. The rows alias b.
func DecodeRows(b []byte) ([]Row, error) { return codec.DecodeAll[Row](b) }

// RowVersion is a Row with the timestamp at which it was written.
type RowVersion struct {
	Row
	TS Timestamp
	// Lost is set if the value was not retained (NOREV).
	Lost bool
}

func visitRowVersion(w *codec.Wire, r *RowVersion) {
	codec.Uint(w, &r.TS)
	w.Bool(&r.Lost)
	visitRow(w, &r.Row)
}

// AppendRowVersion appends the encoding of r. Backup files use the same encoding.
func AppendRowVersion(dst []byte, r *RowVersion) []byte { return codec.Append(dst, r) }

// DecodeRowVersions decodes a sequence of RowVersions, which alias b.
func DecodeRowVersions(b []byte) ([]RowVersion, error) { return codec.DecodeAll[RowVersion](b) }
