package kvfile

import (
	"encoding/base64"
	"encoding/json/jsontext"
	"fmt"
	"slices"
	"strconv"
)

// member is a member of a JSON object.
type member struct {
	name string
	kind jsontext.Kind
	// text is the content of a string, or the literal of another simple value.
	text string
}

// object is a JSON object from which a parser takes the members that it knows.
type object struct {
	line    int64
	members []member
	// key is the name of the object's key, once it is known.
	key string
	// err is the first problem with the members.
	err error
}

func (o *object) failf(format string, args ...any) {
	switch {
	case o.err != nil:
	case o.key != "":
		o.err = Record{Line: o.line, Key: o.key}.Errorf(format, args...)
	default:
		o.err = fmt.Errorf("line %d: %w", o.line, fmt.Errorf(format, args...))
	}
}

func (o *object) index(name string) int {
	return slices.IndexFunc(o.members, func(m member) bool { return m.name == name })
}

func (o *object) has(name string) bool { return o.index(name) >= 0 }

// take removes a member and returns it.
func (o *object) take(name string) (m member, found bool) {
	i := o.index(name)
	if i < 0 {
		return m, false
	}
	m = o.members[i]
	o.members = slices.Delete(o.members, i, i+1)
	return m, true
}

// takeString takes a member that must exist and be a string.
func (o *object) takeString(name string) string {
	m, found := o.take(name)
	if !found {
		o.failf("%q is missing", name)
	} else if m.kind != '"' {
		o.failf("%q is not a string; put it in double quotes", name)
	}
	return m.text
}

// takeBase64 is takeString for a member in base64.
func (o *object) takeBase64(name string) string {
	encoded := o.takeString(name)
	decoded, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil {
		o.failf("%q must be in base64, but is %.50q", name, encoded)
		return ""
	}
	return string(decoded)
}

// takeNumber takes a number, which is 0 if it is missing. It reads a float, because jq rounds large integers.
func (o *object) takeNumber(name string) float64 {
	m, found := o.take(name)
	if !found {
		return 0
	}
	number, err := strconv.ParseFloat(m.text, 64)
	if err != nil {
		o.failf("%q is not a number", name)
	}
	return number
}

// finish returns the first problem. A member that no parser has taken is one, because it may be a misspelled
// member whose absence would go unnoticed.
func (o *object) finish() error {
	if len(o.members) > 0 {
		o.failf("unexpected member %.50q; correct or remove it", o.members[0].name)
	}
	return o.err
}
