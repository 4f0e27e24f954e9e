package checker

import (
	"testing"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/checker/history"
)

func TestStale(t *testing.T) {
	versions := map[string][]op.Item{"a": {item(1, "a", 1, "x"), item(2, "a", 2, "y"), {TS: 3, Key: []byte("a"), Rev: 3, Deleted: true}, item(4, "a", 4, "z")}}
	set := func(rev uint64, end time.Duration) *history.Event {
		return &history.Event{Op: &op.Set{Key: []byte("a")}, Return: end, Result: op.Result{Done: true, Rev: rev}}
	}
	events := []*history.Event{set(1, 10), set(2, 20), set(4, 40), {Op: &op.Set{Key: []byte("a")}, Return: history.Never}}
	good := []Read{
		{Session: 1, Key: "a", Call: 11},
		{Session: 1, Key: "a", Call: 29, Found: true, Rev: 1, Value: "x"},
		{Session: 2, Key: "a", Call: 60, Found: true, Rev: 4, Value: "z"},
		{Session: 1, Key: "a", Call: 49},
	}
	expect(t, Stale(good, events, versions, 10), "")
	for want, planted := range map[string]Read{
		"never existed":   {Session: 3, Key: "a", Call: 60, Found: true, Rev: 4, Value: "x"},
		"an older state":  {Session: 2, Key: "a", Call: 41, Found: true, Rev: 2, Value: "y"},
		"staler than 10n": {Session: 3, Key: "a", Call: 51, Found: true, Rev: 2, Value: "y"},
	} {
		expect(t, Stale(append(good[:len(good):len(good)], planted), events, versions, 10), want)
	}
	gone := Read{Session: 3, Key: "a", Call: 51}
	expect(t, Stale([]Read{gone}, events, versions, 10), "staler than 10n")
}

func TestOutdated(t *testing.T) {
	versions := map[string][]op.Item{"a": {item(1, "a", 1, "x"), item(2, "a", 2, "y")}, "b": {item(1, "b", 1, "x"), {Rev: 2, Deleted: true}}}
	expect(t, Outdated(map[string]Read{"a": {Rev: 2}, "b": {}, "c": {}}, versions), "")
	expect(t, Outdated(map[string]Read{"a": {Rev: 1}}, versions), "a: ")
	expect(t, Outdated(map[string]Read{"b": {Rev: 1}}, versions), "b: ")
	expect(t, Outdated(map[string]Read{"a": {}}, versions), "a: ")
}
