package round

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/invariants"
)

// node runs the rounds of partitions whose turns take a given time.
type node struct {
	*Scheduler[uint32]
	mu     sync.Mutex
	takes  map[uint32]time.Duration
	rounds [][]uint32
	ended  map[uint32]chan struct{}
}

func newNode(takes map[uint32]time.Duration) *node {
	n := &node{takes: takes, ended: map[uint32]chan struct{}{}}
	for id := range takes {
		n.ended[id] = make(chan struct{}, 1)
	}
	n.Scheduler = New(Config[uint32]{Go: func(f func()) { go f() }, Start: n.start})
	return n
}

func (n *node) start(members []uint32) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.rounds = append(n.rounds, slices.Clone(members))
	for _, id := range members {
		turn := n.Begin(id)
		time.AfterFunc(n.takes[id], func() {
			turn.End()
			n.ended[id] <- struct{}{}
		})
	}
	return len(members)
}

func (n *node) set(id uint32, takes time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.takes[id] = takes
}

// work has a turn, and returns how long it has waited for its round.
func (n *node) work(id uint32, urgent bool) time.Duration {
	began := time.Now()
	n.Add(id, urgent)
	<-n.ended[id]
	n.mu.Lock()
	defer n.mu.Unlock()
	return time.Since(began) - n.takes[id]
}

// behind lets partition 1 begin a turn, and returns how long partition 2 then waits.
func (n *node) behind(urgent bool) time.Duration {
	var first sync.WaitGroup
	defer first.Wait()
	first.Go(func() { n.work(1, false) })
	synctest.Wait()
	return n.work(2, urgent)
}

func TestMembersThatBecomeReadyShareTheNextRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(map[uint32]time.Duration{1: 2 * time.Millisecond, 2: time.Millisecond, 3: time.Millisecond})
		for _, id := range []uint32{1, 2, 3, 2} {
			n.Add(id, false)
			time.Sleep(time.Millisecond / 2)
		}
		time.Sleep(time.Second)
		n.mu.Lock()
		defer n.mu.Unlock()
		if !slices.EqualFunc(n.rounds, [][]uint32{{1}, {2, 3}}, slices.Equal) {
			t.Errorf("the rounds are %v", n.rounds)
		}
	})
}

func TestRoundWaitsAtMostItsPatience(t *testing.T) {
	for takes, want := range map[time.Duration]time.Duration{Patience - 1: Patience - 1, time.Hour: Patience} {
		synctest.Test(t, func(t *testing.T) {
			if got := newNode(map[uint32]time.Duration{1: takes, 2: 0}).behind(false); got != want {
				t.Errorf("waited %v behind a turn of %v, want %v", got, takes, want)
			}
		})
	}
}

func TestUrgentMemberDoesNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if got := newNode(map[uint32]time.Duration{1: time.Hour, 2: 0}).behind(true); got != 0 {
			t.Errorf("waited %v", got)
		}
	})
}

func TestSlowPartitionDelaysTheOthersOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const usual = time.Millisecond
		n := newNode(map[uint32]time.Duration{1: usual + Lag, 2: usual})
		expect := func(when string, want ...time.Duration) {
			t.Helper()
			for i := range want {
				n.work(2, false)
				if got := n.behind(false); got != want[i] {
					t.Errorf("%s, turn %d: waited %v, want %v", when, i, got, want[i])
				}
			}
		}
		expect("within the lag", usual+Lag, usual+Lag)
		n.set(1, usual+Lag+1)
		expect("beyond the lag", append([]time.Duration{usual + Lag + 1}, make([]time.Duration, 3*promptTurns)...)...)
		n.set(1, usual)
		expect("after the recovery", append(make([]time.Duration, promptTurns), usual)...)
	})
}

func TestTurnThatHasNotEndedMakesAStraggler(t *testing.T) {
	for after, want := range map[time.Duration]bool{time.Millisecond + Lag: false, time.Millisecond + Lag + 1: true} {
		synctest.Test(t, func(t *testing.T) {
			n := newNode(map[uint32]time.Duration{2: time.Millisecond})
			n.work(2, false)
			synctest.Wait() // The scheduler is idle.
			n.Begin(1)
			time.Sleep(after)
			if got := n.Begin(1).Straggling; got != want {
				t.Errorf("%v after the start of an earlier turn, Straggling is %t", after, got)
			}
		})
	}
}

// If the disk or the network slows all partitions alike, they return to sharing their rounds.
func TestUniformlySlowPartitionsAreNoStragglers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(map[uint32]time.Duration{1: 0, 2: 0})
		n.behind(false)
		n.set(1, Patience-1)
		n.set(2, Patience-1)
		for range promptTurns + 1 {
			n.behind(false)
		}
		if got := n.behind(false); got != Patience-1 {
			t.Errorf("waited %v", got)
		}
	})
}

func TestTurnThatEndsTwiceIsCaught(t *testing.T) {
	turn := New(Config[int]{}).Begin(1)
	turn.End()
	if message := invariants.Catch(turn.End); !strings.Contains(message, "a turn must end once") {
		t.Errorf("the assertion reported %q", message)
	}
}
