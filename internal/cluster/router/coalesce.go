package router

import (
	"kahuna/internal/op"
)

// What changes a large value in place (a field of a hash, an append) takes few bytes of log and writes the whole value anew. An entry has
// room for one such write, or a few, and sends back what comes behind. So as soon as that has happened to a task,
//
//   - neighbours that change one name go as one Multi, which writes the value once;
//   - a unit takes twice as many operations as the last one had room for. What is not in a log when the time is over is refused, and known
//     to have changed nothing.

// joinedMax is how many operations go as one. Each copies the value in memory, while the partition's other writes wait.
const joinedMax = 64

// changesInPlace tells whether an operation reads a value and writes it with a change, and answers nothing that depends on how often it was
// written.
func changesInPlace(o op.Op) bool {
	switch o.(type) {
	case *op.HashSet, *op.HashDelete, *op.HashIncr, *op.HashIncrFloat, *op.AppendTo, *op.SetRange:
		return true
	}
	return false
}

// join makes an operation one with the last one of the batch, if both change the same name in place.
func (b *batch) join(o op.Op, size int) bool {
	last := len(b.ops) - 1
	if last < 0 || b.bytes+size > BatchBytesMax || !changesInPlace(o) {
		return false
	}
	if b.joined == nil {
		b.joined = map[int]*op.Multi{}
	}
	m := b.joined[last]
	if m == nil {
		if !changesInPlace(b.ops[last]) {
			return false
		}
		m = &op.Multi{Ops: []op.Op{b.ops[last]}}
	}
	if len(m.Ops) == joinedMax || !m.Ops[0].Target().Equal(o.Target()) {
		return false
	}
	m.Ops = append(m.Ops, o)
	b.joined[last], b.ops[last] = m, m
	return true
}

// apart gives the results of a batch one for each operation that was put into it.
func (b *batch) apart(results []op.Result) []op.Result {
	if len(b.joined) == 0 {
		return results
	}
	all := make([]op.Result, 0, len(b.index))
	for k, res := range results {
		m := b.joined[k]
		switch {
		case m == nil:
			all = append(all, res)
		case res.Done:
			all = append(all, res.Sub...)
		default: // none of them was run
			for range m.Ops {
				all = append(all, res)
			}
		}
	}
	return all
}

// room notes how many operations of a unit had room in an entry, if not all had.
func (t *task) room(results []op.Result) {
	for k := range results {
		if results[k].Status == op.Again {
			if k > 0 {
				t.unitOps = 2 * k
			}
			return
		}
	}
}
