package sentinel

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/net/rpc/rpctest"
	"kahuna/internal/state/fsm"
)

// fixture has a Service on each node of a cluster in virtual time. The services have a network of their own, so that a
// test can replace or freeze one without disturbing the meta group.
type fixture struct {
	t       *testing.T
	cluster *clustertest.Cluster
	net     *rpctest.Network
	// master is the first master. leader leads the meta group, and third does neither.
	master, leader, third *member
}

// member is a Service, and the rest of its node as the service sees it.
type member struct {
	*Service
	id                         string
	outOfContact, isSubscribed atomic.Bool

	mu       sync.Mutex // guards the fields below
	switches []string   // the arguments of OnSwitch
	pauses   []pauseCall
}

// pauseCall describes a call of PauseWrites.
type pauseCall struct {
	limit time.Duration
	// before and after are the masters that the node's replica names around the call of switchMaster.
	before, after string
}

// withServices runs a test in which node 0 is the master and node 1 leads the meta group.
func withServices(t *testing.T, test func(f *fixture)) {
	clustertest.RunSteady(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		var ids []string
		for _, n := range c.Nodes {
			ids = append(ids, n.Identity().Node())
		}
		f := &fixture{t: t, cluster: c, net: rpctest.NewNetwork(ids...)}
		var members []*member
		for i, n := range c.Nodes {
			m := &member{Service: New(f.net.Start(ids[i]).Endpoint), id: ids[i]}
			m.Start(Deps{
				NodeID: m.id, Own: Addresses{Client: fmt.Sprint("client:", i), Sentinel: fmt.Sprint("sentinel:", i)},
				Meta: n.Meta(), Router: n.Router(), Status: n.Status(), Logger: zerolog.Nop(),
				Serving:  func() bool { return !m.outOfContact.Load() },
				OnSwitch: m.onSwitch, HasSubscribers: m.isSubscribed.Load, PauseWrites: m.pauseWrites,
			})
			members = append(members, m)
		}
		f.master, f.leader, f.third = members[0], members[1], members[2]
		c.Wait(func() error { return c.Nodes[1].Operator().Lead(t.Context(), fsm.Meta, ids[1]) })

		var running sync.WaitGroup
		defer running.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		f.leader.outOfContact.Store(true) // Otherwise it would name itself.
		for _, m := range members {
			running.Go(func() { m.Run(ctx) })
		}
		c.Wait(func() error { return f.master.nameItself(ctx) })
		f.leader.outOfContact.Store(false)
		time.Sleep(2 * recoveryTime)
		f.wantMaster(f.master, members...)
		test(f)
	})
}

// nameItself makes the member the master.
func (m *member) nameItself(ctx context.Context) error {
	r, version, err := m.local()
	if err != nil {
		return err
	}
	r.Master, r.Nodes[m.id] = m.id, m.deps.Own
	return m.write(ctx, r, version)
}

func (m *member) onSwitch(from, to string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.switches = append(m.switches, from+" "+to)
}

func (m *member) pauseWrites(ctx context.Context, switchMaster func(context.Context), switchTime time.Duration) {
	deadline, _ := ctx.Deadline()
	call := pauseCall{limit: time.Until(deadline)}
	time.Sleep(4 * checkInterval) // The running writes end. The meta leader must not replace the master meanwhile.
	call.before = m.MasterName()
	switchMaster(ctx)
	time.Sleep(switchTime)
	call.after = m.MasterName()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pauses = append(m.pauses, call)
}

// calls returns the calls of OnSwitch and PauseWrites so far.
func (m *member) calls() (switches []string, pauses []pauseCall) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.switches, m.pauses
}

// wantMaster checks the master that some members name.
func (f *fixture) wantMaster(want *member, asked ...*member) {
	f.t.Helper()
	for _, m := range asked {
		if r := m.Await(f.t.Context()); r == nil || r.Master != want.id {
			f.t.Errorf("%s has the record %+v, want the master %s", m.deps.Own.Sentinel, r, want.deps.Own.Client)
		}
	}
}

// handOverPauses makes the master hand over, and reports whether it has paused writes.
func (f *fixture) handOverPauses() bool {
	f.t.Helper()
	f.master.HandOver(f.t.Context())
	f.wantMaster(f.leader, f.master, f.leader, f.third)
	_, pauses := f.master.calls()
	return len(pauses) > 0
}
