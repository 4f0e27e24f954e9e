package nodesim

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/placement"
	"kahuna/raftgroup"
	"kahuna/raftgroup/simnet"
	"kahuna/tests/workload"
)

var operatorSeeds = flag.Int("operator-seeds", 4, "number of seeds of TestOperator")

// An operator follows the procedures of docs/operations/scale.md, in a random order and with no other waits than those of
// the manual. One node fails during each procedure, at a moment when three members are healthy. Every partition must keep
// serving within the documented bound, and no write, lock or lease may be lost.
func TestOperator(t *testing.T) {
	longtest.SkipIfShort(t)
	eachSeed(t, *operatorSeeds, func(t *testing.T, seed uint64) {
		var o *operatorRun
		dir := disktest.Dir(t)
		defer func() { o.report(t, seed) }()
		synctest.Test(t, func(t *testing.T) {
			o = newOperatorRun(t, dir, seed)
			defer o.close()
			o.run()
		})
	})
}

const (
	membersMax = 7
	deadAfter  = 20 * time.Second
	// procedureMax bounds each wait of the operator.
	procedureMax = 3 * time.Minute
)

// member is what the operator knows about a node that has not been removed.
type member struct {
	draining bool
	// removed receives the fatal error of a node that is leaving. It is nil for any other.
	removed <-chan error
	// advertised, if not empty, is a wrong address that the node advertises from its next start.
	advertised string
}

// operatorRun is a world with an operator. One goroutine runs the procedures, and starts and ends the failures while it waits.
type operatorRun struct {
	*world
	members     map[int]*member
	replication int
	// exposed is set while a procedure has taken away a node or a vote, and the manual's wait for it has not ended.
	// Another failure would be the second, which no group of three survives.
	exposed bool
	failure failure
	service *service
	// hungDuringCopy is set once a replica has been copied during the current or the last hang of a disk.
	hungDuringCopy atomic.Bool

	usableMu sync.Mutex
	usable   []int // the nodes to which clients connect
}

// failure is the next or the current failure of a node.
type failure struct {
	// begins is the earliest start of the next failure, or zero if none is planned.
	begins time.Time
	// victim is the failed node, or -1. Its failure is failures[kind], and ends with repair at the time ends.
	victim int
	kind   int
	ends   time.Time
	repair func()
	// recovering is set from the start of a failure until the operator has waited for its node.
	recovering bool
}

// newOperatorRun starts three nodes for an even seed, and otherwise up to membersMax.
func newOperatorRun(t *testing.T, dir string, seed uint64) *operatorRun {
	size := 3
	if seed%2 == 1 {
		size = 4 + int(seed/2%4)
	}
	o := &operatorRun{members: map[int]*member{}, replication: 3, failure: failure{victim: -1}}
	o.world = newWorld(t, dir, seed, worldOptions{size: size, sessions: true, tune: o.configureNode})
	o.late.delayNoService()
	for i := range size {
		o.members[i] = &member{}
	}
	o.routeClients()
	return o
}

// configureNode gives a node the default timeouts, for which the manual states its bounds, and a copy rate at which a
// replica takes seconds.
func (o *operatorRun) configureNode(i int, cfg *node.Config) {
	cfg.Replication, cfg.KeepLeaders = 3, false
	cfg.Limits.AlwaysSpread = false // The leaders gather and spread as the cluster shrinks and grows.
	cfg.Timing = raftgroup.Timing{TrailingLogs: cfg.Timing.TrailingLogs}
	cfg.Limits.DeadAfter, cfg.Limits.CopyBytesPerSec = deadAfter, 64<<10
	m := o.members[i]
	if m == nil {
		return // The cluster is being created.
	}
	cfg.Join = nil
	for _, other := range o.where(anyMember) {
		cfg.Join = append(cfg.Join, o.PeerAddress(other))
	}
	if m.advertised != "" {
		clustertest.Misadvertise(cfg, m.advertised)
	}
}

