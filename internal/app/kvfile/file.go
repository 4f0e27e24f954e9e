package kvfile

import (
	"encoding/json/jsontext"
	"io"
	"strings"
)

// spoolMemoryMax lets a small import work without a temporary directory.
const spoolMemoryMax = 4 << 20

// Tally is a number of keys, and the name of the first.
type Tally struct {
	Count int
	First string
}

// Add counts a key.
func (t *Tally) Add(key string) {
	if t.Count == 0 {
		t.First = key
	}
	t.Count++
}

// File is a private copy of the records of a valid file, so a later change of that file has no effect.
// No key occurs twice in it, and no field or member twice in a key.
type File struct {
	// Keys is the number of keys and sequences that have records, and Sequences that of the latter.
	Keys, Sequences int
	// Native is set for an export of Kahuna, and Incomplete if its end mark says that it lacks keys.
	Native, Incomplete bool
	// Leased counts etcd's keys on a lease and Consul's keys of a session, a lock or a semaphore, which have no records.
	Leased Tally
	// Flagged counts Consul's keys whose flags are not 0. Their records lack the flags.
	Flagged Tally

	naming  Naming
	records spool
	names   nameLog
	// last is the record that was added last.
	last Record
	// longestKey and longestValue are the records that CheckSizes checks.
	longestKey, longestValue Record
	buffer                   []byte
}

// Naming changes and restricts the names of a file. Each must begin with From, which To replaces, and then with Within.
type Naming struct{ From, To, Within string }

// apply returns the name of a record.
func (n Naming) apply(r Record) (string, error) {
	rest, found := strings.CutPrefix(r.Key, n.From)
	if !found {
		return "", r.Errorf("the name does not begin with %.200q, which is to be renamed; correct or remove the key", n.From)
	}
	r.Key = n.To + rest
	if !strings.HasPrefix(r.Key, n.Within) {
		return "", r.Errorf("the name does not begin with %.200q, which is to be replaced; correct or remove the key", n.Within)
	}
	return r.Key, nil
}

// Load reads and checks a whole file of any known format. The caller must close the result.
func Load(r io.Reader, n Naming) (*File, error) {
	in, err := newInput(r)
	if err != nil {
		return nil, err
	}
	f := &File{naming: n}
	f.records.memoryMax, f.names.entries.memoryMax = spoolMemoryMax, spoolMemoryMax
	defer f.names.entries.close()
	p := parser{in: in, decoder: jsontext.NewDecoder(in), file: f}
	err = p.parse()
	if err == nil {
		err = f.checkRepeats()
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// Close frees the copy.
func (f *File) Close() { f.records.close() }

// At returns a cursor whose next record is the one at a position.
func (f *File) At(p Position) *Cursor {
	return &Cursor{in: f.records.readFrom(int64(p)), next: p, end: Position(f.records.size)}
}

// CheckSizes returns an error if a key or a value exceeds the limits of a server.
func (f *File) CheckSizes(nameBytesMax, valueBytesMax int) error {
	if r := f.longestKey; len(r.Key) > nameBytesMax {
		return r.Errorf("the name has %d bytes, and name-bytes-max is %d; shorten or remove the key", len(r.Key), nameBytesMax)
	}
	if r := f.longestValue; valueBytes(r) > valueBytesMax {
		return r.Errorf("a value has %d bytes, and value-bytes-max is %d; shorten or remove it", valueBytes(r), valueBytesMax)
	}
	return nil
}

func valueBytes(r Record) int {
	if r.Type.IsRow() {
		return 0 // The server checks an entry as a whole.
	}
	return max(len(r.Name), len(r.Value))
}

func (f *File) add(r Record) (err error) {
	r.Key, err = f.naming.apply(r)
	if err == nil && r.Type == Stream {
		err = checkStreamOrder(r, f.last)
	}
	if err != nil {
		return err
	}
	at := Position(f.records.size)
	switch {
	case r.Key == "":
		return r.Errorf("a name must not be empty")
	case r.Type == Sequence:
		f.Keys++
		f.Sequences++
		if err := f.names.add(at, "", r.Key); err != nil {
			return err
		}
	case !r.Continues(f.last):
		f.Keys++
		if err := f.names.add(at, r.Key); err != nil {
			return err
		}
	case r.ExpireAt != f.last.ExpireAt:
		return r.Errorf(`"expires" differs from line %d; give all lines of a collection the same expiry time`, f.last.Line)
	}
	if layouts[r.Type].name != "" {
		if err := f.names.add(at, r.Key, r.Name); err != nil {
			return err
		}
	}
	if len(r.Key) > len(f.longestKey.Key) {
		f.longestKey = r
	}
	if valueBytes(r) > valueBytes(f.longestValue) {
		f.longestValue = r
	}
	f.last = r
	f.buffer = appendRecord(f.buffer[:0], r)
	return f.records.write(f.buffer)
}

func (f *File) checkRepeats() error {
	repeat, err := f.names.findRepeat(namesInMemory)
	if repeat == nil {
		return err
	}
	first, err := f.At(repeat[0]).Next()
	if err != nil {
		return err
	}
	second, err := f.At(repeat[1]).Next()
	if err != nil {
		return err
	}
	part := layouts[second.Type].name
	switch {
	case !second.Continues(first):
		return second.Errorf("line %d has the same key; remove one of them", first.Line)
	case part != "" && first.Name == second.Name:
		return second.Errorf("line %d has the same %s %.200q; remove one of them", first.Line, part, second.Name)
	}
	return second.Errorf("line %d has the same key; keep the lines of a collection together", first.Line)
}
