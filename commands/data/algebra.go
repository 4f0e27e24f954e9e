package data

import (
	"bytes"
	"cmp"
	"container/heap"
	"context"
	"math"
	"slices"

	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/internal/state/collection"
)

// setOperator combines sets or sorted sets.
type setOperator byte

const (
	union setOperator = iota
	intersection
	difference
)

// computation reads collections and returns the elements of a new one.
type computation func(ctx context.Context, w *workspace) ([]op.Scored, error)

// computeRequest returns a request that runs compute on a snapshot and replies with write.
func computeRequest(compute computation, write func(*resp.Writer, []op.Scored)) command.Request {
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		return c.ReadTogether(ctx, func(at *command.Call) error {
			elements, err := compute(ctx, newWorkspace(at))
			if err != nil {
				return err
			}
			size := 0
			for _, e := range elements {
				size += len(e.Member)
			}
			if err := c.GrowReply(ctx, size); err != nil {
				return err
			}
			write(c.W, elements)
			return nil
		})
	}}
}

// storeRequest returns a request that stores the result of compute under a key, in a transaction.
func storeRequest(p *command.Parser, key []byte, typ op.Type, compute computation) command.Request {
	event := []byte(p.Row.Name)
	if p.Row.Name == "sort" {
		event = []byte("sortstore")
	}
	return command.Transaction(func(ctx context.Context, tx *command.Call) (any, error) {
		elements, err := compute(ctx, newWorkspace(tx))
		if err == nil {
			_, err = tx.One(ctx, &op.Store{Key: key, Type: typ, Elements: elements, Event: event})
		}
		return len(elements), err
	})
}

// interCardRequest consumes the options of SINTERCARD or ZINTERCARD and returns its request.
func interCardRequest(p *command.Parser, a *algebra) command.Request {
	limit := int64(0)
	for p.More() {
		if len(p.Args) < 2 || !p.Is("LIMIT") {
			p.Fail(command.ErrSyntax)
		}
		limit = p.AtLeast(0, "ERR LIMIT can't be negative")
	}
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		return c.ReadTogether(ctx, func(at *command.Call) error {
			n, err := a.count(ctx, newWorkspace(at), cmp.Or(limit, math.MaxInt64))
			return c.ReplyUnless(n, err)
		})
	}}
}

// algebra is a parsed union, intersection or difference.
type algebra struct {
	operator setOperator
	keys     [][]byte
	// sorted accepts sorted sets as operands, and orders the result by score.
	sorted    bool
	weights   []float64                  // nil means 1 for each key
	aggregate func(a, b float64) float64 // nil means the sum
}

// operand is a set or sorted set. A member of a set has the score 1.
type operand struct {
	key    []byte
	typ    op.Type
	length int64
	weight float64
}

// compute returns the members of the result, in byte order or by score.
func (a *algebra) compute(ctx context.Context, w *workspace) (members []op.Scored, err error) {
	operands, err := a.operands(ctx, w.call)
	if err != nil {
		return nil, err
	}
	keep := func(m op.Scored) bool {
		members = append(members, w.keep(m))
		return true
	}
	if a.operator == union {
		err = a.unite(ctx, w, operands, keep)
	} else {
		err = a.filter(ctx, w, operands, chunkElementsMax, keep)
	}
	if err != nil {
		return nil, err
	}
	if a.sorted {
		slices.SortFunc(members, func(x, y op.Scored) int {
			if x.Score != y.Score {
				return cmp.Compare(x.Score, y.Score)
			}
			return compareMembers(x, y)
		})
	}
	return members, w.charge(ctx)
}

// count returns the size of an intersection, or limit if that is smaller.
func (a *algebra) count(ctx context.Context, w *workspace, limit int64) (n int64, err error) {
	operands, err := a.operands(ctx, w.call)
	if err != nil {
		return 0, err
	}
	if len(operands) == 1 {
		return min(operands[0].length, limit), nil
	}
	err = a.filter(ctx, w, operands, int(min(limit, chunkElementsMax)), func(op.Scored) bool {
		n++
		return n < limit
	})
	return n, err
}

