package op

// Type is the data type of a key's value. The numbers are stored.
type Type byte

const (
	TypeString Type = 1 // also locks, sequences and idempotency records
	// Package collection encodes the other types.
	TypeHash      Type = 2
	TypeList      Type = 3
	TypeSet       Type = 4
	TypeSortedSet Type = 5
	TypeStream    Type = 6
)

// Shape says how a whole value is made of strings, in its flat encoding and in replies.
type Shape byte

const (
	ShapeString  Shape = iota // one string
	ShapeList                 // a sequence of elements
	ShapeSet                  // distinct members
	ShapeFields               // each field is followed by its value
	ShapeScores               // each member is followed by its score, in rank order
	ShapeEntries              // each ID is followed by the flat encoding of its fields and values
)

// TypeInfo holds the properties of a data type.
type TypeInfo struct {
	Name  string // the reply of TYPE
	Shape Shape
	// ReadInParts is the command that reads a value which is too large for one reply.
	ReadInParts string
	// Class is the type's letter in notify-keyspace-events.
	Class byte
	// OwnEvents is set if the keyspace events come from the operations, and not from the new value.
	OwnEvents bool
	// Awaited is set if a command can block until a key of the type exists.
	Awaited bool
}

// types is indexed by Type.
var types = [...]TypeInfo{
	TypeString:    {Name: "string", Shape: ShapeString, Class: '$'},
	TypeHash:      {Name: "hash", Shape: ShapeFields, ReadInParts: "HSCAN", Class: 'h'},
	TypeList:      {Name: "list", Shape: ShapeList, ReadInParts: "LRANGE", Class: 'l', OwnEvents: true, Awaited: true},
	TypeSet:       {Name: "set", Shape: ShapeSet, ReadInParts: "SSCAN", Class: 's', OwnEvents: true},
	TypeSortedSet: {Name: "zset", Shape: ShapeScores, ReadInParts: "ZRANGE", Class: 'z', OwnEvents: true, Awaited: true},
	TypeStream:    {Name: "stream", Shape: ShapeEntries, ReadInParts: "XRANGE", Class: 't', OwnEvents: true},
}

// Info returns the properties of the type. It returns those of a string for 0, which an Item uses
// for a string, and for a type that this build does not know.
func (t Type) Info() *TypeInfo {
	if !t.IsCollection() {
		return &types[TypeString]
	}
	return &types[t]
}

// IsCollection reports whether the type is one whose values have elements.
func (t Type) IsCollection() bool { return t > TypeString && int(t) < len(types) }

// Types returns all data types.
func Types() (all []Type) {
	for t := TypeString; int(t) < len(types); t++ {
		all = append(all, t)
	}
	return all
}
