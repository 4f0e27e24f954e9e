package raftgroup

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"kahuna/internal/base/async/notify"
)

// instance is one run of hashicorp/raft for a group. A restart replaces it.
type instance struct {
	group     *Group
	raft      *raft.Raft
	transport *groupTransport
	elector   *elector
	// dead is closed when Raft has stopped. Futures still pending then never complete.
	dead      chan struct{}
	ctx       context.Context
	cancel    context.CancelFunc // called when dead is closed
	transfers transfers
	// refusingSince is the time of the first of consecutive rejections because of a transfer, or nil.
	refusingSince atomic.Pointer[time.Time]
	restart       chan struct{} // notified by requestRestart
	// held is set while the replica must not campaign; see store.behindDiscardedLog. Once Raft
	// runs, only the leaderWatcher uses it.
	held bool
	// reloading serializes changes of Raft's timeouts.
	reloading sync.Mutex
	// reloads counts the calls of setElectionTimeout, and may wrap. It is guarded by reloading.
	reloads uint8
	// transferExtra is the time.Duration by which the last transfer has extended the election timeout.
	transferExtra atomic.Int64
}

func (g *Group) raftConfig() *raft.Config {
	t := g.host.cfg.Timing
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(g.host.cfg.NodeID)
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = t.HeartbeatTimeout, t.ElectionTimeout, t.LeaseTimeout
	c.CommitTimeout, c.MaxAppendEntries, c.TrailingLogs = t.CommitTimeout, t.MaxAppendEntries, t.TrailingLogs
	c.SnapshotInterval, c.SnapshotThreshold = 10*365*24*time.Hour, 1<<62 // Only Compact takes snapshots.
	c.NoSnapshotRestoreOnStart = true
	c.NoLegacyTelemetry = true
	c.ShutdownOnRemove = false // Only the group stops Raft.
	c.Logger = newRaftLogger(g.logger, &g.host.refusals)
	return c
}

// start starts Raft from the on-disk state.
func (g *Group) start() error {
	g.store.log.unstable.reset()
	held := g.mustNotCampaign()
	inst := &instance{group: g, dead: make(chan struct{}), restart: make(chan struct{}, 1), held: held}
	inst.transport = &groupTransport{transport: g.host.mux.open(g.cfg.ID, groupState{g}), g: g}
	machine := &fsmAdapter{group: g, instance: inst}
	machine.loadSnapshotMeta()
	config := g.raftConfig()
	if held {
		config.HeartbeatTimeout, config.ElectionTimeout = heldFor, heldFor
	}
	err := catchPanic(func() (err error) {
		inst.raft, err = raft.NewRaft(config, machine, g.store.log, g.store.votes, g.store.snapshots, inst.transport)
		return err
	})
	if err != nil {
		_ = inst.transport.Close()
		return fmt.Errorf("starting raft: %w", err)
	}
	inst.ctx, inst.cancel = context.WithCancel(context.Background())
	g.voters.reset(inst.configuration)
	g.abstaining.Store(false)
	inst.elector = newElector(inst)
	inst.transport.elector.Store(inst.elector)
	g.instance.Store(inst)
	g.running.Go(inst.elector.run)
	inst.raft.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		switch data := o.Data.(type) {
		case raft.PeerObservation:
			inst.transport.followers.forgetAcknowledged(data.Peer.Address)
		case raft.LeaderObservation:
			g.leaderChanged()
		case raft.RaftState:
			// A deposed leader signals LeaderCh only after it has stored the new term and its vote. On a
			// slow disk that takes many seconds, in which requests would still be routed here.
			notify.Send(g.changed)
		}
		return false // Raft calls the filter synchronously, so no channel is needed.
	}))
	if v := g.voters.load(); !held && v.self && v.quorum == 1 {
		inst.checkTimers() // A single voter has no leader to wait for.
	}
	return nil
}

const heldFor = 10000 * time.Hour

// mustNotCampaign reports whether the replica has to wait for a leader indefinitely. A voter that
// has lost its state but kept its log could win an election, and would have nothing to serve. A
// blank replica needs no hold, because it has no configuration.
func (g *Group) mustNotCampaign() bool {
	return g.store.behindDiscardedLog() || !groupState{g}.Initialized() && !g.store.blank()
}

// Campaign starts an election now if the replica has not heard from a leader since it was opened.
// It is meant for a newly created group and has no effect otherwise.
func (g *Group) Campaign() {
	if inst := g.instance.Load(); inst != nil && !g.mustNotCampaign() {
		inst.checkTimers()
	}
}

