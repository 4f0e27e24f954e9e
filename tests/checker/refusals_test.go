package checker

import (
	"testing"

	"kahuna/internal/op"
)

func TestRefusals(t *testing.T) {
	no, yes := op.Result{}, op.Result{Done: true}
	refused := func() *builder { return new(builder).add(1, lock("a", 100), 0, 50, no) }
	for name, c := range map[string]struct {
		past *builder
		want string
	}{
		"not held":         {refused().add(1, unlock("a"), 51, 52, no), ""},
		"another holds it": {refused().add(2, info(), 51, 52, held("b", 1)), ""},
		"granted later":    {refused().add(1, lock("a", 100), 51, 52, token(1)).add(1, unlock("a"), 53, 54, yes), ""},
		"granted or not":   {refused().add(1, lock("a", 100), 51, -1, no).add(1, unlock("a"), 53, 54, yes), ""},
		"released":         {refused().add(1, unlock("a"), 51, 52, yes), "refused"},
		"extended":         {refused().add(1, extend("a", 100), 51, 52, token(1)), "refused"},
		"seen in the wait": {refused().add(2, info(), 48, 49, held("a", 1)), "refused"},
	} {
		t.Run(name, func(t *testing.T) { expect(t, Refusals(c.past.events()), c.want) })
	}
}
