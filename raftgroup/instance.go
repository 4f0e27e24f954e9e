package raftgroup

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// instance is one run of Raft for a group. A group has one at a time; a new one takes its place after a restart.
type instance struct {
	group     *Group
	raft      *raft.Raft
	transport *groupTransport
	dead      chan struct{} // closed when raft has stopped: what has no answer by then never gets one
	ctx       context.Context
	cancel    context.CancelFunc // called when dead is closed
	transfers transfers
	held      bool       // see Group.lacks; the watching goroutine's, once Raft runs
	reloading sync.Mutex // held from reading Raft's timeouts to changing them
}

func (g *Group) raftConfig() *raft.Config {
	t := g.host.cfg.Timing
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(g.host.cfg.NodeID)
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = t.HeartbeatTimeout, t.ElectionTimeout, t.LeaseTimeout
	c.CommitTimeout, c.MaxAppendEntries, c.TrailingLogs = t.CommitTimeout, t.MaxAppendEntries, t.TrailingLogs
	c.SnapshotInterval, c.SnapshotThreshold = 10*365*24*time.Hour, 1<<62 // only Compact makes snapshots
	c.NoSnapshotRestoreOnStart = true
	c.NoLegacyTelemetry = true
	c.ShutdownOnRemove = false // the group alone decides when Raft stops
	c.Logger = newRaftLogger(g.logger)
	return c
}

// start runs Raft from what is on disk.
func (g *Group) start() error {
	g.store.log.unstable.reset()
	held := g.store.behindDiscardedLog()
	inst := &instance{group: g, dead: make(chan struct{}), held: held}
	inst.transport = &groupTransport{transport: g.host.mux.open(g.cfg.ID, groupState{g}), stall: &g.store.log.stall, unstable: &g.store.log.unstable, voters: g.voters,
		limit: stallLimit * g.host.cfg.Timing.HeartbeatTimeout, resend: resend{group: g}, sent: g.cfg.OnSnapshotSent}
	machine := &fsmAdapter{group: g, instance: inst}
	machine.loadSnapshotMeta()
	config := g.raftConfig()
	if held {
		config.HeartbeatTimeout, config.ElectionTimeout = heldFor, heldFor
	}
	err := catchPanic(func() (err error) {
		inst.raft, err = raft.NewRaft(config, machine, g.store.log, g.store.log, g.store.snapshots, inst.transport)
		return err
	})
	if err != nil {
		_ = inst.transport.Close()
		return fmt.Errorf("starting raft: %w", err)
	}
	inst.ctx, inst.cancel = context.WithCancel(context.Background())
	g.voters.reset(inst.configuration)
	g.abstaining.Store(false)
	g.instance.Store(inst)
	if v := g.voters.load(); !held && v.self && v.quorum == 1 {
		inst.campaign() // A single voter has no leader to wait for.
	}
	return nil
}

const heldFor = 10000 * time.Hour

// Campaign makes this replica stand for election now, if it has not heard of a leader since it was opened. It is for a group that was
// just made, of which nobody leads yet; elsewhere it changes nothing.
func (g *Group) Campaign() {
	if inst := g.instance.Load(); inst != nil && !g.store.behindDiscardedLog() {
		inst.campaign()
	}
}

// campaign: Raft looks at its heartbeat timeout at once when it was shortened, and finds that it has never heard from a leader.
func (i *instance) campaign() {
	i.reloading.Lock()
	defer i.reloading.Unlock()
	normal := i.raft.ReloadableConfig()
	short := normal
	short.HeartbeatTimeout -= time.Millisecond
	if err := i.raft.ReloadConfig(short); err == nil {
		_ = i.raft.ReloadConfig(normal)
	}
}

// stop ends Raft and waits for it.
func (g *Group) stop() {
	inst := g.instance.Swap(nil)
	if inst == nil {
		return
	}
	g.ready.Store(0)
	stopped := inst.raft.Shutdown()
	_ = inst.transport.Close() // ends what Raft waits for
	_ = stopped.Error()
	inst.cancel()
	close(inst.dead)
	notify(g.replaced)
}

func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// configuration is Raft's latest one, which may not be committed.
func (i *instance) configuration() raft.Configuration {
	return i.raft.GetConfiguration().Configuration()
}

// asyncAppender tells whether entries may be replicated while they are synced here, and returns the instance that is about to append them.
// Raft asks on its main goroutine, and is a leader there only when they are its own. They may not when this replica commits, or is about
// to commit, without another voter.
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

// restartAfterLogError starts Raft anew from what is on disk, for it remembers an end of the log that is not there any more, or members that never were in it.
func (g *Group) restartAfterLogError() {
	if inst := g.instance.Load(); inst != nil {
		inst.abort()
	}
}

// supervise stops Raft when the group is closed or failed, and starts it again when asked to.
func (g *Group) supervise() {
	defer close(g.stopped)
	failed := g.failed
	for {
		select {
		case <-g.restarts:
			g.restart()
		case <-failed:
			failed = nil
			g.stop()
			g.reportFatal()
		case <-g.closing:
			g.stop()
			if failed != nil && g.failure() != nil {
				g.reportFatal()
			}
			return
		}
	}
}

func (g *Group) restart() {
	if inst := g.instance.Load(); g.failure() != nil || inst == nil || inst != g.toRestart.Load() {
		return
	}
	g.logger.Warn().Msg("restarting the replica from its on-disk state")
	g.stop()
	g.watchdog.clear()
	g.store.log.unstable.reset()
	err := g.store.finishInstall() // Raft may have ended between the last byte of a snapshot and its installation
	if err == nil {
		err = g.start()
	}
	if err != nil {
		g.fail(err)
		return
	}
	notify(g.replaced)
}

func (g *Group) reportFatal() {
	err := g.failure()
	g.logger.Error().Err(err).Msg("replica stopped after a fatal error")
	if f := g.host.cfg.OnFault; f != nil {
		f(g.cfg.ID, err)
	}
}

// releaseHold lets a replica that was held back stand for election when its log is there, and tells whether it is still held.
func (i *instance) releaseHold() (held bool) {
	if !i.held {
		return false
	}
	if i.group.store.behindDiscardedLog() {
		return true
	}
	i.reloading.Lock()
	defer i.reloading.Unlock()
	c := i.raft.ReloadableConfig()
	c.HeartbeatTimeout, c.ElectionTimeout = i.group.host.cfg.Timing.HeartbeatTimeout, i.group.host.cfg.Timing.ElectionTimeout
	i.held = i.raft.ReloadConfig(c) != nil
	return i.held
}

// requestRestart asks for a restart of this very instance.
func (i *instance) requestRestart() {
	i.group.toRestart.Store(i)
	notify(i.group.restarts)
}

// abort ends all that an instance says to others, for its log has not taken what it appended. It starts anew from what is on disk.
func (i *instance) abort() {
	i.transport.disconnect()
	i.requestRestart()
}

// barrier waits until the state machine has everything that was in the log before, and an entry behind it.
func (i *instance) barrier() error {
	f := i.raft.Barrier(0)
	err := await(context.Background(), i, f)
	if err == nil && i.group.failure() == nil {
		i.group.store.progress.advance(f.(raft.IndexFuture).Index())
	}
	return err
}
