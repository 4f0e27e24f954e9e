package watch

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/op"
)

// Each topic has a goroutine, and a client may watch thousands of different keys.
func TestManyTopicsDoNotLinger(t *testing.T) {
	f := &Service{topics: map[query]*topic{}}
	last := &topic{s: f}
	for i := range lingerTopicsMax {
		f.topics[query{prefix: fmt.Sprint(i)}] = last
	}
	if p := last.timeout(); p != topicLinger {
		t.Errorf("a topic lingers for %v", p)
	}
	f.topics[query{prefix: "more"}] = last
	if p := last.timeout(); p != 0 {
		t.Errorf("one of too many topics lingers for %v", p)
	}
}

func TestShortRetentionSpeedsUpOnlyTheTopicsThatReportProgress(t *testing.T) {
	for _, c := range []struct {
		retention time.Duration
		progress  func(op.Timestamp)
		want      time.Duration
	}{
		{10 * time.Minute, func(op.Timestamp) {}, 3 * time.Second},
		{10 * time.Minute, nil, time.Minute},
		{24 * time.Hour, func(op.Timestamp) {}, time.Minute},
		{0, func(op.Timestamp) {}, time.Minute},
	} {
		s := &Service{refresh: time.Minute}
		s.retention.Store(int64(c.retention))
		g := &topic{s: s, watchers: map[*watcher]struct{}{{progress: c.progress}: {}}}
		if got := g.timeout(); got < c.want || got >= c.want*3/2 {
			t.Errorf("retention %v, progress %t: the topic reads after %v, want %v", c.retention, c.progress != nil, got, c.want)
		}
	}
}

// scriptedFeed is a Router whose reads wait until the test answers them.
type scriptedFeed struct {
	Router
	t     *testing.T
	g     *topic
	reads chan op.Timestamp
	upTo  op.Timestamp // of the last read, or 0 if it took a fresh timestamp
	pages chan op.Result
}

func (f *scriptedFeed) Changes(ctx context.Context, o *op.Changes) op.Outcome {
	return f.ChangesUpTo(ctx, o, 0)
}

func (f *scriptedFeed) ChangesUpTo(ctx context.Context, o *op.Changes, upTo op.Timestamp) op.Outcome {
	f.upTo = upTo
	f.reads <- o.Since
	select {
	case page := <-f.pages:
		return op.Outcome{Result: page}
	case <-ctx.Done():
		return op.Outcome{Err: ctx.Err()}
	}
}

// start is the position of the topic when a test begins.
const start op.Timestamp = 1 << 40

// withTopic runs a test on a topic that has read up to start. Positions in the test are relative to that.
func withTopic(t *testing.T, test func(f *scriptedFeed)) {
	synctest.Test(t, func(t *testing.T) {
		f := &scriptedFeed{t: t, reads: make(chan op.Timestamp, 10), pages: make(chan op.Result)}
		s := &Service{router: f, ctx: t.Context(), turns: newTurns()}
		f.g = &topic{s: s, wake: make(chan struct{}, 1), at: start, quietSince: start, watchers: map[*watcher]struct{}{}}
		s.topics = map[query]*topic{{}: f.g}
		go func() {
			for {
				select {
				case <-f.g.wake:
					f.g.read()
				case <-s.ctx.Done():
					return
				}
			}
		}()
		test(f)
		f.wantNoRead()
	})
}

// watch starts a watcher. The result holds its page, as the changes and the next position, once it has one.
func (f *scriptedFeed) watch(since op.Timestamp) *string {
	return f.call(f.t.Context(), f.g.s.AwaitChanges, since)
}

// resume is watch for the wait after a page.
func (f *scriptedFeed) resume(since op.Timestamp) *string {
	return f.call(f.t.Context(), f.g.s.ResumeChanges, since)
}

func (f *scriptedFeed) call(ctx context.Context, await func(context.Context, *op.Changes, func(op.Timestamp), func(op.Outcome)), since op.Timestamp) *string {
	page := new(string)
	await(ctx, &op.Changes{Since: start + since}, nil, func(out op.Outcome) {
		for _, it := range out.Items {
			*page += fmt.Sprint(it.TS-start, " ")
		}
		*page += fmt.Sprint("to ", out.TS-start)
		if out.Status == op.Collected {
			*page = "collected"
		}
	})
	return page
}