func (o *operatorRun) run() {
	o.fill()
	o.awaitStatus()
	for range 2 {
		conn := o.load.NewConn("any node", "")
		conn.Dial = o.dial
		o.load.Go(o.load.NewClient(conn), 400*time.Millisecond, (*workload.Client).Mixed)
	}
	stopLoad := sync.OnceFunc(o.load.Stop)
	defer stopLoad()
	o.service = o.startService()
	defer func() { o.service.stop() }()
	order := o.rng.Perm(len(procedures))
	for _, k := range longtest.Pick(order[:2], order) {
		p := procedures[k]
		o.logger.Info().Str("procedure", p.name).Ints("members", o.where(anyMember)).Msg("procedure begins")
		o.load.Count(p.name, 1)
		o.planFailure(p.lasts)
		p.run(o)
		o.finishFailure()
	}
	o.service.stop()
	stopLoad()
	o.until("all locks have expired", func() error { return o.load.LocksFree(o.ask) })
	err := o.load.Finish(o.ask)
	if err == nil {
		o.versions, err = workload.Versions(o.ask, o.load.Registers)
	}
	if err != nil {
		o.t.Fatal(err)
	}
}

func (o *operatorRun) close() {
	for _, d := range o.disks {
		if d != nil {
			d.hung.Store(false)
		}
	}
	o.world.close()
}

// report runs the checkers, and saves the log of a failure.
func (o *operatorRun) report(t *testing.T, seed uint64) {
	if o == nil {
		return
	}
	if found := o.check(t.TempDir()); len(found) > 0 && o.versions != nil {
		t.Error(workload.Summary(found))
	}
	counts := o.load.Counts()
	if err := counts.AtLeast(workload.Counts{"failures": longtest.Pick(2, len(procedures)), "acked by any node": 50}); err != nil && !t.Failed() {
		t.Error(err)
	}
	t.Log(counts)
	if !t.Failed() {
		return
	}
	kept, err := os.MkdirTemp("", fmt.Sprintf("kahuna-operator-%d-", seed))
	t.Logf("log in %s (%v)", kept, cmp.Or(err, os.WriteFile(filepath.Join(kept, "log.json"), o.log.Bytes(), 0o600)))
}

func anyMember(*member) bool  { return true }
func isActive(m *member) bool { return !m.draining && m.removed == nil }

// where returns the members that match, in ascending order.
func (o *operatorRun) where(match func(*member) bool) (found []int) {
	for i := range o.size {
		if m := o.members[i]; m != nil && match(m) {
			found = append(found, i)
		}
	}
	return found
}

// running returns those of the nodes that run and have not failed.
func (o *operatorRun) running(nodes []int) []int {
	return slices.DeleteFunc(nodes, func(i int) bool { return o.instance(i) == nil || i == o.failure.victim })
}

// pick returns n random nodes of the given ones.
func (o *operatorRun) pick(n int, nodes []int) []int {
	o.rng.Shuffle(len(nodes), func(a, b int) { nodes[a], nodes[b] = nodes[b], nodes[a] })
	return nodes[:n]
}

// threeAreHealthy reports whether the cluster must survive a failure now. While a drained node is stopped, the other
// drained nodes do not count, because the stopped one may hold a group's third vote.
func (o *operatorRun) threeAreHealthy() bool {
	if o.exposed || o.failure.recovering {
		return false
	}
	all := o.where(func(m *member) bool { return m.removed == nil })
	members := len(all)
	return len(o.running(o.where(isActive))) >= 3 || members >= 3 && len(o.running(all)) == members
}

// planFailure makes a node fail within the given time, or else at the first later moment when three members are healthy.
func (o *operatorRun) planFailure(within time.Duration) {
	o.failure.begins = time.Now().Add(o.upTo(within))
}

// upTo returns a random duration below limit.
func (o *operatorRun) upTo(limit time.Duration) time.Duration {
	return time.Duration(o.rng.Int64N(int64(limit)))
}

