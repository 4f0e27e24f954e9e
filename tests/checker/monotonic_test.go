package checker

import (
	"testing"

	"kahuna/internal/op"
)

func next(count uint32, idem string) op.Op {
	return &op.SeqNext{Name: []byte("s"), Count: count, Idem: []byte(idem)}
}
func run(first, last int64) op.Result {
	res := op.Result{Done: true}
	res.SetRange(op.SeqRange{First: first, Last: last, Step: 1})
	return res
}

func TestSequences(t *testing.T) {
	for name, c := range map[string]struct {
		past  *builder
		final int64
		want  string
	}{
		"in order":                {new(builder).add(1, next(2, ""), 0, 1, run(1, 2)).add(1, next(1, ""), 2, 3, run(3, 3)), 3, ""},
		"concurrent":              {new(builder).add(1, next(2, ""), 0, 5, run(2, 3)).add(2, next(1, ""), 1, 4, run(1, 1)), 3, ""},
		"repeated":                {new(builder).add(1, next(2, "x"), 0, 1, run(1, 2)).add(1, next(1, ""), 2, 3, run(3, 3)).add(1, next(2, "x"), 4, 5, run(1, 2)), 3, ""},
		"repeated after unknown":  {new(builder).add(1, next(2, "x"), 0, -1, op.Result{}).add(1, next(1, ""), 2, 3, run(3, 3)).add(1, next(2, "x"), 4, 5, run(1, 2)), 3, ""},
		"unknown, taken":          {new(builder).add(1, next(2, ""), 0, -1, op.Result{}).add(1, next(1, ""), 2, 3, run(3, 3)), 3, ""},
		"unknown, not taken":      {new(builder).add(1, next(2, ""), 0, -1, op.Result{}).add(1, next(1, ""), 2, 3, run(1, 1)), 1, ""},
		"twice":                   {new(builder).add(1, next(2, ""), 0, 9, run(1, 2)).add(2, next(2, ""), 0, 9, run(2, 3)), 4, "issued twice"},
		"the same twice":          {new(builder).add(1, next(1, ""), 0, 9, run(1, 1)).add(2, next(1, ""), 0, 9, run(1, 1)), 2, "issued twice"},
		"back":                    {new(builder).add(1, next(1, ""), 0, 1, run(2, 2)).add(1, next(1, ""), 2, 3, run(1, 1)), 2, "smaller numbers"},
		"repeated, other numbers": {new(builder).add(1, next(1, "x"), 0, 1, run(1, 1)).add(1, next(1, "x"), 2, 3, run(2, 2)), 2, "other numbers"},
		"repeated, taken twice":   {new(builder).add(1, next(1, "x"), 0, 1, run(1, 1)).add(1, next(1, "x"), 2, 3, run(1, 1)), 2, "ended at 2"},
		"lost":                    {new(builder).add(1, next(2, ""), 0, 1, run(1, 2)), 1, "ended at 1"},
		"not requested":           {new(builder).add(1, next(2, ""), 0, 1, run(1, 2)), 3, "ended at 3"},
		"no answer":               {new(builder).add(1, next(2, ""), 0, 1, op.Result{Status: op.Exhausted}), 0, "no number"},
	} {
		t.Run(name, func(t *testing.T) { expect(t, Sequences(c.past.events(), map[string]int64{"s": c.final}), c.want) })
	}
}

func incr(delta int64) op.Op         { return &op.Incr{Key: []byte("c"), Delta: delta} }
func at(n int64) op.Result           { return op.Result{Done: true, Int: n} }
func final(n int64) map[string]int64 { return map[string]int64{"c": n} }

func TestCounters(t *testing.T) {
	good := new(builder).add(1, incr(2), 0, 1, at(2)).add(2, incr(3), 2, -1, op.Result{}).add(1, incr(1), 4, 5, at(6))
	expect(t, Counters(good.events(), final(6)), "")
	expect(t, Counters(good.events(), final(2)), "ended at 2")
	expect(t, Counters(good.events(), final(7)), "ended at 7")
	lost := new(builder).add(1, incr(1), 0, 1, at(1)).add(2, incr(1), 2, 3, at(1))
	expect(t, Counters(lost.events(), final(1)), "issued twice")
}

func TestMonotonic(t *testing.T) {
	good := []Range{{Call: 1, Return: 2, First: 10, N: 5}, {Call: 1, Return: 9, First: 30, N: 1}, {Call: 3, Return: 4, First: 15, N: 2}}
	if found := Monotonic("timestamps", good); len(found) > 0 {
		t.Error(found)
	}
	for name, planted := range map[string]Range{
		"twice":             {Call: 1, Return: 9, First: 14, N: 1},
		"twice, from below": {Call: 1, Return: 9, First: 8, N: 3},
		"back":              {Call: 3, Return: 9, First: 9, N: 1},
	} {
		if found := Monotonic("timestamps", append(good[:len(good):len(good)], planted)); len(found) == 0 {
			t.Errorf("%s: not found", name)
		}
	}
}
