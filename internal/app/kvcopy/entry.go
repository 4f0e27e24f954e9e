package kvcopy

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/binary"
	"fmt"

	"kahuna/internal/app/kvfile"
)

// The cost of a key estimates its bytes in a transaction.
const (
	keyCost     = 256
	elementCost = 32
)

// commandBytesMax bounds a command with several names or elements, so that it fits the lowest request-bytes-max.
const commandBytesMax = 32 << 10

// digest identifies a value without holding it. It is the XOR of the elements' hashes, so their order matters only in
// a list, whose hashes include the index. No two elements cancel out, because their names or indexes differ.
type digest struct {
	sum   [sha256.Size]byte
	count int64
}

func (d *digest) add(kind kvfile.Type, e kvfile.Element) {
	switch kind {
	case kvfile.List:
		e.Name = fmt.Sprint(d.count)
	case kvfile.SortedSet:
		e.Value, _ = kvfile.NormalScore(e.Value)
	}
	b := binary.AppendUvarint(make([]byte, 0, 256), uint64(len(e.Name)))
	hash := sha256.Sum256(append(append(b, e.Name...), e.Value...))
	subtle.XORBytes(d.sum[:], d.sum[:], hash[:])
	d.count++
}

// entry is a key of the file.
type entry struct {
	// Record is the first record, and position is its place in the file.
	kvfile.Record
	position kvfile.Position
	digest   digest
	cost     int
	// elements is nil for a collection that costs more than batchCostMax.
	elements []kvfile.Element
	// scattered is set for a sorted set, and for a hash or set whose names do not ascend. lastName is the last of them.
	scattered bool
	lastName  string
	// outcome is the result of the last comparison.
	outcome Outcome
	// inDoubt is the outcome of the last attempt whose commit had an unknown result, or else Unchanged.
	inDoubt Outcome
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
	e.scattered = e.scattered || e.Type == kvfile.SortedSet || element.Name < e.lastName
	e.lastName = element.Name
	e.elements = append(e.elements, element)
	if e.Type != kvfile.String && e.cost > batchCostMax {
		e.elements = nil
	}
}

// replaceCommands returns the commands that give the key its value and expiry time, whatever its present type.
func (e *entry) replaceCommands() [][]string {
	if e.Type == kvfile.String {
		set := []string{"SET", e.Key, e.Value}
		if e.ExpireAt != 0 {
			set = append(set, "PXAT", fmt.Sprint(e.ExpireAt))
		}
		return [][]string{set}
	}
	commands := append([][]string{{"DEL", e.Key}}, addCommands(e.Type, e.Key, e.elements)...)
	if e.ExpireAt != 0 {
		commands = append(commands, e.expiryCommand())
	}
	return commands
}

func (e *entry) expiryCommand() []string {
	if e.ExpireAt == 0 {
		return []string{"PERSIST", e.Key}
	}
	return []string{"PEXPIREAT", e.Key, fmt.Sprint(e.ExpireAt)}
}

// addCommands returns the commands that add elements to a collection.
func addCommands(kind kvfile.Type, key string, elements []kvfile.Element) (commands [][]string) {
	for len(elements) > 0 {
		n := fitting(elements, costOf, commandBytesMax)
		command := []string{collections[kind].add, key}
		for _, e := range elements[:n] {
			switch kind {
			case kvfile.Hash:
				command = append(command, e.Name, e.Value)
			case kvfile.List:
				command = append(command, e.Value)
			case kvfile.Set:
				command = append(command, e.Name)
			case kvfile.SortedSet:
				command = append(command, e.Value, e.Name)
			}
		}
		commands = append(commands, command)
		elements = elements[n:]
	}
	return commands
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