// settle lets the topic begin its next round.
func settle() {
	time.Sleep(5 * time.Millisecond)
	synctest.Wait()
}

// confirm ends the read that new watchers need, which finds nothing.
func (f *scriptedFeed) confirm(since, upTo op.Timestamp) {
	f.t.Helper()
	f.wantRead(since)
	if f.upTo != 0 {
		f.t.Fatalf("a new watcher is read up to %d, want a fresh timestamp", f.upTo-start)
	}
	f.answer(upTo, false)
}

// push notifies the topic of changes, with a page that covers (since, upTo].
func (f *scriptedFeed) push(since, upTo op.Timestamp, changes ...op.Timestamp) {
	page := pageOf(upTo, false, changes)
	f.g.notify(notification{at: start + changes[len(changes)-1], since: start + since, page: &page})
}

func (f *scriptedFeed) wantRead(since op.Timestamp) {
	f.t.Helper()
	settle()
	if len(f.reads) != 1 {
		f.t.Fatalf("%d reads are waiting, want one", len(f.reads))
	}
	if got := <-f.reads - start; got != since {
		f.t.Fatalf("the read begins at %d, want %d", got, since)
	}
}

func (f *scriptedFeed) wantNoRead() {
	f.t.Helper()
	settle()
	if len(f.reads) > 0 {
		f.t.Fatalf("unexpected read from %d", <-f.reads-start)
	}
}

// answer ends the read with a page. more is set if the limits have cut it.
func (f *scriptedFeed) answer(upTo op.Timestamp, more bool, changes ...op.Timestamp) {
	f.pages <- pageOf(upTo, more, changes)
	synctest.Wait()
}

func pageOf(upTo op.Timestamp, more bool, changes []op.Timestamp) op.Result {
	page := op.Result{TS: start + upTo, Found: more}
	for _, ts := range changes {
		page.Items = append(page.Items, op.Item{TS: start + ts})
	}
	return page
}

func (f *scriptedFeed) wantPage(got *string, want string) {
	f.t.Helper()
	if *got != want {
		f.t.Errorf("the watcher has the page %q, want %q", *got, want)
	}
}

func TestWatchersAtDifferentPositionsShareARead(t *testing.T) {
	withTopic(t, func(f *scriptedFeed) {
		a, b, c := f.watch(0), f.watch(15), f.watch(25)
		f.wantRead(0)
		f.answer(30, false, 10, 20)
		f.wantPage(a, "10 20 to 30")
		f.wantPage(b, "20 to 30")
		f.wantPage(c, "")

		// The read for a watcher that has seen the last change skips the quiet interval.
		f.watch(20)
		f.confirm(30, 40)

		late := f.watch(19)
		f.wantRead(19)
		f.answer(50, false, 20)
		f.wantPage(late, "20 to 50")
	})
}

// A read that began before a request may lack a change that preceded the request.
func TestWatcherIsNotAnsweredByAnEarlierRead(t *testing.T) {
	withTopic(t, func(f *scriptedFeed) {
		f.watch(0)
		f.wantRead(0)
		late := f.watch(0)
		f.answer(20, false, 10)
		f.wantPage(late, "")
		f.wantRead(0)
		f.answer(40, false, 10, 30)
		f.wantPage(late, "10 30 to 40")
	})
}

func TestEachWatcherGetsAFullPage(t *testing.T) {
	withTopic(t, func(f *scriptedFeed) {
		a, b := f.watch(0), f.watch(10)
		f.wantRead(0)
		f.answer(20, true, 10, 20)
		f.wantPage(a, "10 20 to 20")
		f.wantRead(10)
		f.answer(30, true, 20, 30)
		f.wantPage(b, "20 30 to 30")

		// The rest of the backlog causes no further notification.
		f.wantNoRead()
		b = f.watch(30)
		f.wantRead(30)
		f.answer(50, false, 40)
		f.wantPage(b, "40 to 50")
	})
}

// A read from a later position says nothing about the changes before it.
func TestUnreadIntervalIsNotQuiet(t *testing.T) {
	withTopic(t, func(f *scriptedFeed) {
		f.watch(20)
		f.wantRead(20)
		f.answer(30, false)
		w := f.watch(0)
		f.wantRead(0)
		f.answer(40, false, 10)
		f.wantPage(w, "10 to 40")
	})
}

