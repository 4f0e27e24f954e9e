package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/async/notify"
	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/backup/target"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

const (
	// A running node renews its claim every beatInterval. Another node takes over when it has seen
	// no renewal for claimTimeout.
	beatInterval = 2 * time.Second
	claimTimeout = 10 * time.Second
	// headStart is how long a node that yields waits before it claims a due backup.
	headStart = 3 * time.Second
	// checkTimeout bounds a check of the target.
	checkTimeout = 10 * time.Second
	// unavailableWait is the pause after a failed request to the meta group.
	unavailableWait = time.Second
	recentMax       = 10
)

// Plan configures the backups to a target.
type Plan struct {
	Target            target.Target // It is nil if there is none.
	Full, Incremental Schedule
	KeepChains        int // Zero keeps all.
}

// Scheduler is a Saver that also makes the cluster's backups to the target.
//
// Every node that has a target runs one. A node claims a due backup by a compare-and-swap in the
// meta store, so only one makes it. The claim only saves work: if a node that has lost it still
// completes its file, the chain forks, and the newest backup selects a branch.
type Scheduler struct {
	*Saver
	// Remote, if set before the first use, describes the plan of another member that has a target.
	Remote func() (RemotePlan, bool)

	latest    atomic.Pointer[Plan] // The plan of the last SetPlan.
	replanned chan struct{}

	// These fields belong to Run. seen is the last claim of another node, and seenAt is when this node
	// first saw it.
	plan   *Plan
	seen   run
	seenAt time.Time
}

// RemotePlan describes the plan of another node.
type RemotePlan struct {
	Node, Target      string
	Full, Incremental Schedule
	Encrypted         bool
	Reachable         bool
}

// NewScheduler returns a Scheduler, which does nothing by itself until Run is called.
func NewScheduler(o Options, p Plan) *Scheduler {
	s := &Scheduler{Saver: NewSaver(o), replanned: make(chan struct{}, 1)}
	s.Remote = func() (RemotePlan, bool) { return RemotePlan{}, false }
	s.latest.Store(&p)
	return s
}

// SetPlan replaces the plan. A running backup ends under the old one, but with the new credentials
// for its bucket. Calls must not overlap.
func (s *Scheduler) SetPlan(p Plan) {
	target.Supersede(s.latest.Load().Target, p.Target)
	s.latest.Store(&p)
	notify.Send(s.replanned)
}

// Run checks the target and then makes backups when they are due, until ctx ends.
func (s *Scheduler) Run(ctx context.Context) {
	for ctx.Err() == nil {
		s.plan = s.latest.Load()
		if s.plan.Target != nil {
			s.followPlan(ctx)
			continue
		}
		select {
		case <-s.replanned:
		case <-ctx.Done():
		}
	}
}

// followPlan is Run until the plan is replaced.
func (s *Scheduler) followPlan(ctx context.Context) {
	broken := s.checkTarget(ctx, s.plan)
	for broken != nil && s.recordFailure(ctx, broken) != nil && clock.Pause(ctx, unavailableWait) {
	}
	for ctx.Err() == nil && s.plan == s.latest.Load() {
		changed := s.o.Node.Meta().Changed()
		wait, err := s.runIfDue(ctx)
		if err != nil {
			wait = unavailableWait
		}
		select {
		case <-changed:
		case <-s.replanned:
		case <-time.After(wait):
		case <-ctx.Done():
		}
	}
}

// runIfDue makes a backup if one is due and this node can claim it. It returns how long to wait for a
// change of the shared state.
func (s *Scheduler) runIfDue(ctx context.Context) (wait time.Duration, err error) {
	entry, _, err := s.o.Node.Meta().LocalGet(scheduleKey)
	if err != nil {
		return 0, err
	}
	state, err := decodeSchedule(entry.Value)
	if err != nil {
		return 0, err
	}
	now, err := s.o.Node.Router().Now(ctx, 1)
	if err != nil {
		return 0, err
	}
	// A new cluster has timestamps before this node has recorded its ID. A restore would not find a
	// file whose name lacks the ID.
	if s.o.Node.Identity().Cluster() == "" {
		return unavailableWait, nil
	}
	if wait := s.untilClaim(&state, now.UnixMilli()); wait > 0 {
		return wait, nil
	}
	claim := run{Token: now, Node: s.o.Node.Identity().Node(), Name: s.o.NodeName, Full: state.fullAt(s.plan, now.UnixMilli())}
	state.Run, state.RequestedMilli = &claim, 0
	value, err := json.Marshal(state)
	if err == nil {
		_, err = s.o.Node.Meta().Put(ctx, scheduleKey, value, entry.Version)
	}
	if err != nil {
		return 0, err
	}
	s.runClaimed(ctx, claim)
	return 0, nil
}

