package cpugate

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// load runs work at a gate in virtual time, in which a sleep stands for the use of a core.
type load struct {
	gate    *Gate
	ctx     context.Context
	workers sync.WaitGroup

	running, overfull atomic.Int64
}

// runLoad starts workers with start, and stops them after ten seconds.
func runLoad(t *testing.T, places int, start func(*load)) *load {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	l := &load{gate: New(places), ctx: ctx}
	start(l)
	l.workers.Wait()
	time.Sleep(rest)
	synctest.Wait()
	if l.overfull.Load() > 0 || l.gate.free != places {
		t.Errorf("%d turns exceeded the places; %d of %d places are free at the end", l.overfull.Load(), l.gate.free, places)
	}
	return l
}

func (l *load) use(d time.Duration) {
	if l.running.Add(1) > int64(l.gate.places) {
		l.overfull.Add(1)
	}
	time.Sleep(d)
	l.running.Add(-1)
}

// scan starts clients that take one turn after another.
func (l *load) scan(user string, clients int, page time.Duration) {
	for range clients {
		l.workers.Go(func() {
			for ctx := WithUser(l.ctx, user); ctx.Err() == nil; {
				if turn, err := l.gate.Enter(ctx, 0); err == nil {
					l.use(page)
					turn.Leave()
				}
			}
		})
	}
}

// script starts clients that keep their turn and yield it.
func (l *load) script(user string, clients int) {
	for range clients {
		l.workers.Go(func() {
			ctx := WithUser(l.ctx, user)
			turn, err := l.gate.Enter(ctx, 0)
			for err == nil && ctx.Err() == nil {
				l.use(time.Millisecond)
				if turn.Expired() {
					err = turn.Yield(ctx)
				}
			}
			turn.Leave()
		})
	}
}

func TestUsersGetEqualTime(t *testing.T) {
	for name, start := range map[string]func(*load){
		"one script against 200": func(l *load) { l.script("a", 200); l.script("b", 1) },
		"short and long pages":   func(l *load) { l.scan("a", 200, 20*time.Millisecond); l.scan("b", 4, 2*time.Millisecond) },
		"no credit for idle time": func(l *load) {
			l.script("b", 10)
			time.Sleep(time.Second)
			l.script("a", 200)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := runLoad(t, 2, start).gate
				a, b := g.Usage()["a"].Held, g.Usage()["b"].Held
				share := float64(b) / float64(a+b)
				if share < 0.42 || share > 0.6 || name == "no credit for idle time" && share < 0.53 {
					t.Errorf("a had %v and b %v", a, b)
				}
			})
		})
	}
}

func TestShortReadPassesLongWorkOfItsUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		runLoad(t, 1, func(l *load) {
			l.script("a", 200)
			time.Sleep(2 * time.Second)
			ctx := WithUser(l.ctx, "a")
			turn, _ := l.gate.Enter(ctx, 0)
			turn.Leave()
			if waited := ClientOf(ctx).Waited(); waited > 2*slice {
				t.Errorf("the read waited for %v", waited)
			}
		})
	})
}

func TestNewcomersStarveNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := 0
		runLoad(t, 1, func(l *load) {
			for range 4 {
				l.workers.Go(func() {
					for l.ctx.Err() == nil {
						turn, _ := l.gate.Enter(WithUser(l.ctx, "a"), 0)
						time.Sleep(time.Millisecond)
						turn.Leave()
					}
				})
			}
			for ctx := WithUser(l.ctx, "a"); ctx.Err() == nil; turns++ {
				turn, _ := l.gate.Enter(ctx, 0)
				time.Sleep(time.Millisecond)
				turn.Leave()
			}
		})
		if turns < 500 {
			t.Errorf("the old client had %d turns", turns)
		}
	})
}

func TestOnlyAFullGateRests(t *testing.T) {
	for _, c := range []struct {
		places, clients int
		rests           bool
	}{{1, 1, false}, {2, 1, false}, {1, 2, true}, {2, 2, true}} {
		synctest.Test(t, func(t *testing.T) {
			held := runLoad(t, c.places, func(l *load) { l.script("a", c.clients) }).gate.Usage()["a"].Held
			used := held.Seconds() / 10 / float64(min(c.places, c.clients))
			if rests := used < 0.99; rests != c.rests || used < 0.74 {
				t.Errorf("%+v: the places were used for %.2f of the time", c, used)
			}
		})
	}
}

func TestWaitEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := New(1)
		first, _ := g.TryEnter(t.Context())
		if _, ok := g.TryEnter(t.Context()); ok {
			t.Error("a full gate admitted a turn")
		}
		if _, err := g.Enter(WithUser(t.Context(), "a"), time.Second); !errors.Is(err, ErrBusy) {
			t.Error(err)
		}
		ctx, cancel := context.WithTimeout(WithUser(t.Context(), "a"), time.Second)
		defer cancel()
		if _, err := g.Enter(ctx, 0); !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
		first.Leave()
		first.Leave()
		if g.free != 1 || g.Usage()["a"] != (Usage{Waited: 2 * time.Second}) {
			t.Errorf("%d places are free; %+v", g.free, g.Usage()["a"])
		}
		g.Retain(func(string) bool { return false })
		if g.Usage()["a"] != (Usage{}) || g.Usage()[Node].Held == 0 {
			t.Error("Retain must forget exactly the deleted user")
		}
	})
}

type departed struct{ remote }

func (departed) Gone() bool { return true }

func TestOnlyReadsOfDepartedClientsEnd(t *testing.T) {
	for _, c := range []struct {
		name      string
		owner     Owner
		readOnly  bool
		wait, run time.Duration
		want      error
	}{
		{"long wait", departed{}, true, goneWaitMax, 0, ErrGone},
		{"long run", departed{}, true, 0, goneRunMax, ErrGone},
		{"half closed at an idle gate", departed{}, true, 0, goneRunMax - time.Second, nil},
		{"write", departed{}, false, goneWaitMax, goneRunMax, nil},
		{"connected", remote("a"), true, goneWaitMax, goneRunMax, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			g, client := New(1), &Client{Owner: c.owner}
			client.SetReadOnly(c.readOnly)
			other, _ := g.TryEnter(t.Context())
			time.AfterFunc(c.wait, other.Leave)
			ctx := WithClient(t.Context(), client)
			turn, err := g.Enter(ctx, 0)
			if err == nil {
				time.Sleep(c.run)
				err = turn.Yield(ctx)
			}
			turn.Leave()
			time.Sleep(2 * rest)
			client.SetReadOnly(c.readOnly) // The next command has its own times.
			if !errors.Is(err, c.want) || g.free != 1 || client.Check() != nil {
				t.Errorf("%s: %v, with %d free places", c.name, err, g.free)
			}
		})
	}
}
