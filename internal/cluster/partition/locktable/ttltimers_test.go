package locktable

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
	"kahuna/mvcc/storetest"
)

// handClock is a clock that the test advances.
type handClock struct {
	wall time.Time
	mono time.Duration
}

func (c *handClock) Wall() time.Time     { return c.wall }
func (c *handClock) Mono() time.Duration { return c.mono }

// timersOn returns the timers of a leader without a log.
func timersOn(c *handClock) *ttlTimers {
	l := newTTLTimers(c, func() fsm.State { return fsm.State{} }, new(Metrics), nil)
	l.leading = true
	return l
}

// held reports to the table that a lock now has these holds.
func (l *ttlTimers) held(name string, holds ...op.Hold) {
	state := op.LockState{Permits: uint32(max(1, len(holds))), Holds: holds}
	rec := mvcc.Record{Type: op.TypeString, Value: op.AppendLock(nil, &state), Deleted: len(holds) == 0}
	l.observe([]mvcc.Change{{Name: op.Lock([]byte(name)), Record: rec}})
}

func hold(owner string, granted op.Timestamp, ttl int64) op.Hold {
	return op.Hold{Owner: []byte(owner), Token: granted, Granted: granted, TTLMilli: ttl}
}

// says returns the expiries that the table proposes at a given time.
func (l *ttlTimers) says(c *handClock, at time.Duration) string {
	c.mono = at
	batch, _ := l.expired()
	return ends(batch)
}

func ends(batch fsm.RequestBatch) (s string) {
	for _, o := range batch {
		e := o.(*op.LockExpire)
		s += fmt.Sprintf("%s/%s@%d ", e.Name, e.Owner, e.Granted)
	}
	return s
}

func wantEnds(t *testing.T, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("proposed %q, want %q", got, want)
	}
}

func TestHoldIsNeverEndedEarly(t *testing.T) {
	c := &handClock{mono: time.Hour}
	l := timersOn(c)
	l.held("a", hold("o", 7, 1000))
	wantEnds(t, l.says(c, time.Hour+time.Second-1), "")
	if _, wait := l.expired(); wait != 1 {
		t.Errorf("it looks again after %v", wait)
	}
	wantEnds(t, l.says(c, time.Hour+time.Second), "a/o@7 ")
}

func TestWallClockIsIrrelevant(t *testing.T) {
	c := &handClock{}
	l := timersOn(c)
	l.held("a", hold("o", 7, 1000))
	for _, jump := range []time.Duration{1000 * time.Hour, -2000 * time.Hour} {
		c.wall = c.wall.Add(jump)
		wantEnds(t, l.says(c, 999*time.Millisecond), "")
	}
	wantEnds(t, l.says(c, time.Second), "a/o@7 ")
}

func TestExtensionBeforeTheEndWins(t *testing.T) {
	c := &handClock{}
	l := timersOn(c)
	l.held("a", hold("o", 7, 1000))
	wantEnds(t, l.says(c, 999*time.Millisecond), "")
	l.held("a", hold("o", 8, 1000))
	wantEnds(t, l.says(c, 1998*time.Millisecond), "")
	wantEnds(t, l.says(c, 1999*time.Millisecond), "a/o@8 ")
}

// A hold keeps its deadline when other holders come and go.
func TestOtherHoldersDoNotMoveADeadline(t *testing.T) {
	c := &handClock{}
	l := timersOn(c)
	l.held("a", hold("o", 7, 1000))
	c.mono = 500 * time.Millisecond
	l.held("a", hold("o", 7, 1000), hold("p", 8, 1000))
	wantEnds(t, l.says(c, time.Second), "a/o@7 ")
	l.held("a", hold("p", 8, 1000))
	wantEnds(t, l.says(c, 1500*time.Millisecond), "a/p@8 ")
	l.held("a")
	wantEnds(t, l.says(c, time.Hour), "")
	if len(l.byLock) != 0 || len(l.due) != 0 {
		t.Errorf("left behind: %v, %v", l.byLock, l.due)
	}
}

// An expiry that was not applied is retried. One that found no hold is dropped, unless the lease
// has been renewed.
func TestExpiryIsRetried(t *testing.T) {
	c := &handClock{}
	l := timersOn(c)
	l.held("a", hold("o", 7, 1000))
	wantEnds(t, l.says(c, time.Second), "a/o@7 ")
	wantEnds(t, l.says(c, time.Second+expireRetry-1), "")
	wantEnds(t, l.says(c, time.Second+expireRetry), "a/o@7 ")
	l.held("a", hold("o", 9, 1000))
	l.expiryApplied(&op.LockExpire{Name: []byte("a"), Owner: []byte("o"), Granted: 7}, &op.Result{})
	wantEnds(t, l.says(c, 3*time.Second+expireRetry), "a/o@9 ")
	l.expiryApplied(&op.LockExpire{Name: []byte("a"), Owner: []byte("o"), Granted: 9}, &op.Result{})
	wantEnds(t, l.says(c, time.Hour), "")
}

// An expiry in flight during a freeze gets Moved. If that result arrives only after Unfreeze, the
// lease must still expire.
func TestLeaseThatRanOutWhileFrozen(t *testing.T) {
	c := &handClock{}
	l := timersOn(c)
	l.held("a", hold("o", 7, 1000))
	l.expiryApplied(&op.LockExpire{Name: []byte("a"), Owner: []byte("o"), Granted: 7}, &op.Result{Status: op.Moved})
	wantEnds(t, l.says(c, time.Second), "a/o@7 ")
}