// untilClaim returns how long this node must wait before it may claim a backup.
func (s *Scheduler) untilClaim(state *scheduleState, nowMilli int64) time.Duration {
	self := s.o.Node.Identity().Node()
	if r := state.Run; r != nil {
		if r.Node == self {
			return 0 // This node was restarted, or could not record the outcome.
		}
		if *r != s.seen {
			s.seen, s.seenAt = *r, time.Now()
		}
		return claimTimeout - time.Since(s.seenAt)
	}
	due := state.due(s.plan, nowMilli)
	if state.yields(self) {
		due += headStart.Milliseconds()
	}
	return time.Duration(min(due-nowMilli, time.Hour.Milliseconds())) * time.Millisecond
}

var errClaimLost = errors.New("another node has taken over the backup")

// runClaimed makes a backup while it renews the claim, and records the outcome.
func (s *Scheduler) runClaimed(ctx context.Context, claim run) {
	ctx, cancel := context.WithCancel(ctx)
	var renewing sync.WaitGroup
	defer renewing.Wait()
	defer cancel()
	renewing.Go(func() {
		for clock.Pause(ctx, beatInterval) {
			if errors.Is(s.updateClaimed(ctx, claim, func(state *scheduleState, _ int64) { state.Run.Beat++ }), errClaimLost) {
				cancel()
			}
		}
	})
	done, err := s.saveToTarget(ctx, claim.Full)
	if ctx.Err() != nil {
		return // The node is stopping or has lost the claim. The backup is repeated.
	}
	if err != nil {
		s.o.Logger.Error().Err(err).Stringer("target", s.plan.Target).Msg("backup to the target failed")
	}
	// If this fails, the claim stays and the backup is repeated.
	_ = s.updateClaimed(ctx, claim, func(state *scheduleState, nowMilli int64) {
		state.Run = nil
		if err != nil {
			state.fail(&s.o, err, nowMilli)
			return
		}
		state.Last, state.SuccessMilli, state.Node = done.ID, nowMilli, claim.Node
		state.Error, state.ErrorMilli, state.Failures = "", 0, 0
		if done.Since == 0 {
			state.LastFull, state.FullWanted = done.ID, state.FullWanted && state.RequestedMilli > 0
		}
	})
}

// update applies fn to the shared state, and retries on a concurrent update.
func (s *Scheduler) update(ctx context.Context, fn func(state *scheduleState, nowMilli int64) error) error {
	return s.o.Node.Meta().Change(ctx, scheduleKey, func(value []byte) ([]byte, error) {
		state, err := decodeSchedule(value)
		if err != nil {
			return nil, err
		}
		now, err := s.o.Node.Router().Now(ctx, 1)
		if err == nil {
			err = fn(&state, now.UnixMilli())
		}
		if err != nil {
			return nil, err
		}
		return json.Marshal(state)
	})
}

// updateClaimed is update for the node that has a claim. It returns errClaimLost if it does not.
func (s *Scheduler) updateClaimed(ctx context.Context, claim run, fn func(state *scheduleState, nowMilli int64)) error {
	return s.update(ctx, func(state *scheduleState, nowMilli int64) error {
		if state.Run == nil || state.Run.Token != claim.Token {
			return errClaimLost
		}
		fn(state, nowMilli)
		return nil
	})
}

func (s *Scheduler) recordFailure(ctx context.Context, failure error) error {
	return s.update(ctx, func(state *scheduleState, nowMilli int64) error {
		state.fail(&s.o, failure, nowMilli)
		return nil
	})
}

// checkTarget tests the target and logs a failure.
func (s *Scheduler) checkTarget(ctx context.Context, plan *Plan) error {
	limited, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	err := target.Check(limited, plan.Target, plan.KeepChains > 0)
	if err != nil && ctx.Err() == nil {
		s.o.Logger.Error().Err(err).Msg("the backup target does not work; check backup-target and its credentials")
	}
	return err
}