func TestCollectedPositionFailsOnlyItsWatcher(t *testing.T) {
	withTopic(t, func(f *scriptedFeed) {
		a, b := f.watch(0), f.watch(10)
		f.wantRead(0)
		f.pages <- op.Result{Status: op.Collected}
		f.wantRead(10)
		f.answer(30, false, 20)
		f.wantPage(a, "collected")
		f.wantPage(b, "20 to 30")
	})
}

func TestWatcherFarBehindReadsAlone(t *testing.T) {
	withTopic(t, func(f *scriptedFeed) {
		far := start.Add(2*lagMilliMax) - start
		f.watch(0)
		f.wantRead(0)
		f.answer(far+10, false, far)
		f.watch(far)
		f.confirm(far+10, far+15)
		behind := f.watch(0)
		f.wantRead(0)
		if n := f.g.s.Waiting(); n != 1 {
			f.t.Errorf("the topic has %d watchers, want 1", n)
		}
		f.answer(far+20, false, far)
		f.wantPage(behind, fmt.Sprint(far, " to ", far+20))
		if s := f.g.s; !s.HasRead(start+far+20) || s.HasRead(start+far+21) || s.HasRead(0) {
			f.t.Errorf("the service has read up to %d, want %d", s.readUpTo-start, far+20)
		}
	})
}

func TestWatcherThatJoinsDuringABacklogIsServed(t *testing.T) {
	withTopic(t, func(f *scriptedFeed) {
		f.watch(0)
		f.wantRead(0)
		late := f.watch(10)
		f.answer(10, true, 10)
		f.wantRead(10)
		f.answer(40, false, 20, 30)
		f.wantPage(late, "20 30 to 40")

		// An older page does not move the topic back.
		f.watch(0)
		f.wantRead(0)
		f.answer(10, true, 10)
		f.watch(30)
		f.wantRead(40)
		f.answer(50, false)
	})
}

func TestWatcherAdvancesWithTheReadsOfOthers(t *testing.T) {
	withTopic(t, func(f *scriptedFeed) {
		first := f.watch(0)
		f.confirm(0, 10)
		f.watch(10)
		f.confirm(10, 20)
		settle()
		f.g.notify(notification{missed: true})
		f.wantRead(20)
		f.answer(30, false, 25)
		f.wantPage(first, "25 to 30")
	})
}

func TestWatcherIsAnsweredOnce(t *testing.T) {
	withTopic(t, func(f *scriptedFeed) {
		ctx, cancel := context.WithCancel(f.t.Context())
		answers := 0
		f.g.s.AwaitChanges(ctx, &op.Changes{Since: start}, nil, func(op.Outcome) { answers++ })
		f.wantRead(0)
		f.answer(20, false, 10)
		cancel()
		synctest.Wait()
		if answers != 1 {
			f.t.Errorf("the watcher got %d answers", answers)
		}
	})
}

func TestPushedPageNeedsNoRead(t *testing.T) {
	withTopic(t, func(f *scriptedFeed) {
		a, b := f.watch(0), f.watch(15)
		f.confirm(0, 5)
		f.push(0, 25, 10, 20)
		f.wantPage(a, "10 20 to 25")
		f.wantPage(b, "20 to 25")
		if !f.g.s.HasRead(start + 25) {
			f.t.Error("the service does not know the position of the page")
		}
	})
}

// A pushed page may be older than a change that preceded the request.
func TestPushedPageWaitsForTheConfirmation(t *testing.T) {
	withTopic(t, func(f *scriptedFeed) {
		w := f.watch(0)
		f.wantRead(0)
		f.push(0, 10, 10)
		f.wantPage(w, "")
		f.answer(30, false, 10, 20)
		f.wantPage(w, "10 20 to 30")

		w = f.watch(30)
		f.wantRead(30)
		f.push(10, 50, 20, 50)
		f.answer(40, false)
		f.wantPage(w, "50 to 50")
	})
}

func TestPushedPageAfterAGapIsReadAgain(t *testing.T) {
	withTopic(t, func(f *scriptedFeed) {
		w := f.watch(0)
		f.confirm(0, 5)
		f.push(10, 20, 20)
		f.wantRead(5)
		if f.upTo != start+20 {
			f.t.Errorf("the read is up to %d, want the notified timestamp", f.upTo)
		}
		f.answer(20, false, 10, 20)
		f.wantPage(w, "10 20 to 20")
	})
}

