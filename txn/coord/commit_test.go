package coord

import (
	"fmt"
	"testing"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/commit"
)

func TestFormsOfACommit(t *testing.T) {
	disjoint := func(count int) func(*scriptedRouter) error {
		return func(s *scriptedRouter) error {
			ops := opsOf("a")
			for i := range count {
				ops = append(ops, opsOf(fmt.Sprint("{b}:", i))...)
			}
			_, done, err := s.c.AtomicDisjoint(s.ctx, ops)
			if err == nil && !done {
				return errNotDone
			}
			return err
		}
	}
	const parts, chunks = "part(a) part(b); ", "pending(); prepare(a); waiting prepare({b}); "
	tooLarge := []op.Outcome{withStatus(op.TooLarge), usual}
	play(t, []scenario{
		{"a watch fails", exec("a b"), outcomes{"part(b)": {{}}}, errNotDone, parts + "reply; undo(a); forget(a)"},
		{"a watch fails beside a conflict", exec("a b"), outcomes{"part(a)": {conflicting}, "part(b)": {{}}}, ErrContended, parts + "reply"},
		{"a part is too large", exec("a b"), outcomes{"part(b)": tooLarge}, nil, parts + "undo(a); read(a) read(b); " + parts + "reply; ..."},
		{"another commit writes the first key", func(s *scriptedRouter) error {
			s.c.exclusive.add(keysOf("a"), 1)
			defer s.c.exclusive.add(keysOf("a"), -1)
			return exec("a b")(s)
		}, nil, nil, "prepare(b); commitmulti(a); reply; apply(b); forget(a)"},
		{"a read expires", script("", "a c?"), outcomes{"read(c)": {{Found: true, TS: 1, ExpireAt: 2}}}, ErrContended,
			"read(a); read(c); pending(a); reply; abort(a); undo(a); forget(a)"},
		{"one chunk", disjoint(1), nil, nil, "part(a) part({b}); reply; ..."},
		{"several chunks", disjoint(600), nil, nil, chunks + "commitrecord(a); ..."},
		{"a chunk's precondition fails", disjoint(600), outcomes{"prepare({b})": {{}}}, errNotDone, chunks + "reply; ..."},
		{"a chunk is too large", disjoint(600), outcomes{"prepare({b})": tooLarge}, nil, chunks + "abort(a); undo(a); part(a) part({b}); reply; ..."},
	})
}

// The transaction writes the tombstone of an expired key that it overwrites, and conflicts with any other version.
func TestTombstoneOfAnExpiredKey(t *testing.T) {
	expired := op.Outcome{TS: 1, Rev: 1, ExpireAt: 2}
	then := func(res op.Result) outcomes { return outcomes{"read(a)": {expired, {Result: res}}} }
	const deleted = "read(a); deleteexpired(a); read(a); "
	play(t, []scenario{
		{"its deletion", script("", "a"), then(op.Result{TS: 3, Rev: 2}), nil, deleted + "part(a); reply; apply(a) decidetxn(a); forget(a)"},
		{"a later deletion", script("", "a"), then(op.Result{TS: 3, Rev: 4}), ErrContended, deleted + "reply"},
		{"a value", script("", "a"), then(op.Result{TS: 3, Rev: 2, Found: true}), ErrContended, deleted + "reply"},
		{"an expired value", script("", "a"), then(op.Result{TS: 3, Rev: 2, ExpireAt: 4}), ErrContended, deleted + "reply"},
		{"an intent", script("", "a"), then(op.Result{Rev: 2, Status: op.Conflict}), ErrContended, deleted + "reply"},
		{"the read fails", script("", "a"), outcomes{"read(a)": {expired, down}}, router.ErrClusterDown, deleted + "reply"},
		{"the deletion is in doubt", script("", "a"), outcomes{"read(a)": {expired}, "deleteexpired(a)": {uncertain}}, commit.ErrNotPrepared,
			"read(a); deleteexpired(a); reply"},
		{"it is only read", script("", "a? b"), then(op.Result{}), nil, "read(a); read(b); pending(b); validate(a); commitrecord(b); reply; apply(b); forget(b)"},
	})
	idem := name{id: op.Name{Space: op.SpaceIdem}}
	idem.record.Rev = 2
	if !idem.isItsDeletion(&op.Result{}) || idem.isItsDeletion(&op.Result{TS: 3, Rev: 2}) {
		t.Error("the deletion of an idempotency record must leave no version")
	}
}