// RunNow asks the cluster to start a backup to the target, after a check of the target if this node
// has one. It does not wait for the backup. That is an incremental one if possible, unless full is set.
func (s *Scheduler) RunNow(ctx context.Context, full bool) error {
	if err := s.checkRunnable(ctx); err != nil {
		return err
	}
	return s.update(ctx, func(state *scheduleState, nowMilli int64) error {
		state.RequestedMilli, state.FullWanted = cmp.Or(state.RequestedMilli, nowMilli), state.FullWanted || full
		return nil
	})
}

// checkRunnable returns an error unless this node's target works, or another node has one.
func (s *Scheduler) checkRunnable(ctx context.Context) error {
	if plan := s.latest.Load(); plan.Target != nil {
		err := s.checkTarget(ctx, plan)
		if err == nil {
			return nil
		}
		_ = s.recordFailure(ctx, err) // The caller gets the failure in any case.
		return fmt.Errorf("%w: %w", ErrFile, err)
	}
	switch remote, found := s.Remote(); {
	case !found:
		return fmt.Errorf("%w: no backup target is set; set backup-target and send SIGHUP, or use kahuna backup FILE", ErrFile)
	case !remote.Reachable:
		return fmt.Errorf("%w: node %s has the backup target and is unreachable; start it, or use kahuna backup FILE",
			router.ErrTryAgain, remote.Node)
	}
	return nil
}

// Status is the state of the backups to the target. Times are in Unix milliseconds, or 0.
type Status struct {
	Target                            string
	Encrypted                         bool
	FullSchedule, IncrementalSchedule string

	LastSuccessMilli int64
	LastSuccessID    op.Timestamp
	LastError        string // It is empty if the last backup or check succeeded.
	LastErrorMilli   int64

	Running      bool // A backup is in progress or has been requested.
	RunningNode  string
	NextRunMilli int64
	NextRunKind  string // "full", "incremental", or "" if there is no next run.

	Recent []Info // The newest backups of all kinds, newest first.
}

// Status returns the plan of this node, or else of another, and the cluster's progress with it.
func (s *Scheduler) Status(ctx context.Context) (Status, error) {
	entry, _, err := s.o.Node.Meta().Get(ctx, scheduleKey)
	if err != nil {
		return Status{}, err
	}
	now, err := s.o.Node.Router().Now(ctx, 1)
	if err != nil {
		return Status{}, err
	}
	status, err := s.status(entry.Value, now.UnixMilli())
	if err != nil {
		return Status{}, err
	}
	status.Recent, err = s.List(ctx)
	slices.Reverse(status.Recent)
	status.Recent = status.Recent[:min(len(status.Recent), recentMax)]
	return status, err
}

// LocalStatus is Status from the local meta replica, without Recent. It does not block, and leaves
// out what it cannot read.
func (s *Scheduler) LocalStatus() Status {
	entry, _, _ := s.o.Node.Meta().LocalGet(scheduleKey)
	status, _ := s.status(entry.Value, time.Now().UnixMilli())
	return status
}

func (s *Scheduler) status(value []byte, nowMilli int64) (Status, error) {
	state, err := decodeSchedule(value)
	status := Status{Encrypted: s.encryptionKey() != "", LastSuccessMilli: state.SuccessMilli, LastSuccessID: state.Last}
	if err != nil {
		return status, err
	}
	plan := s.latest.Load()
	if plan.Target != nil {
		status.Target = plan.Target.String()
	} else if remote, found := s.Remote(); found {
		status.Target, status.Encrypted = remote.Target, remote.Encrypted
		plan = &Plan{Full: remote.Full, Incremental: remote.Incremental}
	} else {
		return status, nil
	}
	status.FullSchedule, status.IncrementalSchedule = plan.Full.String(), plan.Incremental.String()
	status.LastError, status.LastErrorMilli = state.Error, state.ErrorMilli
	status.Running = state.Run != nil || state.RequestedMilli > 0
	if state.Run != nil {
		status.RunningNode = state.Run.Name
	}
	if due := state.due(plan, nowMilli); due != never {
		status.NextRunMilli, status.NextRunKind = due, "incremental"
		if state.fullAt(plan, due) {
			status.NextRunKind = "full"
		}
	}
	return status, nil
}
