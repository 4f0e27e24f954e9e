// Package kvfile writes the files of kahuna kv export, and reads those of kahuna kv import, which may also
// come from etcd or Consul. docs/reference/export.md defines the formats.
package kvfile

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// Type is the type of a key, by its name in the reply to TYPE.
type Type string

// The types that a file can hold.
const (
	String    Type = "string"
	Hash      Type = "hash"
	List      Type = "list"
	Set       Type = "set"
	SortedSet Type = "zset"
	Stream    Type = "stream"
	// Sequence is no type of a key. A sequence and a key may have the same name.
	Sequence Type = "sequence"
)

// Element is a string, one element of a collection, or a Row.
type Element struct {
	// Name is the field of a hash, or the member of a set or sorted set.
	Name string
	// Value is the string, the value of a field, the element of a list, or the score of a member.
	Value string
}

// Record is one element of a key. The records of a collection follow each other, and have the same ExpireAt.
type Record struct {
	Key  string
	Type Type
	Element
	// ExpireAt is the expiry time in Unix milliseconds. 0 means never.
	ExpireAt int64
	// Line is the line of the file at which the record begins. Writer ignores it.
	Line int64
}

// Continues reports whether r is a further element of the collection of previous.
func (r Record) Continues(previous Record) bool {
	single := r.Type == String || r.Type == Sequence
	return !single && r.Type == previous.Type && r.Key == previous.Key
}

// Errorf returns an error that names the key of r, and its line if it has one.
func (r Record) Errorf(format string, args ...any) error {
	err := fmt.Errorf("key %.200q: %w", r.Key, fmt.Errorf(format, args...))
	if r.Line == 0 {
		return err
	}
	return fmt.Errorf("line %d: %w", r.Line, err)
}

// NormalScore returns a spelling of a score that is the same for equal scores. ok is false if the text is no score.
func NormalScore(text string) (normal string, ok bool) {
	score, err := strconv.ParseFloat(text, 64)
	return strings.ToLower(strconv.FormatFloat(score, 'g', -1, 64)), err == nil && !math.IsNaN(score)
}
