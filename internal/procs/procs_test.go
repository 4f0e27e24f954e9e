package procs

import (
	"context"
	"runtime"
	"sync"
	"testing"
	"time"
)

var light = load{runs: 39_000, cpu: 0.5, waiting: 0.3}

func TestOnlyALightLoadHasOneProcessor(t *testing.T) {
	for name, other := range map[string]load{
		"idle":         {runs: 300},
		"computing":    {runs: 39_000, cpu: 1},
		"many clients": {runs: 39_000, cpu: 0.5, waiting: 9},
		"paging":       {runs: 39_000, cpu: 0.5, paging: true},
	} {
		var p policy
		if got := [...]bool{p.next(other), p.next(light), p.next(other), p.next(light)}; got != [...]bool{false, true, false, true} {
			t.Errorf("%s and a light load by turns: narrow is %v", name, got)
		}
	}
}

func TestALoadThatOnlyLooksLightIsSeldomTried(t *testing.T) {
	var p policy
	narrowOf := func(windows int, onOne load) (n int) {
		for range windows {
			l := light
			if p.narrow {
				l, n = onOne, n+1
			}
			p.next(l)
		}
		return n
	}
	if n := narrowOf(10_000, load{runs: 39_000, waiting: 9}); n == 0 || n > 110 {
		t.Errorf("%d windows of 10,000 had too few processors", n)
	}
	if n := narrowOf(1000, light); n < 1000-backoffMax || p.backoff != 0 {
		t.Errorf("when it was light indeed, %d windows of 1,000 had one, and the backoff is %d", n, p.backoff)
	}
}

// several gives the test Go's default number of processors, whatever -cpu says.
func several(t *testing.T) int {
	t.Setenv("GOMAXPROCS", "")
	before := runtime.GOMAXPROCS(0)
	t.Cleanup(func() { choose(false); runtime.GOMAXPROCS(before) })
	if runtime.SetDefaultGOMAXPROCS(); runtime.GOMAXPROCS(0) == 1 {
		t.Skip("there is only one processor")
	}
	return runtime.GOMAXPROCS(0)
}

func TestHold(t *testing.T) {
	all := several(t)
	lightWindow := func() { choose(true) }
	for i, step := range []struct {
		do   func()
		want int
	}{{lightWindow, 1}, {Hold, all}, {Hold, all}, {Release, all}, {lightWindow, all}, {lightWindow, all}, {Release, all}, {lightWindow, all}, {lightWindow, 1}} {
		if step.do(); runtime.GOMAXPROCS(0) != step.want {
			t.Fatalf("%d processors after step %d, want %d", runtime.GOMAXPROCS(0), i, step.want)
		}
	}
}

func TestGovernFollowsTheLoad(t *testing.T) {
	all := several(t)
	ctx, cancel := context.WithCancel(t.Context())
	var governing sync.WaitGroup
	defer governing.Wait()
	defer cancel()
	governing.Go(func() { Govern(ctx) })
	until := func(want int, work func()) {
		t.Helper()
		for began := time.Now(); runtime.GOMAXPROCS(0) != want; work() {
			if time.Since(began) > time.Minute {
				t.Fatalf("it never came to %d processors", want)
			}
		}
	}
	takeTurns := func() {
		for range 200 {
			runtime.Gosched()
		}
	}
	until(1, func() { takeTurns(); time.Sleep(time.Millisecond) })
	until(all, func() {
		var many sync.WaitGroup
		for range 50 {
			many.Go(takeTurns)
		}
		many.Wait()
	})
}

func TestGovernLeavesTheChoiceToTheEnvironment(t *testing.T) {
	several(t)
	t.Setenv("GOMAXPROCS", "2")
	Govern(t.Context()) // returns
}
