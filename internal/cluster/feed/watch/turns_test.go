package watch

import (
	"testing"
	"testing/synctest"

	"kahuna/internal/op"
)

func TestKnownChangePassesWaitingRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &scriptedFeed{t: t, reads: make(chan op.Timestamp, 10), pages: make(chan op.Result)}
		s := &Service{router: f, ctx: t.Context(), turns: newTurns()}
		f.g = &topic{s: s, wake: make(chan struct{}, 1), at: start, quietSince: start, watchers: map[*watcher]struct{}{}}
		s.topics = map[query]*topic{{}: f.g}
		for range roundsMax {
			s.turns.confirming <- struct{}{}
		}
		page := f.watch(0)
		go f.g.readInTurn()
		f.wantNoRead()

		f.g.notify(notification{at: start + 5})
		f.wantRead(0)
		taken := len(s.turns.changed)
		f.answer(6, false, 5)
		settle()
		if *page != "5 to 6" || taken != 1 || len(s.turns.changed) != 0 {
			t.Errorf("the page is %q; the round took %d turns and keeps %d", *page, taken, len(s.turns.changed))
		}
	})
}