func TestFollowerExpiresNothing(t *testing.T) {
	c := &handClock{}
	l := timersOn(c)
	l.held("a", hold("o", 7, 1000))
	l.follow()
	wantEnds(t, l.says(c, time.Hour), "")
	l.held("b", hold("o", 7, 1000))
	wantEnds(t, l.says(c, 2*time.Hour), "")
}

// A release applied during a load wins over what the load reads, so waiters do not wait for a lease
// that no longer exists.
func TestReleaseDuringLeaseLoad(t *testing.T) {
	l := timersOn(&handClock{})
	state := op.LockState{Permits: 1, Holds: []op.Hold{hold("o", 7, 1000)}}
	load := func(r *timerLoad, name string) {
		rec := mvcc.Record{Type: op.TypeString, Value: op.AppendLock(nil, &state)}
		if err := l.loaded(r, op.Lock([]byte(name)), rec); err != nil {
			t.Fatal(err)
		}
	}
	r := l.beginLoad()
	l.held("a")
	l.held("b", hold("p", 8, 1000))
	for _, name := range []string{"a", "b", "c"} {
		load(r, name)
	}
	l.endLoad(r)
	for name, want := range map[string]string{"a": "", "b": "p", "c": "o"} {
		if held := l.mode([]byte(name)).holders > 0; held != (want != "") || held && l.token([]byte(name), []byte(want)) == 0 {
			t.Errorf("%s: held %v, want %q", name, held, want)
		}
	}
	r = l.beginLoad()
	l.follow()
	l.leading = true // again
	if load(r, "a"); l.mode([]byte("a")).holders > 0 {
		t.Error("what was read in an earlier leadership is taken")
	}
}

func TestExpiriesAreBatched(t *testing.T) {
	c := &handClock{}
	l := timersOn(c)
	for i := range 3 * expireBatch {
		l.held(fmt.Sprint(i), hold("o", op.Timestamp(i+1), int64(1+i)))
	}
	c.mono = time.Hour
	said := map[string]bool{}
	for range 3 {
		batch, _ := l.expired()
		if len(batch) != expireBatch {
			t.Fatalf("%d ends at once", len(batch))
		}
		for _, o := range batch {
			said[string(o.(*op.LockExpire).Name)] = true
		}
	}
	if len(said) != 3*expireBatch {
		t.Errorf("%d of %d expiries were proposed", len(said), 3*expireBatch)
	}
}

func TestRemaining(t *testing.T) {
	c := &handClock{}
	l := timersOn(c)
	l.held("a", hold("o", 7, 1000))
	for at, want := range map[time.Duration]int64{0: 1000, 400 * time.Millisecond: 600, time.Second: 0, time.Hour: 0} {
		c.mono = at
		state := op.LockState{Holds: []op.Hold{hold("o", 7, 1000)}}
		if l.remaining(mvcc.Latest, []byte("a"), &state); state.Holds[0].TTLMilli != want {
			t.Errorf("after %v there are %d ms left, want %d", at, state.Holds[0].TTLMilli, want)
		}
	}
}

// A write can end a hold or a lease between a read and its annotation. The read must not report the whole TTL.
func TestRemainingOfWhatHasEndedSinceTheRead(t *testing.T) {
	at := func(milli int64) op.Timestamp {
		return op.FromUnixMilli(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli() + milli)
	}
	for _, c := range []struct {
		name       string
		read, last op.Timestamp
		want       int64
	}{
		{"expired", mvcc.Latest, at(1000), 1},
		{"released", mvcc.Latest, at(400), 600},
		{"released at once", mvcc.Latest, at(0), 1000},
		{"read at a timestamp", at(300), at(900), 700},
	} {
		l := timersOn(&handClock{})
		l.state = func() fsm.State { return fsm.State{Last: c.last} }
		lock := op.LockState{Holds: []op.Hold{hold("o", at(0), 1000), hold("leased", at(0), 0)}}
		l.remaining(c.read, []byte("a"), &lock)
		lease := op.Result{TS: at(0)}
		lease.SetTTLMilli(1000)
		l.remainingOf(c.read, &op.LeaseGet{ID: 1}, &lease)
		if got, want := [3]int64{lock.Holds[0].TTLMilli, lock.Holds[1].TTLMilli, lease.TTLMilli()}, [3]int64{c.want, 0, c.want}; got != want {
			t.Errorf("%s: a hold, a hold without a TTL and a lease have %d ms left, want %d", c.name, got, want)
		}
	}
}

// No owner can extend its hold before the new leader serves.
func TestLoadingTimeDoesNotCountAgainstATTL(t *testing.T) {
	store := storetest.Open(t, t.TempDir())
	batch, state := store.NewBatch(), op.LockState{Permits: 1, Holds: []op.Hold{hold("o", 7, 1000)}}
	var w mvcc.Working
	w.Reset(batch, 7)
	_, err := w.Put(op.Lock([]byte("a")), mvcc.Record{Type: op.TypeString, Value: op.AppendLock(nil, &state)})
	if err := errors.Join(err, w.Flush(mvcc.Writer{Batch: batch}), batch.Commit()); err != nil {
		t.Fatal(err)
	}
	c := &handClock{mono: time.Hour}
	l := newTTLTimers(c, func() fsm.State {
		c.mono += time.Minute // The load asks for the state at each record.
		return fsm.State{}
	}, new(Metrics), nil)
	if err := l.lead(store, op.Position{}, op.Position{}); err != nil {
		t.Fatal(err)
	}
	wantEnds(t, l.says(c, time.Hour+time.Minute+time.Second-1), "")
	wantEnds(t, l.says(c, time.Hour+time.Minute+time.Second), "a/o@7 ")
}
