package watch

import (
	"context"
	"testing"
	"time"

	"kahuna/internal/op"
)

// present is far enough from the start that a watcher at a small position must catch up.
const present op.Timestamp = 1 << 40

// withBusyNode is withTopic for a topic at the present, on a node that has only some free turns.
func withBusyNode(t *testing.T, free int, test func(f *scriptedFeed)) {
	withTopic(t, func(f *scriptedFeed) {
		f.g.at, f.g.quietSince = start+present, start+present
		for range roundsMax - free {
			f.g.s.turns.confirming <- struct{}{}
		}
		test(f)
	})
}

func TestEmptyBacklogIsReadOnce(t *testing.T) {
	withBusyNode(t, 1, func(f *scriptedFeed) {
		f.watch(10)
		f.wantRead(10)
		later := f.watch(11)
		f.wantNoRead()
		f.answer(present, false)
		f.wantRead(present)
		f.answer(present+2, false, present+1)
		if *later == "" {
			f.t.Error("the second watcher has not joined the topic")
		}
	})
}

func TestBacklogHidesNoChange(t *testing.T) {
	for name, c := range map[string]struct {
		page  op.Result
		since op.Timestamp
	}{
		"a page with a change":            {pageOf(present, false, []op.Timestamp{20}), 10},
		"a page that ends too early":      {pageOf(present-1, false, nil), 10},
		"a page that begins too late":     {pageOf(present, false, nil), 9},
		"a page whose history is missing": {op.Result{Status: op.Collected, TS: start + present}, 10},
	} {
		withBusyNode(t, 1, func(f *scriptedFeed) {
			go f.g.s.readBacklog(f.t.Context(), &op.Changes{Since: start + 10})
			f.wantRead(10)
			f.pages <- c.page
			settle()
			if f.g.s.topicAdmits(&op.Changes{Since: start + c.since}) {
				f.t.Errorf("after %s, a watcher skips its backlog", name)
			}
		})
	}
}

func TestDeadlineEndsTheWaitForATurn(t *testing.T) {
	withBusyNode(t, 0, func(f *scriptedFeed) {
		ctx, cancel := context.WithTimeout(f.t.Context(), time.Second)
		defer cancel()
		done := make(chan op.Outcome, 1)
		f.g.s.AwaitChanges(ctx, &op.Changes{Since: start}, nil, func(out op.Outcome) { done <- out })
		if out := <-done; out.Err != nil || out.TS != start || !out.Found {
			f.t.Errorf("the outcome is %+v, want an incomplete page at the same position", out)
		}
	})
}
