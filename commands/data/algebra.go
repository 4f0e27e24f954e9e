package data

import (
	"bytes"
	"cmp"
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
type computation func(ctx context.Context, c *command.Call) ([]op.Scored, error)

// computeRequest returns a request that runs compute on a snapshot and replies with write.
func computeRequest(compute computation, write func(*resp.Writer, []op.Scored)) command.Request {
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		return c.ReadTogether(ctx, func(at *command.Call) error {
			elements, err := compute(ctx, at)
			if err == nil {
				write(c.W, elements)
			}
			return err
		})
	}}
}

// storeRequest returns a request that stores the result of compute under a key, in a transaction.
func storeRequest(p *command.Parser, key []byte, typ op.Type, compute computation) command.Request {
	event := []byte(p.Row.Name)
	if p.Row.Name == "sort" {
		event = []byte("sortstore")
	}
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		var n int
		err := c.Transact(ctx, func(tx *command.Call) error {
			elements, err := compute(ctx, tx)
			if n = len(elements); err == nil {
				_, err = tx.One(ctx, &op.Store{Key: key, Type: typ, Elements: elements, Event: event})
			}
			return err
		})
		if err == nil {
			c.W.Int(int64(n))
		}
		return err
	}}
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
	return computeRequest(a.compute, func(w *resp.Writer, members []op.Scored) {
		w.Int(min(int64(len(members)), cmp.Or(limit, math.MaxInt64)))
	})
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

// memberBytes estimates the memory of a member in a computation, apart from its own bytes.
const memberBytes = 96

func (a *algebra) compute(ctx context.Context, c *command.Call) ([]op.Scored, error) {
	operands, err := a.operands(ctx, c)
	if err != nil {
		return nil, err
	}
	if a.operator != difference { // the order of Redis, which matters for the rounding of sums
		slices.SortStableFunc(operands, func(x, y operand) int { return cmp.Compare(x.length, y.length) })
	}
	var members []op.Scored
	if a.operator == union {
		members, err = a.unite(ctx, c, operands)
	} else {
		members, err = a.filter(ctx, c, operands)
	}
	slices.SortFunc(members, func(x, y op.Scored) int {
		if a.sorted && x.Score != y.Score {
			return cmp.Compare(x.Score, y.Score)
		}
		return bytes.Compare(x.Member, y.Member)
	})
	return members, err
}

// operands reads the type and length of each key.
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

func (a *algebra) unite(ctx context.Context, c *command.Call, operands []operand) (members []op.Scored, err error) {
	index, size := map[string]int{}, 0
	for _, o := range operands {
		more, err := o.read(ctx, c, &size)
		if err != nil {
			return nil, err
		}
		for _, m := range more {
			if i, known := index[string(m.Member)]; known {
				members[i].Score = a.combine(members[i].Score, m.Score)
			} else {
				index[string(m.Member)], members = len(members), append(members, m)
			}
		}
	}
	return members, nil
}

// filter reads the first operand and looks its members up in the others.
func (a *algebra) filter(ctx context.Context, c *command.Call, operands []operand) ([]op.Scored, error) {
	members, err := operands[0].read(ctx, c, new(int))
	for _, o := range operands[1:] {
		if err != nil || o.length == 0 && a.operator == difference {
			continue
		}
		kept := members[:0]
		err = o.lookUp(ctx, c, members, func(m op.Scored, score float64, found bool) {
			if found {
				m.Score = a.combine(m.Score, score*o.weight)
			}
			if found == (a.operator == intersection) {
				kept = append(kept, m)
			}
		})
		members = kept
	}
	return members, err
}

// read returns all members with their weighted scores. It adds their memory to size, which the reply
// limit bounds.
func (o operand) read(ctx context.Context, c *command.Call, size *int) ([]op.Scored, error) {
	if o.length == 0 {
		return nil, nil
	}
	var read op.Op = &op.SetMembers{Key: o.key}
	if o.typ == op.TypeSortedSet {
		read = &op.SortedRange{Key: o.key, Range: op.Range{Max: op.Bound{Rank: -1}}}
	}
	*size += int(o.length) * memberBytes
	if err := c.GrowReply(ctx, *size); err != nil {
		return nil, err
	}
	res, err := c.One(ctx, read)
	if err != nil {
		return nil, err
	}
	*size += len(res.Value)
	all, err := elementsOf(res)
	var members []op.Scored
	if o.typ == op.TypeSortedSet {
		members = scoredOf(all)
	} else {
		members = unscored(all)
	}
	for i := range members {
		members[i].Score = zeroIfNaN(members[i].Score * o.weight)
	}
	return members, err
}

// Limits of one lookup operation.
const lookupMembers, lookupBytes = 4096, 256 << 10

// lookUp calls fn for each of members, in order, with its score in the operand.
func (o operand) lookUp(ctx context.Context, c *command.Call, members []op.Scored, fn func(m op.Scored, score float64, found bool)) error {
	for len(members) > 0 {
		var names [][]byte
		for size := 0; len(names) < min(len(members), lookupMembers); {
			next := members[len(names)].Member
			if size += len(next); size > lookupBytes && len(names) > 0 {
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
