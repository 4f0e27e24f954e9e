package command

import (
	"context"
	"slices"

	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

// The empty name cannot be written, so nothing exists under it. Commands that only read, change or
// delete what exists accept it and find nothing. Their operations on it are answered here and never
// reach a partition, where the position of the empty name would mean the end of the key space.

func hasEmptyName(o op.Op) bool {
	if n := o.Target(); n.Space == 0 || len(n.Key) > 0 {
		return false
	}
	_, _, isRange := op.Span(o)
	return !isRange
}

// absentResult returns the result of an operation on a name that does not exist.
func absentResult(o op.Op) (res op.Result) {
	var members [][]byte
	switch o := o.(type) {
	case *op.HashGet:
		members = o.Fields
	case *op.SetHas:
		members = o.Members
	case *op.SortedScores:
		members = o.Members
	}
	res.Items = slices.Repeat([]op.Item{{Deleted: true}}, len(members))
	return res
}

func withoutEmptyNames(ops []op.Op) []op.Op {
	return slices.DeleteFunc(slices.Clone(ops), hasEmptyName)
}

// addAbsent returns an outcome for each of ops, given the outcomes of withoutEmptyNames(ops).
func addAbsent(ops []op.Op, named []op.Outcome) []op.Outcome {
	out := make([]op.Outcome, len(ops))
	for i, o := range ops {
		if hasEmptyName(o) {
			out[i].Result = absentResult(o)
		} else {
			out[i], named = named[0], named[1:]
		}
	}
	return out
}

// do is c.Doer.Do for operations that may have the empty name. It notes the keys that they change.
func (c *Call) do(ctx context.Context, ops []op.Op) (out []op.Outcome) {
	if !slices.ContainsFunc(ops, hasEmptyName) {
		out = c.Doer.Do(ctx, ops)
	} else {
		if named := withoutEmptyNames(ops); len(named) > 0 {
			out = c.Doer.Do(ctx, named)
		}
		out = addAbsent(ops, out)
	}
	c.NoteChanges(ops, out)
	return out
}

// AnswerEmptyNames removes the operations on the empty name from r and keeps its reply the same.
func (r *Request) AnswerEmptyNames() {
	if !slices.ContainsFunc(r.Ops, hasEmptyName) {
		return
	}
	all, reply := r.Ops, r.Reply
	r.Ops = withoutEmptyNames(all)
	if len(r.Ops) == 0 {
		r.Reply, r.Local = nil, func(c *Call) { reply(c.W, ReplyInput{Results: addAbsent(all, nil)}) }
		return
	}
	r.Reply = func(w *resp.Writer, a ReplyInput) {
		reply(w, ReplyInput{Results: addAbsent(all, a.Results), Now: a.Now})
	}
}