// operands reads the type and length of each key. It returns them in the order in which Redis combines
// them, which matters for the rounding of sums.
func (a *algebra) operands(ctx context.Context, c *command.Call) ([]operand, error) {
	operands, ops := make([]operand, len(a.keys)), make([]op.Op, len(a.keys))
	for i, key := range a.keys {
		operands[i], ops[i] = operand{key: key, typ: op.TypeSet, weight: 1}, &op.GetRaw{Key: key}
		if a.weights != nil {
			operands[i].weight = a.weights[i]
		}
	}
	if a.sorted {
		types, err := c.All(ctx, ops)
		if err != nil {
			return nil, err
		}
		for i := range types {
			if types[i].Key().Type == op.TypeSortedSet {
				operands[i].typ = op.TypeSortedSet
			}
		}
	}
	for i, o := range operands {
		ops[i] = &op.Length{Key: o.key, Type: o.typ}
	}
	lengths, err := c.All(ctx, ops)
	for i := range lengths {
		operands[i].length = lengths[i].Collection().Len
	}
	if a.operator != difference {
		slices.SortStableFunc(operands, func(x, y operand) int { return cmp.Compare(x.length, y.length) })
	}
	return operands, err
}

func (a *algebra) combine(x, y float64) float64 {
	if a.aggregate != nil {
		return a.aggregate(x, y)
	}
	return zeroIfNaN(x + y)
}

func zeroIfNaN(score float64) float64 {
	if math.IsNaN(score) {
		return 0
	}
	return score
}

// source is an operand of a union, with the members that were read but not merged yet.
type source struct {
	reader   *memberReader
	position int // among the operands
	weight   float64
	members  []op.Scored
}

// sources is a heap of the sources that have members, ordered by their first member and their position.
type sources []*source

func (s sources) Len() int      { return len(s) }
func (s sources) Swap(i, j int) { s[i], s[j] = s[j], s[i] }
func (s *sources) Push(x any)   { *s = append(*s, x.(*source)) }

func (s sources) Less(i, j int) bool {
	return cmp.Or(compareMembers(s[i].members[0], s[j].members[0]), s[i].position-s[j].position) < 0
}

func (s *sources) Pop() any {
	last := (*s)[len(*s)-1]
	*s = (*s)[:len(*s)-1]
	return last
}

// unionChunkMin is the fewest members that a union reads from an operand at once.
const unionChunkMin = 128

// unite merges the operands and passes the members of their union to yield, in byte order.
func (a *algebra) unite(ctx context.Context, w *workspace, operands []operand, yield func(op.Scored) bool) error {
	var pending sources
	count := max(chunkElementsMax/len(operands), unionChunkMin)
	for i, o := range operands {
		s := &source{reader: o.reader(count), position: i, weight: o.weight}
		if err := s.fill(ctx, w); err != nil {
			return err
		}
		if len(s.members) > 0 {
			heap.Push(&pending, s)
		}
	}
	for len(pending) > 0 {
		m, err := pending.take(ctx, w)
		for err == nil && len(pending) > 0 && bytes.Equal(pending[0].members[0].Member, m.Member) {
			var same op.Scored
			same, err = pending.take(ctx, w)
			m.Score = a.combine(m.Score, same.Score)
		}
		if err != nil || !yield(m) {
			return err
		}
	}
	return nil
}

// take removes the lowest member from the sources and returns it with its weighted score.
func (s *sources) take(ctx context.Context, w *workspace) (m op.Scored, err error) {
	first := (*s)[0]
	m, first.members = first.members[0], first.members[1:]
	w.bytes -= scoredBytes + len(m.Member)
	m.Score = zeroIfNaN(m.Score * first.weight)
	if len(first.members) == 0 {
		err = first.fill(ctx, w)
	}
	if len(first.members) == 0 {
		heap.Pop(s)
	} else {
		heap.Fix(s, 0)
	}
	return m, err
}

