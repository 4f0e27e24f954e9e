package datatypes

import (
	"bytes"

	"kahuna/internal/base/codec"
	"kahuna/internal/op"
	"kahuna/internal/state/collection"
	"kahuna/mvcc"
)

// runShared runs an operation that applies to several types.
func runShared(v mvcc.View, o op.Op) (res op.Result, handled bool, err error) {
	switch o := o.(type) {
	case *op.Length:
		res, err = read(v, o.Key, o.Type, false, func(members) op.Result { return op.Result{} })
	case *op.Sample:
		res, err = read(v, o.Key, o.Type, o.NoValues, func(m members) op.Result { return sample(m, o) })
	case *op.ScanElements:
		res, err = read(v, o.Key, o.Type, o.NoValues, func(m members) op.Result { return scan(m, o, v.Version()) })
	case *op.Store:
		res, err = store(v, o)
	default:
		return op.Result{}, false, nil
	}
	return res, true, err
}

// members gives access to a hash, set or sorted set by the byte order of its fields or members.
type members interface {
	sized
	// Seek returns the number of members below member.
	Seek(member []byte) int
	// pack adds the ranks in [from, to) to p.
	pack(p *packed, from, to int)
	// packAll returns all elements in the usual order of the type.
	packAll() packed
	// small reports whether a scan returns the whole collection in one call.
	small(op.ClusterVersion) bool
}

// Redis returns a whole set or sorted set of up to smallLen members from one scan call, and a whole hash of up to
// smallHashLen fields. smallHashBytes is the size of such a hash if each field and value has Redis's limit of 64 bytes.
const smallLen, smallHashLen, smallHashBytes = 128, 512, 1 + 2*smallHashLen*(1+64)

// hashMembers is a hash. Its values read as empty unless values is set.
type hashMembers struct {
	*collection.Hash
	values bool
}

func (h hashMembers) pack(p *packed, from, to int) {
	for field, value := range h.Range(from, to, h.values) {
		p.add(field, value)
	}
}

func (h hashMembers) packAll() packed { return h.Flat(h.values) }

func (h hashMembers) small(rules op.ClusterVersion) bool {
	if rules < op.V10 {
		return h.Bytes() <= collection.FlatBytesMax
	}
	return h.Len() <= smallHashLen && h.Bytes() <= smallHashBytes
}

type setMembers struct{ *collection.Set }

func (s setMembers) pack(p *packed, from, to int) {
	for member := range s.Range(from, to) {
		p.add(member)
	}
}

func (s setMembers) packAll() packed { return readRange(s, 0, s.Len(), s.Range(0, s.Len())) }
func (s setMembers) small(op.ClusterVersion) bool {
	return s.Len() <= smallLen && s.Bytes() <= scanBytes
}

type sortedMembers struct{ *collection.SortedSet }

func (z sortedMembers) Seek(member []byte) int { return z.SeekMember(member, false) }

func (z sortedMembers) pack(p *packed, from, to int) {
	for member, score := range z.RangeByMember(from, to) {
		p.addScored(member, score)
	}
}

func (z sortedMembers) packAll() packed { return readScored(z.SortedSet, 0, z.Len(), false) }
func (z sortedMembers) small(op.ClusterVersion) bool {
	return z.Len() <= smallLen && z.Bytes() <= scanBytes
}

// read calls rule with the collection at a key. A list has no members, so only its length is read.
func read(v mvcc.View, key []byte, typ op.Type, noValues bool, rule func(members) op.Result) (op.Result, error) {
	rule = described(rule)
	switch typ {
	case op.TypeHash:
		return collection.UseHash(v, key, func(h *collection.Hash) op.Result { return rule(hashMembers{h, !noValues}) })
	case op.TypeSet:
		return collection.UseSet(v, key, func(s *collection.Set) op.Result { return rule(setMembers{s}) })
	case op.TypeSortedSet:
		return collection.UseSortedSet(v, key, func(z *collection.SortedSet) op.Result { return rule(sortedMembers{z}) })
	}
	return collection.UseList(v, key, described(func(*collection.List) op.Result { return op.Result{} }))
}

func sample(m members, o *op.Sample) op.Result {
	if o.Count >= int64(m.Len()) {
		return op.Result{Value: m.packAll()}
	}
	var p packed
	for rank := range random(o.Seed).ranks(atMost(o.Count, m.Len()), m.Len(), o.Repeat) {
		m.pack(&p, rank, rank+1)
		if len(p) > collection.ReadBytesMax {
			return op.Result{Status: op.ReadLimit}
		}
	}
	return op.Result{Value: p}
}

// A scan stops early once it has scanBytes. It reads scanChunk elements at a time, or one if their
// average size exceeds longElementBytes.
const scanChunk, scanBytes, longElementBytes = 16, 1 << 20, 512

func scan(m members, o *op.ScanElements, rules op.ClusterVersion) op.Result {
	if len(o.From) == 0 && m.small(rules) {
		return op.Result{Value: m.packAll()}
	}
	var p packed
	at, chunk := m.Seek(o.From), scanChunk
	if rules >= op.V3 && m.Bytes() > m.Len()*longElementBytes {
		chunk = 1
	}
	for stop := at + atMost(max(o.Count, 1), m.Len()-at); at < stop && len(p) < scanBytes; {
		next := min(at+chunk, stop)
		m.pack(&p, at, next)
		at = next
	}
	if at == m.Len() {
		return op.Result{Value: p}
	}
	return op.Result{Value: p, Next: &op.Position{Name: separator(memberAt(m, at-1), memberAt(m, at))}}
}

// memberAt returns the member with a rank.
func memberAt(m members, rank int) []byte {
	var p packed
	m.pack(&p, rank, rank+1)
	return codec.NewDecoder(p[1:]).Bytes()
}

// separator returns the shortest prefix of next that is above last.
func separator(last, next []byte) []byte {
	n := 0
	for n < len(last) && last[n] == next[n] {
		n++
	}
	return bytes.Clone(next[:n+1])
}

func store(v mvcc.View, o *op.Store) (res op.Result, err error) {
	size := 1
	for _, e := range o.Elements {
		size += len(e.Member) + elementOverheadMax
	}
	if size > collection.BytesMax { // checked first, because the deletion cannot be undone
		return op.Result{Status: op.CollectionFull}, nil
	}
	_, found, err := v.Get(op.Key(o.Key))
	if err == nil && found {
		_, err = v.Delete(op.Key(o.Key))
	}
	if err != nil {
		return op.Result{}, err
	}
	switch o.Type {
	case op.TypeSet:
		res, err = collection.UseSet(v, o.Key, fill(o, func(s *collection.Set, e op.Scored) { s.Add(e.Member) }))
	case op.TypeSortedSet:
		res, err = collection.UseSortedSet(v, o.Key, fill(o, func(z *collection.SortedSet, e op.Scored) { z.Set(e.Member, e.Score) }))
	default:
		res, err = collection.UseList(v, o.Key, fill(o, func(l *collection.List, e op.Scored) { l.Insert(l.Len(), e.Member) }))
	}
	if err != nil {
		return op.Result{}, err
	}
	res.Found, res.Done = found, res.Done || found
	return res, nil
}

// elementOverheadMax is an upper bound for the length prefixes and the score of an element.
const elementOverheadMax = 16

func fill[C sized](o *op.Store, add func(C, op.Scored)) func(C) op.Result {
	return described(func(c C) op.Result {
		for _, e := range o.Elements {
			add(c, e)
		}
		return op.Result{}
	})
}