func TestMissedChangesNeedAFreshTimestamp(t *testing.T) {
	withTopic(t, func(f *scriptedFeed) {
		f.watch(0)
		f.wantRead(0)
		f.g.notify(notification{missed: true}) // The read in flight may precede them.
		f.answer(5, false)
		f.confirm(5, 10)
		f.g.notify(notification{at: start + 10})
		f.wantNoRead()
		f.g.notify(notification{at: start + 15, missed: true})
		f.confirm(10, 20)
	})
}

func TestTimeoutSaysWhetherChangesMayBeMissing(t *testing.T) {
	for _, isConfirmed := range []bool{false, true} {
		withTopic(t, func(f *scriptedFeed) {
			ctx, cancel := context.WithTimeout(f.t.Context(), time.Second)
			defer cancel()
			got := make(chan op.Outcome, 1)
			f.g.s.AwaitChanges(ctx, &op.Changes{Since: start}, nil, func(out op.Outcome) { got <- out })
			f.wantRead(0)
			if isConfirmed {
				f.answer(5, false)
			}
			if out := <-got; out.Found == isConfirmed {
				f.t.Errorf("confirmed %t: the empty page has Found %t", isConfirmed, out.Found)
			}
		})
	}
}

func TestIdleTopicKeepsNoPage(t *testing.T) {
	withTopic(t, func(f *scriptedFeed) {
		page := f.watch(0)
		f.confirm(0, 1)
		settle()
		f.push(0, 5, 5)
		if *page != "5 to 5" || f.g.pushed.page != nil {
			f.t.Errorf("the watcher has %q, and the topic keeps %v", *page, f.g.pushed.page)
		}
	})
}

func TestProgress(t *testing.T) {
	withTopic(t, func(f *scriptedFeed) {
		f.g.s.refresh = time.Minute
		var got []op.Timestamp
		progress := func(at op.Timestamp) { got = append(got, at-start) }
		f.g.s.AwaitChanges(f.t.Context(), &op.Changes{Since: start}, progress, func(op.Outcome) {})
		var since op.Timestamp
		late := start.Add(31_000) - start
		for _, upTo := range []op.Timestamp{1, 2, late} {
			f.g.notify(notification{missed: true})
			f.confirm(since, upTo)
			settle()
			since = upTo
		}
		if len(got) != 2 || got[0] != 1 || got[1] != late {
			f.t.Errorf("the positions are %v, want 1 and %d", got, late)
		}
	})
}

func TestResumedWatcherNeedsNoRead(t *testing.T) {
	withTopic(t, func(f *scriptedFeed) {
		f.watch(0)
		f.wantRead(0)
		f.answer(20, false, 10)
		second := f.resume(20)
		f.wantNoRead()
		f.push(20, 30, 25)
		f.wantPage(second, "25 to 30")

		f.push(30, 40, 35) // No watcher waits for this change.
		third := f.resume(30)
		f.wantRead(30)
		f.answer(35, false, 35)
		f.wantPage(third, "35 to 35")

		f.watch(35) // A request still needs a confirmation.
		f.confirm(40, 50)
	})
}

func TestResumedWatcherIsConfirmedIfChangesMayBeMissing(t *testing.T) {
	missed := notification{missed: true}
	for name, before := range map[string]func(f *scriptedFeed){
		"missed after the read": func(f *scriptedFeed) {
			f.watch(0)
			f.wantRead(0)
			f.answer(20, false, 20)
			f.g.notify(missed)
		},
		"missed during the read": func(f *scriptedFeed) {
			f.watch(0)
			f.wantRead(0)
			f.g.notify(missed)
			f.answer(20, false, 20)
		},
		"missed after the watcher has left": func(f *scriptedFeed) {
			ctx, cancel := context.WithCancel(f.t.Context())
			f.call(ctx, f.g.s.AwaitChanges, 0)
			f.wantRead(0)
			cancel()
			synctest.Wait()
			f.g.notify(missed)
			f.answer(20, false, 20)
		},
		"a full page": func(f *scriptedFeed) {
			f.watch(0)
			f.wantRead(0)
			f.answer(20, true, 20)
		},
		"a later confirmation": func(f *scriptedFeed) {
			f.watch(0)
			f.wantRead(0)
			f.answer(30, false, 25)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withTopic(t, func(f *scriptedFeed) {
				before(f)
				f.resume(20)
				f.confirm(20, 40)
			})
		})
	}
}