// fill reads the next chunk. Its members count as kept until they are taken.
func (s *source) fill(ctx context.Context, w *workspace) (err error) {
	s.members, err = s.reader.next(ctx, w)
	for _, m := range s.members {
		w.bytes += scoredBytes + len(m.Member)
	}
	return err
}

// filter reads the first operand and looks its members up in the others. It passes the members of the
// result to yield, in byte order, until that returns false. The first chunk has count members, and
// each further one twice as many.
func (a *algebra) filter(ctx context.Context, w *workspace, operands []operand, count int, yield func(op.Scored) bool) error {
	reader := operands[0].reader(count)
	for !reader.done {
		members, err := reader.next(ctx, w)
		if err == nil {
			members, err = a.filterChunk(ctx, w.call, operands, members)
		}
		if err != nil {
			return err
		}
		for _, m := range members {
			if !yield(m) {
				return nil
			}
		}
		reader.scan.Count = min(2*reader.scan.Count, chunkElementsMax)
	}
	return nil
}

// filterChunk returns those members of the first operand that are in the result, with their scores there.
func (a *algebra) filterChunk(ctx context.Context, c *command.Call, operands []operand, members []op.Scored) ([]op.Scored, error) {
	for i := range members {
		members[i].Score = zeroIfNaN(members[i].Score * operands[0].weight)
	}
	for _, o := range operands[1:] {
		if o.length == 0 && a.operator == difference {
			continue
		}
		kept := members[:0]
		err := o.lookUp(ctx, c, members, func(m op.Scored, score float64, found bool) {
			if found {
				m.Score = a.combine(m.Score, score*o.weight)
			}
			if found == (a.operator == intersection) {
				kept = append(kept, m)
			}
		})
		if err != nil {
			return nil, err
		}
		members = kept
	}
	return members, nil
}

func (o operand) reader(count int) *memberReader {
	r := newMemberReader(o.key, o.typ, count)
	r.done = o.length == 0
	return r
}

// Limits of one lookup operation.
const lookupMembers, lookupBytes = 4096, 256 << 10

// lookUp calls fn for each of members, in order, with its score in the operand.
func (o operand) lookUp(ctx context.Context, c *command.Call, members []op.Scored, fn func(m op.Scored, score float64, found bool)) error {
	for len(members) > 0 {
		var names [][]byte
		for size := 0; len(names) < min(len(members), lookupMembers); {
			next := members[len(names)].Member
			size += len(next)
			if size > lookupBytes && len(names) > 0 {
				break
			}
			names = append(names, next)
		}
		var read op.Op = &op.SetHas{Key: o.key, Members: names}
		if o.typ == op.TypeSortedSet {
			read = &op.SortedScores{Key: o.key, Members: names}
		}
		res, err := c.One(ctx, read)
		if err != nil {
			return err
		}
		for i, it := range res.Items {
			score := 1.0
			if o.typ == op.TypeSortedSet {
				score = collection.FlatScore(it.Value)
			}
			fn(members[i], score, !it.Deleted)
		}
		members = members[len(names):]
	}
	return nil
}

// scoredOf converts the strings of a result, in which each member is followed by its score.
func scoredOf(all [][]byte) []op.Scored {
	members := make([]op.Scored, len(all)/2)
	for i := range members {
		members[i] = op.Scored{Member: all[2*i], Score: collection.FlatScore(all[2*i+1])}
	}
	return members
}

// unscored gives each element the score 1.
func unscored(all [][]byte) []op.Scored {
	members := make([]op.Scored, len(all))
	for i := range members {
		members[i] = op.Scored{Member: all[i], Score: 1}
	}
	return members
}
