package round

import (
	"sync"
	"time"

	"kahuna/internal/base/async/notify"
	"kahuna/internal/base/invariants"
)

// Turn is the work of one partition in one round.
type Turn struct {
	// Straggling is set if the round does not wait for the turn. Its work must then not delay a sync or a bundle.
	Straggling bool

	of        *turns
	partition uint32
	round     uint64
	began     time.Time
}

// turns tracks the turns of a Scheduler, and finds the stragglers.
type turns struct {
	changed chan struct{} // notified when the scheduler may stop waiting

	mu      sync.Mutex
	round   uint64
	awaited int // turns of that round
	// stragglers has the number of turns in time that each straggler still needs.
	stragglers map[uint32]int
	// running has the latest turn of each partition until it ends.
	running map[uint32]*Turn
	// last is the latest turn that the others are compared with.
	last struct {
		partition uint32
		took      time.Duration
		known     bool
	}
}

func (t *turns) begin(partition uint32) *Turn {
	t.mu.Lock()
	defer t.mu.Unlock()
	// A partition can become ready again before it ends a slow turn.
	if previous := t.running[partition]; previous != nil && t.lags(partition, time.Since(previous.began)) {
		t.stragglers[partition] = promptTurns
	}
	turn := &Turn{Straggling: t.stragglers[partition] > 0, of: t, partition: partition, round: t.round, began: time.Now()}
	if !turn.Straggling {
		t.awaited++
	}
	t.running[partition] = turn
	return turn
}

func (t *turns) anyAwaited() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.awaited > 0
}

func (t *turns) endRound() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.round++
	t.awaited = 0
}

// End ends the turn, which may be nil. It must be called once.
func (turn *Turn) End() {
	if turn == nil {
		return
	}
	t := turn.of
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.running[turn.partition] == turn {
		delete(t.running, turn.partition)
	}
	t.judge(turn.partition, time.Since(turn.began))
	if turn.Straggling || turn.round != t.round {
		return
	}
	t.awaited--
	if invariants.Enabled && t.awaited < 0 {
		invariants.Failf("a turn must end once: partition %d in round %d", turn.partition, turn.round)
	}
	if t.awaited == 0 {
		notify.Send(t.changed)
	}
}

// judge applies invariant 2 to a turn. If all partitions become slow, the next turn of the one in t.last sets the new
// standard. It requires t.mu.
func (t *turns) judge(partition uint32, took time.Duration) {
	switch needs := t.stragglers[partition]; {
	case t.lags(partition, took):
		t.stragglers[partition] = promptTurns
	case needs > 1:
		t.stragglers[partition]--
	default:
		delete(t.stragglers, partition)
		t.last.partition, t.last.took, t.last.known = partition, took, true
	}
}

// lags reports whether a turn has taken Lag longer than the last turn of another partition. It requires t.mu.
func (t *turns) lags(partition uint32, took time.Duration) bool {
	ofAnother := t.last.known && t.last.partition != partition
	return ofAnother && took > t.last.took+Lag
}
