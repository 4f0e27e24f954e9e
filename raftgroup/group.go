package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"
)

// Group is one replica of a Raft group. It is safe for concurrent use.
type Group struct {
	host   *Host
	cfg    GroupConfig
	logger zerolog.Logger
	store  store
	voters *voters

	// instance is nil while Raft is stopped.
	instance atomic.Pointer[instance]
	// ready is the term whose barrier has been applied, or 0.
	ready atomic.Uint64
	// firstCommit is the time.Duration that this barrier has taken.
	firstCommit atomic.Int64
	// yieldedTerm is the last term whose leadership this replica has tried to give up, or 0.
	yieldedTerm atomic.Uint64
	// abstaining is set while the state is being replaced. The replica then neither votes nor
	// confirms reads.
	abstaining atomic.Bool
	fatal      atomic.Pointer[error]
	// compactions counts the calls of Compact in progress.
	compactions atomic.Int32

	failed    chan struct{} // closed by fail
	changed   chan struct{} // signals that instance or its Raft state has changed
	closing   chan struct{} // closed by Close
	stopped   chan struct{} // closed when Raft has stopped after Close
	closeOnce sync.Once
	running   sync.WaitGroup
}

func openGroup(h *Host, cfg GroupConfig) (*Group, error) {
	g := &Group{
		host:    h,
		cfg:     cfg,
		logger:  h.cfg.Logger.With().Uint32("group", cfg.ID).Logger(),
		failed:  make(chan struct{}),
		changed: make(chan struct{}, 1),
		closing: make(chan struct{}),
		stopped: make(chan struct{}),
	}
	g.voters = &voters{self: raft.ServerID(h.cfg.NodeID)}
	g.store.cfg, g.store.logger = &g.cfg, g.logger
	logs := h.cfg.Logs(cfg.ID)
	g.store.log = &groupLog{
		LogStore:      logs,
		voters:        g.voters,
		appending:     cfg.OnAppend,
		stored:        cfg.OnStored,
		asyncAppender: g.asyncAppender,
		onLost:        (*instance).abort,
		onDiverged:    g.restartAfterLogError,
		leads:         func() bool { return leads(g.instance.Load()) != 0 },
	}
	g.store.votes = &voteStore{keys: logs, unstable: &g.store.log.unstable, expectVote: g.expectedVote}
	if admit := h.cfg.AdmitEntries; admit != nil {
		g.store.log.admit = func(bytes int) error { return admit(cfg.ID, bytes) }
	}
	if err := g.store.open(); err != nil {
		return nil, err
	}
	g.store.snapshots.admitSpool = h.cfg.AdmitSpool
	if err := g.start(); err != nil {
		return nil, err
	}
	g.running.Go(g.supervise)
	g.running.Go((&leaderWatcher{group: g}).run)
	return g, nil
}

// Close stops the replica and waits for its goroutines. It calls OnFollower if the replica led.
// Pending proposals end with ErrUncertain.
func (g *Group) Close() error {
	g.closeOnce.Do(func() {
		g.store.progress.stop(ErrClosed)
		close(g.closing)
	})
	g.running.Wait()
	g.store.snapshots.streams.Wait()
	g.host.forget(g)
	return nil
}

// fail stops the group permanently. Only the first error is kept.
func (g *Group) fail(err error) {
	err = fmt.Errorf("%w: %w", ErrFailed, err)
	if g.fatal.CompareAndSwap(nil, &err) {
		g.store.progress.stop(err)
		close(g.failed)
	}
}

// failure returns the fatal error, or nil.
func (g *Group) failure() error {
	if err := g.fatal.Load(); err != nil {
		return *err
	}
	return nil
}

// leaderChanged calls HostConfig.OnLeaderChange.
func (g *Group) leaderChanged() {
	if f := g.host.cfg.OnLeaderChange; f != nil {
		f(g.cfg.ID)
	}
}

// Leader returns the leader that this replica knows. It returns empty strings if there is none, if
// the network has reported it down, or if it is this replica and has stepped down.
func (g *Group) Leader() (id, addr string) {
	inst := g.instance.Load()
	if inst == nil {
		return "", ""
	}
	term := inst.raft.CurrentTerm()
	if next := inst.elector.announced.Load(); next != nil && next.term > term {
		return next.id, next.addr
	}
	if inst.elector.leaderDown() || term == inst.transport.silentTerm.Load() {
		return "", ""
	}
	a, i := inst.raft.LeaderWithID()
	return string(i), string(a)
}

