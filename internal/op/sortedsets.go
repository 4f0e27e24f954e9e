package op

const (
	KindSortedAdd         Kind = 123
	KindSortedRemove      Kind = 124
	KindSortedRemoveRange Kind = 125
	KindSortedPop         Kind = 126
	KindSortedRange       Kind = 127
	KindSortedScores      Kind = 128
	KindSortedRank        Kind = 129
)

func init() {
	register[SortedAdd](Info{Flags: Paged, Event: "zadd", Class: 'z'})
	register[SortedRemove](Info{Flags: Paged | Deletes, Event: "zrem", Class: 'z'})
	register[SortedRemoveRange](Info{Flags: Paged | Deletes, Event: "zremrangebyrank", Class: 'z'})
	register[SortedPop](Info{Flags: Paged | Deletes, Event: "zpopmin", Class: 'z'})
	register[SortedRange](Info{Flags: Paged | PointRead})
	register[SortedScores](Info{Flags: Paged | PointRead})
	register[SortedRank](Info{Flags: Paged | PointRead})
}

// Scored is a member of a sorted set with its score.
type Scored struct {
	Member []byte
	Score  float64
}

func scoredSize(members []Scored) (n int) {
	for i := range members {
		n += fieldBytes + len(members[i].Member)
	}
	return n
}

// Order says what the bounds of a Range refer to.
type Order byte

const (
	ByRank Order = iota
	ByScore
	ByMember // meaningful only if all scores are equal
)

// Range selects adjacent members of a sorted set.
type Range struct {
	By       Order
	Min, Max Bound
	// Reverse starts at the highest member. Ranks and Offset then count from there.
	Reverse bool
	// With Limited, the range skips Offset members and has at most Count, unless Count is negative.
	Limited       bool
	Offset, Count int64
}

// Bound is one end of a Range.
type Bound struct {
	Rank int64 // a negative rank counts from the end
	// Score is the bound of ByScore. For ByMember, an infinite Score replaces Member.
	Score     float64
	Member    []byte
	Exclusive bool
}

func (r *Range) size() int { return 2*headBytes + len(r.Min.Member) + len(r.Max.Member) }

// SortedAdd adds members to a sorted set or changes their scores, as ZADD does. Result: Int is the
// number of new members and Collection counts the changed scores. With Increment, Value has the
// member with its new score unless a condition failed; or the status is NotFinite.
type SortedAdd struct {
	write
	Key       []byte
	Members   []Scored
	IfMissing bool
	IfExists  bool
	IfGreater bool
	IfLess    bool
	Increment bool
}

func (*SortedAdd) Kind() Kind     { return KindSortedAdd }
func (o *SortedAdd) Target() Name { return Key(o.Key) }
func (o *SortedAdd) size() int    { return headBytes + len(o.Key) + scoredSize(o.Members) }

// SortedRemove removes members from a sorted set. Result: Int is the number removed.
type SortedRemove struct {
	write
	Key     []byte
	Members [][]byte
}

func (*SortedRemove) Kind() Kind     { return KindSortedRemove }
func (o *SortedRemove) Target() Name { return Key(o.Key) }
func (o *SortedRemove) size() int    { return headBytes + len(o.Key) + fieldsSize(o.Members) }

// SortedRemoveRange removes a range of a sorted set. Result: Int is the number removed.
type SortedRemoveRange struct {
	write
	Key   []byte
	Range Range
}

func (*SortedRemoveRange) Kind() Kind     { return KindSortedRemoveRange }
func (o *SortedRemoveRange) Target() Name { return Key(o.Key) }
func (o *SortedRemoveRange) size() int    { return headBytes + len(o.Key) + o.Range.size() }

// SortedPop removes up to Count members with the lowest or highest scores. Result: Value has them
// in the order of their removal.
type SortedPop struct {
	write
	Key     []byte
	Highest bool
	Count   int64
}

func (*SortedPop) Kind() Kind     { return KindSortedPop }
func (o *SortedPop) Target() Name { return Key(o.Key) }
func (o *SortedPop) size() int    { return headBytes + len(o.Key) }

// SortedRange reads a range of a sorted set. Result: Int is the number of members in it and, unless
// CountOnly is set, Value has them.
type SortedRange struct {
	read
	Key       []byte
	Range     Range
	CountOnly bool
}

func (*SortedRange) Kind() Kind     { return KindSortedRange }
func (o *SortedRange) Target() Name { return Key(o.Key) }
func (o *SortedRange) size() int    { return headBytes + len(o.Key) + o.Range.size() }

// SortedScores looks up members. Result: Items has one entry for each, with the score in Value, or
// with Deleted set if it is missing.
type SortedScores struct {
	read
	Key     []byte
	Members [][]byte
}

func (*SortedScores) Kind() Kind     { return KindSortedScores }
func (o *SortedScores) Target() Name { return Key(o.Key) }
func (o *SortedScores) size() int    { return headBytes + len(o.Key) + fieldsSize(o.Members) }

// SortedRank looks up a member. Result: if it exists, Int is its rank and Value has it with its
// score.
type SortedRank struct {
	read
	Key     []byte
	Member  []byte
	Reverse bool
}

func (*SortedRank) Kind() Kind     { return KindSortedRank }
func (o *SortedRank) Target() Name { return Key(o.Key) }
func (o *SortedRank) size() int    { return headBytes + len(o.Key) + len(o.Member) }
