package op

const (
	KindDump       Kind = 100
	KindRestore    Kind = 101
	KindSweepPages Kind = 102
	KindStagePages Kind = 103
)

func init() {
	register[Dump](Info{Flags: Paged})
	register[Restore](Info{Flags: Paged})
	register[SweepPages](Info{Flags: Deletes | Unsampled})
	register[StagePages](Info{Flags: Unsampled})
}

// Dump reads a key of any type in a transaction. Result: Found, ExpireAt, Key, and Value is the input
// for Restore; or ReadLimit for a collection that is larger than MaxBytes and cannot be staged.
type Dump struct {
	read
	Key      []byte
	MaxBytes uint64
}

func (*Dump) Kind() Kind     { return KindDump }
func (o *Dump) Target() Name { return Key(o.Key) }
func (o *Dump) size() int    { return headBytes + len(o.Key) }

// Restore is PutRaw for a value that Dump has returned in the same transaction.
type Restore struct{ PutRaw }

func (*Restore) Kind() Kind { return KindRestore }

// SweepPages deletes those of the listed pages whose generation the key no longer has. Result: Int
// is the number deleted.
type SweepPages struct {
	write
	Key  []byte
	Subs [][]byte // the Name.Sub of each page
}

func (*SweepPages) Kind() Kind     { return KindSweepPages }
func (o *SweepPages) Target() Name { return Key(o.Key) }
func (o *SweepPages) size() int    { return headBytes + len(o.Key) + fieldsSize(o.Subs) }

// StagePages writes pages of a generation that no head refers to yet. Result: Done, and TS is their
// timestamp.
type StagePages struct {
	write
	Key   []byte
	Pages []Field // the Name.Sub and the content of each page
}

func (*StagePages) Kind() Kind     { return KindStagePages }
func (o *StagePages) Target() Name { return Name{Space: SpacePage, Key: o.Key} }
func (o *StagePages) size() int {
	n := headBytes + len(o.Key)
	for i := range o.Pages {
		n += fieldBytes + len(o.Pages[i].Name) + len(o.Pages[i].Value)
	}
	return n
}