// Term returns the replica's current term, or 0 while it is stopped.
func (g *Group) Term() uint64 {
	if inst := g.instance.Load(); inst != nil {
		return inst.raft.CurrentTerm()
	}
	return 0
}

// Status returns the replica's current status.
func (g *Group) Status() Status {
	s := Status{Applied: g.store.progress.index.Load(), SnapshotIndex: g.store.snapshots.index()}
	s.First, s.Last, _ = g.store.log.bounds()
	s.Storing = g.store.log.storing.Load()
	inst := g.instance.Load()
	if inst == nil {
		return s
	}
	s.LeaderID, s.LeaderAddr = g.Leader()
	s.Leader = serves(inst) != 0
	s.Term = inst.raft.CurrentTerm()
	s.Ready = s.Leader && g.ready.Load() == s.Term
	s.FirstCommit = time.Duration(g.firstCommit.Load())
	s.Commit = inst.raft.CommitIndex()
	s.Peers = peersOf(inst.configuration())
	if s.Leader {
		g.addFollowers(&s, inst.transport)
	}
	return s
}

// catchUpPause is how long a lagging member counts as catching up after its log has last grown.
const catchUpPause = 10 * time.Second

// addFollowers sets the fields of a leader's status that describe the other members.
func (g *Group) addFollowers(s *Status, t *groupTransport) {
	s.Replicated = s.Last
	s.SendingSnapshot = t.snapshots.Load() > 0
	s.Stored = make(map[string]uint64, len(s.Peers))
	for _, p := range s.Peers {
		if p.ID == g.host.cfg.NodeID {
			continue
		}
		s.Replicated = min(s.Replicated, t.followers.matched(raft.ServerAddress(p.Addr), s.Term))
		s.SendingBytes = max(s.SendingBytes, g.host.mux.addSending(raft.ServerAddress(p.Addr), 0))
		stored := t.followers.storedBy(raft.ServerAddress(p.Addr), s.Term, s.First)
		logContinues := stored.index+1 >= s.First
		if logContinues && !stored.assumed() {
			s.Stored[p.ID] = stored.index
		}
		behind := stored.index < s.SnapshotIndex || stored.index+g.host.cfg.Timing.TrailingLogs < s.Applied
		if behind && logContinues {
			s.Lagging = true
			s.CatchingUp = s.CatchingUp || time.Since(stored.advanced) < catchUpPause
		}
	}
}

// Compact takes a snapshot at the applied index and removes the log entries before it, except for
// Timing.TrailingLogs. It returns ErrNothingToCompact if there is nothing new or a snapshot is not
// possible yet.
func (g *Group) Compact() error {
	inst := g.instance.Load()
	if inst == nil {
		return errors.Join(ErrClosed, g.failure())
	}
	if at := g.store.progress.index.Load(); at <= g.store.snapshots.index() {
		return fmt.Errorf("%w: the last snapshot is at index %d", ErrNothingToCompact, at)
	}
	g.compactions.Add(1)
	defer g.compactions.Add(-1)
	err := await(context.Background(), inst, inst.raft.Snapshot())
	switch {
	case err == nil:
		return nil
	case g.failure() != nil:
		return g.failure()
	case errors.Is(err, raft.ErrNothingNewToSnapshot), isSkip(err):
		return fmt.Errorf("%w: %w", ErrNothingToCompact, err)
	}
	return fmt.Errorf("compacting group %d: %w", g.cfg.ID, err)
}

// CompactPast removes the log up to an applied index without keeping trailing entries, so that a
// new replica receives a snapshot instead of those entries. It returns ErrNothingToCompact if no
// snapshot can be taken at that index yet.
func (g *Group) CompactPast(index uint64) error {
	first, _, err := g.store.log.bounds()
	if err != nil || first == 0 || first > index {
		return err
	}
	if err := g.Compact(); err != nil && g.store.snapshots.index() < index {
		return err
	}
	if at := g.store.snapshots.index(); at < index {
		return fmt.Errorf("%w: the last snapshot is at index %d, need %d", ErrNothingToCompact, at, index)
	}
	if first, _, err = g.store.log.bounds(); err != nil || first == 0 || first > index {
		return err
	}
	return g.store.log.DeleteRange(first, index)
}

// isSkip reports whether err means that the snapshot can be taken later. It compares texts because
// Raft does not wrap these errors.
func isSkip(err error) bool {
	text := err.Error()
	return strings.Contains(text, ErrNothingToCompact.Error()) || strings.Contains(text, "cannot take snapshot now") ||
		strings.Contains(text, raft.ErrLeadershipTransferInProgress.Error())
}
