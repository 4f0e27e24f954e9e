package checker

import (
	"testing"

	"kahuna/internal/op"
	"kahuna/tests/checker/history"
)

func item(ts op.Timestamp, key string, rev uint64, value string) op.Item {
	return op.Item{TS: ts, Key: []byte(key), Rev: rev, Value: []byte(value)}
}

func TestFeed(t *testing.T) {
	versions := map[string][]op.Item{
		"a": {item(5, "a", 1, "old"), item(11, "a", 2, "x"), item(30, "a", 3, "z")},
		"b": {item(11, "b", 1, "y"), {TS: 15, Key: []byte("b"), Rev: 2, Deleted: true}},
	}
	pages := func(change func(all []Page)) []Page {
		all := []Page{{Next: 10},
			{Since: 10, Next: 12, Changes: []op.Item{item(11, "a", 2, "x"), item(11, "b", 1, "y")}},
			{Since: 12, Next: 20, Changes: []op.Item{{TS: 15, Key: []byte("b"), Rev: 2, Deleted: true}}},
			{Since: 20, Next: 25}}
		if change != nil {
			change(all)
		}
		return all
	}
	expect(t, Feed(pages(nil), versions), "")
	for want, change := range map[string]func(all []Page){
		"was never delivered": func(all []Page) { all[2].Changes = nil },
		"was delivered twice": func(all []Page) { all[1].Changes = append(all[1].Changes, all[1].Changes[1]) },
		"is in a page from":   func(all []Page) { all[1].Changes, all[2].Changes = nil, append(all[1].Changes, all[2].Changes...) },
		"comes after a change": func(all []Page) {
			all[1].Changes[1].TS = 12
			all[1].Changes[0], all[1].Changes[1] = all[1].Changes[1], all[1].Changes[0]
		},
		"was delivered as":            func(all []Page) { all[1].Changes[0].Value = []byte("w") },
		"delivered but never written": func(all []Page) { all[3].Changes = []op.Item{item(22, "c", 1, "?")} },
		"follows one that ends":       func(all []Page) { all[2].Since = 13 },
	} {
		expect(t, Feed(pages(change), versions), want)
	}
}

// A page that ends inside a commit loses the rest of it, or delivers it below the next page's
// start.
func TestPageEndsInsideACommit(t *testing.T) {
	versions := map[string][]op.Item{"a": {item(11, "a", 1, "x")}, "b": {item(11, "b", 1, "y")}}
	all := []Page{{Next: 10}, {Since: 10, Next: 11, Changes: []op.Item{item(11, "a", 1, "x")}}, {Since: 11, Next: 20, Changes: []op.Item{item(11, "b", 1, "y")}}}
	expect(t, Feed(all, versions), "is in a page from 11")
}

func TestLockFeed(t *testing.T) {
	grant := func(owner string, token int64) *history.Event {
		return &history.Event{Op: &op.LockAcquire{Name: []byte("l"), Owner: []byte(owner)}, Return: 1, Result: op.Result{Done: true, Int: token}}
	}
	pages := []Page{{Next: 10}, {Since: 10, Next: 20, Changes: []op.Item{item(11, "l", 5, "a,11;"), {TS: 12, Key: []byte("l"), Rev: 6, Deleted: true}, item(13, "l", 7, "b,13;c,14;")}}}
	events := []*history.Event{grant("a", 11), grant("b", 13), grant("c", 14)}
	expect(t, LockFeed(pages, events), "")
	expect(t, LockFeed(pages, append(events, grant("d", 15))), "was never delivered")
	expect(t, LockFeed(pages, append(events, grant("c", 13))), "was never delivered")
	pages[1].Changes = append(pages[1].Changes[:1], pages[1].Changes[2])
	expect(t, LockFeed(pages, events), "revision 5 is followed by 7")
}
