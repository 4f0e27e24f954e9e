package raftgroup

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// instance is one run of Raft for a group. A group has one at a time; a new one takes its place after a restart.
type instance struct {
	raft      *raft.Raft
	transport *groupTransport
	dead      chan struct{} // closed when raft has stopped: what has no answer by then never gets one
	ctx       context.Context
	cancel    context.CancelFunc // called when dead is closed
	transfers transfers
	held      bool       // see Group.lacks; the watching goroutine's, once Raft runs
	reloading sync.Mutex // held from reading Raft's timeouts to changing them
}

// groupTransport closes once: Raft closes its transport after it has stopped, and here it is closed before, to end what is under way.
type groupTransport struct {
	*transport
	once  sync.Once
	stall *stall
	limit time.Duration // of a stall
	tail  *tail

	voters *voters
	spares spares
	resend resend
	sent   func(to string) // GroupConfig.OnSnapshotSent
}

// InstallSnapshot streams a snapshot, and tells when it is installed.
func (t *groupTransport) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	err := t.transport.InstallSnapshot(id, to, req, resp, data)
	if err == nil && resp.Success && t.sent != nil {
		t.sent(string(id))
	}
	return err
}

func (t *groupTransport) Close() (err error) {
	t.once.Do(func() { err = t.transport.Close() })
	return err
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
	c.Logger = newBridge(g.logger)
	return c
}

// start runs Raft from what is on disk.
func (g *Group) start() error {
	g.log.tail.settle()
	held := g.lacks()
	inst := &instance{dead: make(chan struct{}), held: held}
	inst.transport = &groupTransport{transport: g.host.mux.open(g.cfg.ID, groupGuard{g}), stall: &g.log.stall, tail: &g.log.tail, voters: g.voters,
		limit: stallLimit * g.host.cfg.Timing.HeartbeatTimeout, resend: resend{group: g}, sent: g.cfg.OnSnapshotSent}
	machine := &adapter{group: g, instance: inst}
	machine.begin()
	config := g.raftConfig()
	if held {
		config.HeartbeatTimeout, config.ElectionTimeout = heldFor, heldFor
	}
	err := guarded(func() (err error) {
		inst.raft, err = raft.NewRaft(config, machine, g.log, g.log, g.snapshots, inst.transport)
		return err
	})
	if err != nil {
		_ = inst.transport.Close()
		return fmt.Errorf("starting raft: %w", err)
	}
	inst.ctx, inst.cancel = context.WithCancel(context.Background())
	g.voters.reset(inst.configuration)
	g.refuses.Store(false)
	g.instance.Store(inst)
	if !held {
		g.hurry(inst)
	}
	return nil
}

// lacks tells whether the log has yet to come to where one ended that was given up here. Until then the members that it knows may be
// of a time when this replica was the only voter, and Raft would elect it by its own vote, beside the leader that others have elected since. So it
// is held back from elections: it waits for a leader for as long as it takes.
func (g *Group) lacks() bool { return g.had.Load().beyond(groupGuard{g}.End()) }

const heldFor = 10000 * time.Hour

// release lets a replica that was held back stand for election when its log is there, and tells whether it is still held.
func (g *Group) release(inst *instance) (held bool) {
	if inst == nil || !inst.held {
		return false
	}
	if g.lacks() {
		return true
	}
	inst.reloading.Lock()
	defer inst.reloading.Unlock()
	c := inst.raft.ReloadableConfig()
	c.HeartbeatTimeout, c.ElectionTimeout = g.host.cfg.Timing.HeartbeatTimeout, g.host.cfg.Timing.ElectionTimeout
	inst.held = inst.raft.ReloadConfig(c) != nil
	return inst.held
}

// Campaign makes this replica stand for election now, if it has not heard of a leader since it was opened. It is for a group that was
// just made, of which nobody leads yet; elsewhere it changes nothing.
func (g *Group) Campaign() {
	if inst := g.instance.Load(); inst != nil && !g.lacks() {
		inst.campaign()
	}
}

// hurry makes a replica that is the only voter stand for election now. There is nobody else to hear from, so waiting for a
// leader's heartbeat is of no use.
func (g *Group) hurry(inst *instance) {
	if v := g.voters.load(); !v.self || v.quorum != 1 {
		return
	}
	inst.campaign()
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

// requestRestart asks for a restart of this very instance.
func (g *Group) requestRestart(inst *instance) {
	g.outworn.Store(inst)
	notify(g.restarts)
}

// parallel tells whether entries may be replicated while they are synced here, and returns the instance that is about to append them.
// Raft asks on its main goroutine, and is a leader there only when they are its own. They may not when this replica commits, or is about
// to commit, without another voter.
func (g *Group) parallel(entries []*raft.Log) *instance {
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

// lost ends all that an instance says to others, for its log has not taken what it appended. It starts anew from what is on disk.
func (g *Group) lost(inst *instance) {
	inst.transport.sever()
	g.requestRestart(inst)
}

// astray starts Raft anew from what is on disk, for it remembers an end of the log that is not there any more, or members that never were in it.
func (g *Group) astray() {
	if inst := g.instance.Load(); inst != nil {
		g.lost(inst)
	}
}

// keep stops Raft when the group is closed or failed, and starts it again when asked to.
func (g *Group) keep() {
	defer close(g.stopped)
	failed := g.failed
	for {
		select {
		case <-g.restarts:
			g.restart()
		case <-failed:
			failed = nil
			g.stop()
			g.tellFault()
		case <-g.closing:
			g.stop()
			if failed != nil && g.failure() != nil {
				g.tellFault()
			}
			return
		}
	}
}

func (g *Group) restart() {
	if inst := g.instance.Load(); g.failure() != nil || inst == nil || inst != g.outworn.Load() {
		return
	}
	g.logger.Warn().Msg("the replica restarts")
	g.stop()
	g.watchdog.clear()
	g.log.tail.settle()
	err := g.finishInstall() // Raft may have ended between the last byte of a snapshot and its installation
	if err == nil {
		err = g.start()
	}
	if err != nil {
		g.fail(err)
		return
	}
	notify(g.replaced)
}

func (g *Group) tellFault() {
	err := g.failure()
	g.logger.Error().Err(err).Msg("the replica has stopped for good")
	if f := g.host.cfg.OnFault; f != nil {
		f(g.cfg.ID, err)
	}
}
