package locks

import (
	"encoding/binary"
	"math"
	"slices"

	"kahuna/internal/base/codec"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// The first byte of a stored value. A state without start times and without a holder list is stored
// as an op.LockState, whose first byte is none of these. Cluster version 1 has only that format.
const (
	formatState   = 2
	formatHolder  = 3
	formatEndings = 6 // 4 and 5 begin an op.LockState with leases
)

// Hold is a stored hold.
type Hold struct {
	op.Hold
	// Started is the reading of the partition's lease clock when the lease began. It is 0 if the
	// lease was granted at cluster version 1, or by a transaction that has not begun to commit.
	Started int64
}

// State is the value of a lock's record.
type State struct {
	Shared  bool
	Permits uint32
	// Holds are the holds that the record itself contains, oldest first. The holder list continues
	// them.
	Holds []Hold
	list  list
}

// Holders returns the number of holders, including those in the holder list.
func (s *State) Holders() int { return len(s.Holds) + s.list.count }

// HasList reports whether some holders have their own records.
func (s *State) HasList() bool { return s.list.count > 0 }

// List returns the ID of the holder list and its first owner, or 0 and nil if there is no list.
func (s *State) List() (id op.Timestamp, first []byte) {
	if !s.HasList() {
		return 0, nil
	}
	return s.list.id, s.list.first
}

// Inline returns the mode and the holds that the record itself contains.
func (s *State) Inline() op.LockState {
	l := op.LockState{Shared: s.Shared, Permits: s.Permits, Holds: make([]op.Hold, len(s.Holds))}
	for i := range s.Holds {
		l.Holds[i] = s.Holds[i].Hold
	}
	return l
}

func (s *State) encodeV1() []byte {
	l := s.Inline()
	return op.AppendLock(make([]byte, 0, 64), &l)
}

func (s *State) encode() []byte {
	if !s.HasList() && !slices.ContainsFunc(s.Holds, func(h Hold) bool { return h.Started != 0 }) {
		return s.encodeV1()
	}
	b := codec.AppendBool(append(make([]byte, 0, 96), formatState), s.Shared)
	b = codec.AppendUint(b, uint64(s.Permits), uint64(len(s.Holds)))
	for i := range s.Holds {
		b = appendHold(b, &s.Holds[i])
	}
	if b = codec.AppendUint(b, uint64(s.list.count)); s.HasList() {
		b = codec.AppendUint(b, uint64(s.list.id))
		b = codec.AppendBytes(codec.AppendBytes(b, s.list.first), s.list.last)
	}
	return b
}

// Decode decodes the record of a held lock. The owners alias the record's value.
func Decode(rec mvcc.Record) (State, error) {
	_, value, err := cutEndings(rec.Value)
	if err != nil {
		return State{}, err
	}
	s, err := decodeState(value)
	if err != nil || rec.Type != op.TypeString || !s.valid() {
		return State{}, ErrDamaged
	}
	return s, nil
}

func decodeState(b []byte) (s State, err error) {
	if len(b) == 0 || b[0] != formatState {
		return decodeStateV1(b)
	}
	d := codec.NewDecoder(b[1:])
	s.Shared, s.Permits = d.Bool(), d.Uint32()
	for range d.List() {
		s.Holds = append(s.Holds, readHold(d))
	}
	if s.list.count = int(d.UintMax(math.MaxInt32)); s.HasList() {
		s.list.id, s.list.first, s.list.last = op.Timestamp(d.Uint()), d.Bytes(), d.Bytes()
	}
	return s, d.End()
}

func decodeStateV1(b []byte) (State, error) {
	l, err := op.DecodeLock(b)
	s := State{Shared: l.Shared, Permits: l.Permits, Holds: make([]Hold, len(l.Holds))}
	for i, h := range l.Holds {
		s.Holds[i].Hold = h
	}
	return s, err
}

func (s *State) valid() bool {
	holders := uint64(s.Holders())
	if holders == 0 || s.Shared != (s.Permits == 0) || !s.Shared && holders > uint64(s.Permits) {
		return false
	}
	var last op.Timestamp
	for i := range s.Holds {
		h := &s.Holds[i]
		if h.Token < last || !h.valid() {
			return false
		}
		last = h.Token
	}
	return true
}

func (h *Hold) valid() bool {
	return h.Token > 0 && h.Granted >= h.Token && (h.TTLMilli > 0 || h.TTLMilli == 0 && h.Lease != 0)
}

// appendHold appends a hold. A lease precedes the TTL as a negative number.
func appendHold(b []byte, h *Hold) []byte {
	b = codec.AppendUint(codec.AppendBytes(b, h.Owner), uint64(h.Token), uint64(h.Granted-h.Token))
	if h.Lease != 0 {
		b = binary.AppendVarint(b, -int64(h.Lease))
	}
	return binary.AppendVarint(binary.AppendVarint(b, h.TTLMilli), h.Started)
}

func readHold(d *codec.Decoder) (h Hold) {
	h.Owner, h.Token = d.Bytes(), op.Timestamp(d.Uint())
	h.Granted = h.Token + op.Timestamp(d.Uint())
	if h.TTLMilli = d.Int(); h.TTLMilli < 0 {
		h.Lease, h.TTLMilli = op.LeaseID(-h.TTLMilli), d.Int()
	}
	h.Started = d.Int()
	return h
}

// StartLeases returns the value of a lock or holder record in which new leases begin at the lease
// clock reading now. A lease is new if it has no start time and was granted at or after since.
func StartLeases(n op.Name, value []byte, since op.Timestamp, now int64) ([]byte, error) {
	start := func(h *Hold) {
		if h.Started == 0 && h.Granted >= since {
			h.Started = now
		}
	}
	rec := mvcc.Record{Type: op.TypeString, Value: value}
	if n.Space == op.SpaceHold {
		h, err := decodeHolder(rec)
		start(&h.Hold)
		return h.encode(), err
	}
	endings, state, err := cutEndings(value)
	if err != nil || len(state) == 0 {
		return value, err // a tombstone
	}
	rec.Value = state
	s, err := Decode(rec)
	for i := range s.Holds {
		start(&s.Holds[i])
	}
	return endings.prepend(s.encode()), err
}
