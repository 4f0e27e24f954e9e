// Package round lets the partitions of a node do their work at the same time, so that they share its fixed costs.
//
// A Scheduler runs one round after another. A round starts all members that are ready, and the next one begins when
// their turns have ended. Members that become ready meanwhile thus start together. A node has these schedulers:
//
//   - One for its log entries (partition.Rounds). A round takes one entry from each partition that the node leads, and
//     makes one request for their timestamps. It announces the entries to raftgroup.Host.Expect, so that they share one
//     sync and one bundle to each follower. A turn ends when the partition may build its next entry.
//   - One for each near node and kind of forwarded request (router/rounds.go). A round sends one bundle with a
//     message for each partition that the other node leads. A turn ends with the response to that message.
//
// Rounds only choose the time at which work starts. Entries, logs, request IDs and retries remain those of each
// partition, so no safety argument depends on this package.
//
// Partitions share work, not fate. These invariants hold:
//
//  1. A round waits for its turns for at most Patience.
//  2. A round waits for no straggler. A partition becomes one when its turn takes Lag longer than the last turn of another
//     partition, and remains one until it has had promptTurns turns in time. A partition that stays slow therefore
//     delays the others once in each scheduler. A turn that has not ended counts with its time so far.
//  3. An urgent member waits for no turn of another one.
//  4. A round has each member once, and only one round starts at a time.
//
// Package bundle has the counterpart for messages: a response does not wait for a slow part for longer than Lag.
package round

import (
	"sync"
	"time"

	"kahuna/internal/base/async/notify"
	"kahuna/internal/base/invariants"
	"kahuna/internal/base/yield"
)

const (
	// Patience is the longest time for which a round delays the next one.
	Patience = 10 * time.Millisecond
	// Lag is by how much a partition may be slower than the others before they stop waiting for it.
	Lag = 5 * time.Millisecond
	// Gathering is the longest time for which a sync or a bundle waits for the announced work of a round. That work
	// normally arrives within microseconds.
	Gathering = time.Millisecond

	promptTurns = 4
)

// Config configures a Scheduler.
type Config[M any] struct {
	// Go runs a function in the background.
	Go func(func())
	// Start starts a round, and returns how many requests of clients it has. It must not retain the slice. It may wait
	// only for what all partitions need.
	Start func(members []M) (requests int)
	// Yields is how often the scheduler yields before a round, so that connections with a command ready can join it.
	Yields int
}

// Scheduler runs the rounds of members of type M. It has a goroutine only while members are ready or turns are awaited.
type Scheduler[M comparable] struct {
	cfg   Config[M]
	turns turns

	mu      sync.Mutex
	ready   []M
	listed  map[M]bool
	urgent  bool // whether a member of ready is urgent
	running bool

	// Only run uses these.
	started  []M
	batcher  yield.Batcher
	patience *time.Timer
}

// New returns a scheduler.
func New[M comparable](cfg Config[M]) *Scheduler[M] {
	return &Scheduler[M]{cfg: cfg, listed: map[M]bool{},
		turns: turns{stragglers: map[uint32]int{}, running: map[uint32]*Turn{}, changed: make(chan struct{}, 1)}}
}

// Add makes a member part of the next round. For an urgent one, that round begins at once.
func (s *Scheduler[M]) Add(m M, urgent bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.listed[m] {
		s.listed[m], s.ready = true, append(s.ready, m)
	}
	if urgent {
		s.urgent = true
		notify.Send(s.turns.changed)
	}
	if !s.running {
		s.running = true
		s.cfg.Go(s.run)
	}
}

func (s *Scheduler[M]) run() {
	for {
		s.batcher.Yield(s.cfg.Yields)
		if !s.takeReady() {
			return
		}
		if requests := s.cfg.Start(s.started); requests > 0 {
			s.batcher.Record(requests)
		}
		s.awaitTurns()
	}
}

// takeReady moves the ready members to started. If there is none, it returns false and run must end.
func (s *Scheduler[M]) takeReady() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if invariants.Enabled && (!s.running || len(s.ready) != len(s.listed)) {
		invariants.Failf("one round at a time must have each member once: running %t, %d ready, %d distinct", s.running, len(s.ready), len(s.listed))
	}
	clear(s.started)
	clear(s.listed)
	s.started, s.ready, s.urgent = s.ready, s.started[:0], false
	s.running = len(s.started) > 0
	return s.running
}

func (s *Scheduler[M]) awaitTurns() {
	defer s.turns.endRound()
	if !s.mustWait() {
		return
	}
	if s.patience == nil {
		s.patience = time.NewTimer(Patience)
	}
	s.patience.Reset(Patience)
	defer s.patience.Stop()
	for s.mustWait() {
		select {
		case <-s.turns.changed:
		case <-s.patience.C:
			return
		}
	}
}

func (s *Scheduler[M]) mustWait() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.urgent && s.turns.anyAwaited()
}

// Begin begins the turn of a partition in the round that is starting. Only Config.Start may call it.
func (s *Scheduler[M]) Begin(partition uint32) *Turn { return s.turns.begin(partition) }