// checkTimers lengthens the heartbeat timeout and shortens it again. That makes a follower check at
// once when it last heard from a leader, and a candidate read its election timeout. The library has
// no call to start a pre-vote or to restart a timer.
func (i *instance) checkTimers() {
	i.reloading.Lock()
	defer i.reloading.Unlock()
	normal := i.raft.ReloadableConfig()
	long := normal
	long.HeartbeatTimeout += time.Millisecond
	long.ElectionTimeout += time.Millisecond
	if err := i.raft.ReloadConfig(long); err == nil {
		_ = i.raft.ReloadConfig(normal)
	}
}

// stop shuts Raft down and waits for it.
func (g *Group) stop() {
	inst := g.instance.Swap(nil)
	if inst == nil {
		return
	}
	g.ready.Store(0)
	stopped := inst.raft.Shutdown()
	_ = inst.transport.Close() // ends the calls that Raft waits for
	_ = stopped.Error()
	inst.cancel()
	close(inst.dead)
	notify.Send(g.changed)
}

// configuration returns Raft's latest configuration, which may be uncommitted.
func (i *instance) configuration() raft.Configuration {
	return i.raft.GetConfiguration().Configuration()
}

// asyncAppender returns the current instance if the entries may be replicated while they are synced
// locally, and nil otherwise. They may not if this replica can commit, or is about to be able to
// commit, without another voter. Raft calls it on its main goroutine, so the leader state means
// that the entries are its own.
func (g *Group) asyncAppender(entries []*raft.Log) *instance {
	inst := g.instance.Load()
	if inst == nil || inst.raft.State() != raft.Leader {
		return nil
	}
	for _, e := range entries {
		if e.Type == raft.LogConfiguration {
			return nil
		}
	}
	v := newView(g.voters.self, inst.configuration())
	if !v.self || len(v.others) == 0 {
		return nil
	}
	return inst
}

// restartAfterLogError restarts Raft from the on-disk state, because it remembers a last entry or a
// configuration that is not in the log.
func (g *Group) restartAfterLogError() {
	if inst := g.instance.Load(); inst != nil {
		inst.abort()
	}
}

// supervise stops Raft when the group closes or fails, and restarts it on request.
func (g *Group) supervise() {
	defer close(g.stopped)
	for g.failure() == nil && g.awaitRestartRequest() {
		g.restart()
	}
	g.stop()
	if g.failure() != nil {
		g.reportFatal()
	}
	<-g.closing
}

// awaitRestartRequest returns false if the group fails or closes first.
func (g *Group) awaitRestartRequest() bool {
	select {
	case <-g.instance.Load().restart:
		return g.failure() == nil
	case <-g.failed:
	case <-g.closing:
	}
	return false
}

func (g *Group) restart() {
	g.logger.Warn().Msg("restarting the replica from its on-disk state")
	g.stop()
	g.store.log.unstable.reset()
	err := g.store.finishInstall() // Raft may have stopped between receiving a snapshot and installing it.
	if err == nil {
		err = g.start()
	}
	if err != nil {
		g.fail(err)
		return
	}
	notify.Send(g.changed)
}

func (g *Group) reportFatal() {
	err := g.failure()
	g.logger.Error().Err(err).Msg("replica stopped after a fatal error")
	if f := g.host.cfg.OnFault; f != nil {
		f(g.cfg.ID, err)
	}
}

// releaseHold restores the election timeouts of a held replica once it may campaign. It
// reports whether the replica is still held.
func (i *instance) releaseHold() (held bool) {
	if !i.held {
		return false
	}
	if i.group.mustNotCampaign() {
		return true
	}
	i.reloading.Lock()
	defer i.reloading.Unlock()
	c := i.raft.ReloadableConfig()
	c.HeartbeatTimeout, c.ElectionTimeout = i.group.host.cfg.Timing.HeartbeatTimeout, i.group.host.cfg.Timing.ElectionTimeout
	i.held = i.raft.ReloadConfig(c) != nil
	return i.held
}

// requestRestart asks the group to replace this instance. It has no effect if the instance was
// already replaced.
func (i *instance) requestRestart() { notify.Send(i.restart) }

// abort disconnects the instance and requests a restart, because the log does not hold what Raft
// has appended.
func (i *instance) abort() {
	i.transport.disconnect()
	i.requestRestart()
}

// barrier appends a barrier and waits until everything before it is applied.
func (i *instance) barrier() error {
	f := i.raft.Barrier(0)
	err := await(context.Background(), i, f)
	if err == nil && i.group.failure() == nil {
		i.group.store.progress.advance(f.(raft.IndexFuture).Index())
	}
	return err
}