// failures are the ways in which a node fails. Each returns its repair.
var failures = []struct {
	name  string
	begin func(o *operatorRun, i int) (repair func())
}{
	{"hung disk", func(o *operatorRun, i int) func() {
		d := o.disks[i]
		d.hung.Store(true)
		return func() { // Without a restart, the disk would count as slow, and the node as unhealthy, for another minute.
			o.kill(i)
			d.hung.Store(false)
			o.restartVictim(i)
		}
	}},
	{"kill", func(o *operatorRun, i int) func() {
		o.kill(i)
		return func() { o.restartVictim(i) }
	}},
	{"power cut", func(o *operatorRun, i int) func() {
		o.Net.Isolate(o.PeerAddress(i)) // The machine closes no connection.
		o.cutPower(i)
		return func() {
			o.Net.Heal()
			o.setFaults(simnet.Faults{})
			o.restartVictim(i)
		}
	}},
}

const hungDisk = 0

// restartVictim starts a failed node again, unless it is being removed.
func (o *operatorRun) restartVictim(i int) {
	if m := o.members[i]; m != nil && m.removed == nil {
		o.start(i)
	}
}

// fail begins a failure of node i. Some failures outlast deadAfter.
func (o *operatorRun) fail(i, kind int) {
	o.logger.Info().Str("failure", failures[kind].name).Str("victim", nodeName(i)).Msg("failure begins")
	o.load.Count("failures", 1)
	o.load.Count(failures[kind].name, 1)
	o.failure = failure{victim: i, kind: kind, ends: time.Now().Add(2*outageMax + o.upTo(deadAfter/2)), recovering: true}
	o.hungDuringCopy.Store(false)
	o.routeClients()
	o.failure.repair = failures[kind].begin(o, i)
}

// advance starts or ends the failure if its time has come, and stops the nodes that have been removed.
func (o *operatorRun) advance() {
	f, now := &o.failure, time.Now()
	switch {
	case f.victim >= 0 && now.After(f.ends):
		o.logger.Info().Msg("failure ends")
		f.repair()
		f.victim = -1
	case !f.begins.IsZero() && !now.Before(f.begins) && o.threeAreHealthy():
		o.fail(o.pick(1, o.running(o.where(anyMember)))[0], o.rng.IntN(len(failures)))
	}
	if f.victim >= 0 && f.kind == hungDisk && o.copying() {
		o.hungDuringCopy.Store(true)
	}
	for _, i := range o.where(anyMember) {
		select {
		case err := <-o.members[i].removed:
			if err != placement.ErrRemoved {
				o.t.Errorf("%s, which is leaving, has failed: %v", nodeName(i), err)
			}
			o.switchOff(i)
		default:
		}
	}
	o.routeClients()
	if o.t.Failed() {
		o.t.FailNow()
	}
}

// copying reports whether a node is getting a new replica.
func (o *operatorRun) copying() bool {
	adds := func(c placement.Change) bool { return c.Kind == placement.SetReplicas && c.To != "" }
	return slices.ContainsFunc(o.Nodes, func(n *node.Node) bool { return n != nil && slices.ContainsFunc(n.Router().State().Changes, adds) })
}

// switchOff ends a machine permanently.
func (o *operatorRun) switchOff(i int) {
	o.kill(i)
	o.disks[i].hung.Store(false)
	delete(o.members, i)
	o.routeClients()
}

// pause waits while the failure takes its course.
func (o *operatorRun) pause(d time.Duration) {
	for end := time.Now().Add(d); ; time.Sleep(min(time.Until(end), 50*time.Millisecond)) {
		o.advance()
		if !time.Now().Before(end) {
			return
		}
	}
}

// until calls try every half second until it returns nil.
func (o *operatorRun) until(what string, try func() error) {
	for deadline := time.Now().Add(procedureMax); ; o.pause(500 * time.Millisecond) {
		err := try()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			o.t.Fatalf("%v: the operator waits in vain until %s: %v", o.load.Now(), what, err)
		}
	}
}

// awaitVictim follows the runbook, which says to stop no node while another is down. It waits until a failed node is back.
func (o *operatorRun) awaitVictim() {
	for o.failure.victim >= 0 {
		o.pause(time.Second)
	}
	if o.failure.recovering {
		o.awaitStatus()
		o.failure.recovering = false
	}
}

// finishFailure lets the planned failure happen at once if the procedure has ended before it, and waits for its end.
func (o *operatorRun) finishFailure() {
	if !o.failure.begins.IsZero() {
		o.awaitVictim()
		o.failure.begins = time.Now()
		o.advance()
	}
	o.awaitVictim()
}
