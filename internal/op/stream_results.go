package op

import "kahuna/internal/base/codec"

// StreamResult holds what an operation on a stream returns. Times are Unix milliseconds.
type StreamResult struct {
	ID       StreamID
	Now      int64 // the time of the operation, from which idle times follow
	Entries  []StreamEntry
	Deleted  []StreamID // pending entries that were dropped because the stream no longer has them
	Pending  []PendingEntry
	Groups   []GroupInfo // in the order of their names
	Info     *StreamCounters
	Delivery *DeliveryState
}

// StreamEntry is an entry of a stream.
type StreamEntry struct {
	ID StreamID
	// Fields is the flat encoding of the fields and values. It is empty if the entry was deleted, or
	// if only IDs were requested.
	Fields []byte
}

// PendingEntry is an entry that a group has delivered and that is not acknowledged.
type PendingEntry struct {
	ID          StreamID
	Consumer    []byte
	DeliveredAt int64
	Deliveries  int64
}

// GroupInfo describes a consumer group.
type GroupInfo struct {
	Name          []byte
	LastID        StreamID // the last delivered ID
	EntriesRead   int64    // or UnknownCount
	Lag           int64    // valid if HasLag is set
	HasLag        bool
	PendingCount  int64
	ConsumerCount int64
	Pending       []PendingEntry
	Consumers     []ConsumerInfo // in the order of their names
}

// ConsumerInfo describes a consumer.
type ConsumerInfo struct {
	Name         []byte
	SeenAt       int64 // its last attempt to read or claim
	ActiveAt     int64 // its last successful attempt, or -1
	PendingCount int64
	Pending      []PendingEntry
}

// StreamCounters describes a stream.
type StreamCounters struct {
	FirstID      StreamID // of the first entry, or zero
	MaxDeleted   StreamID // the highest ID that StreamDelete has removed
	EntriesAdded int64
	Blocks       int64 // an upper bound for the number of blocks; see Trim
	Groups       int64
}

// DeliveryState changes whenever a group of the stream may have got entries to deliver, or has been
// destroyed.
type DeliveryState struct{ Generation, Signals uint64 }

// Stream returns the view for operations on streams. Its slices alias r.Value.
func (r *Result) Stream() (StreamResult, error) {
	if len(r.Value) == 0 {
		return StreamResult{}, nil
	}
	return codec.Decode[StreamResult](r.Value)
}

// SetStream stores a copy of what Stream returns.
func (r *Result) SetStream(s StreamResult) { r.Value = codec.Append(nil, &s) }

// SetSideEffect records that a StreamAdd has trimmed the stream, or that an operation has created its
// consumer.
func (r *Result) SetSideEffect() { r.third = 1 }

// ExtraEvent returns the keyspace event of an operation's side effect. It has no name if there is
// none.
func ExtraEvent(o Op, res *Result) Event {
	if res.third == 0 || !res.Done {
		return Event{}
	}
	var like Kind
	switch o.Kind() {
	case KindStreamAdd:
		like = KindStreamTrim
	case KindGroupRead, KindGroupClaim, KindGroupAutoClaim:
		like = KindConsumerCreate
	}
	return Event{table[like].Event, table[like].Class}
}
