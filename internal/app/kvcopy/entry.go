package kvcopy

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/binary"
	"fmt"
	"slices"

	"kahuna/internal/app/kvfile"
	"kahuna/internal/op"
)

// The cost of a key estimates its bytes in a transaction.
const (
	keyCost     = 256
	elementCost = 32
)

// commandBytesMax bounds a command with several names or elements, so that it fits the lowest transaction-bytes-max.
const commandBytesMax = 8 << 10

// digest identifies a value without holding it. It is the XOR of the elements' hashes, so their order matters only in
// a list or stream, whose hashes include the index. No two elements cancel out, because their names or indexes differ.
type digest struct {
	sum   [sha256.Size]byte
	count int64
}

func (d *digest) add(kind kvfile.Type, e kvfile.Element) {
	switch kind {
	case kvfile.List, kvfile.Stream:
		e.Name += fmt.Sprint(d.count)
	case kvfile.SortedSet:
		e.Value, _ = kvfile.NormalScore(e.Value)
	}
	b := binary.AppendUvarint(make([]byte, 0, 256), uint64(len(e.Name)))
	hash := sha256.Sum256(append(append(b, e.Name...), e.Value...))
	subtle.XORBytes(d.sum[:], d.sum[:], hash[:])
	d.count++
}

// entry is a key or sequence of the file. If its Type is empty, it is a key of the server that the file lacks.
type entry struct {
	// Record is the first record, which keeps its element only for a sequence. position is its place in the file.
	kvfile.Record
	position kvfile.Position
	digest   digest
	cost     int
	// scattered is set for a sorted set, and for a hash or set whose names do not ascend. lastName is the last of them.
	scattered bool
	lastName  string
	// outcome is the result of the last comparison.
	outcome Outcome
	// compared is the timestamp of the version that this comparison has read, or 0 if the key did not exist.
	compared op.Timestamp
	// busy is set if another client has written the key during the import.
	busy bool
	// drifted is set if the outcome writes, and that version differs from ImportOptions.Base.
	drifted bool
	// diff is the difference from that version, if ImportOptions.Diff is set.
	diff string
	// sequenceWrites has the commands for a sequence, which depend on its state in the server.
	sequenceWrites [][]string
	// inDoubt is the outcome of the last attempt whose commit had an unknown result, or else Unchanged.
	inDoubt Outcome
}

func (e *entry) expired(nowMilli int64) bool { return e.ExpireAt != 0 && e.ExpireAt <= nowMilli }

// large reports whether e is a collection that exceeds a batch.
func (e *entry) large() bool { return e.Type != kvfile.String && e.cost > batchCostMax }

// explain adds the line and the key to an error that is not nil.
func (e *entry) explain(err error) error {
	if err == nil {
		return nil
	}
	return e.Errorf("%w", err)
}

func costOf(e kvfile.Element) int { return elementCost + len(e.Name) + len(e.Value) }

// entryReader groups the records of a file by key.
type entryReader struct {
	cursor *kvfile.Cursor
	// current is the entry of the last record, if next has not returned it.
	current *entry
}

// next returns nil at the end of the file.
func (r *entryReader) next() (complete *entry, err error) {
	for complete == nil && r.cursor.More() {
		position := r.cursor.Position()
		record, err := r.cursor.Next()
		if err != nil {
			return nil, err
		}
		if r.current == nil || !record.Continues(r.current.Record) {
			complete = r.current
			r.current = &entry{Record: record, position: position, cost: keyCost + 2*len(record.Key)}
			if record.Type != kvfile.Sequence {
				r.current.Element = kvfile.Element{}
			}
		}
		r.current.add(record.Element)
	}
	if complete == nil {
		complete, r.current = r.current, nil
	}
	return complete, nil
}

func (e *entry) add(element kvfile.Element) {
	e.digest.add(e.Type, element)
	e.cost += costOf(element)
	descends := element.Name < e.lastName && e.Type != kvfile.Stream
	e.scattered = e.scattered || e.Type == kvfile.SortedSet || descends
	e.lastName = element.Name
}

// eachEntry calls each for the entries of a file.
func eachEntry(file *kvfile.File, each func(*entry) error) error {
	for reader := (entryReader{cursor: file.At(0)}); ; {
		e, err := reader.next()
		if e == nil {
			return err
		}
		if err := each(e); err != nil {
			return err
		}
	}
}

// elementReader reads the elements of an entry.
type elementReader struct {
	cursor *kvfile.Cursor
	left   int64
	// err is the error that has ended the elements.
	err error
}

func (e *entry) elements(file *kvfile.File) *elementReader {
	return &elementReader{cursor: file.At(e.position), left: e.digest.count}
}

func (r *elementReader) next() (_ kvfile.Element, more bool) {
	if r.left == 0 || r.err != nil {
		return kvfile.Element{}, false
	}
	var record kvfile.Record
	record, r.err = r.cursor.Next()
	r.left--
	return record.Element, r.err == nil
}

func entryCost(e *entry) int { return e.cost }

func filter(entries []*entry, keep func(*entry) bool) []*entry {
	return slices.DeleteFunc(slices.Clone(entries), func(e *entry) bool { return !keep(e) })
}

func sum[T any](items []T, size func(T) int) (total int) {
	for _, item := range items {
		total += size(item)
	}
	return total
}

// fitting returns how many of the first items stay within a limit. Any single item fits.
func fitting[T any](items []T, size func(T) int, limit int) int {
	total := 0
	for i, item := range items {
		total += size(item)
		if i > 0 && total > limit {
			return i
		}
	}
	return len(items)
}
