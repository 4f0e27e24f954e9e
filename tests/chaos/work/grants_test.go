package work

import (
	"testing"

	"kahuna/internal/op"
	"kahuna/tests/checker/history"
)

func TestGrants(t *testing.T) {
	grant := func(owner string, token int64) *history.Event {
		return &history.Event{Op: &op.LockAcquire{Name: []byte("l"), Owner: []byte(owner)}, Return: 1, Result: op.Result{Done: true, Int: token}}
	}
	pages := []Page{{Next: 10}, {Since: 10, Next: 20, Changes: []op.Item{item(11, "l", 5, "a,11;"), {TS: 12, Key: []byte("l"), Rev: 6, Deleted: true}, item(13, "l", 7, "b,13;c,14;")}}}
	events := []*history.Event{grant("a", 11), grant("b", 13), grant("c", 14)}
	expect(t, Grants(pages, events), "")
	expect(t, Grants(pages, append(events, grant("d", 15))), "was never told")
	expect(t, Grants(pages, append(events, grant("c", 13))), "was never told")
	pages[1].Changes = append(pages[1].Changes[:1], pages[1].Changes[2])
	expect(t, Grants(pages, events), "revision 5 is followed by 7")
}
