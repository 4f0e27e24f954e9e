package daemon

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/client"
	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
)

// impairment is a lasting fault that leaves a healthy majority connected.
type impairment struct {
	name string
	// zones has a letter for the zone of each node. The default is three nodes in three zones.
	zones string
	// partitions is the number of partitions. The default is trialPartitions.
	partitions int
	// together lets the cluster keep its leaders together, as a server does. By default, a trial spreads them.
	together bool
	// settings holds pairs of a name and a value.
	settings []string
	// prepare, if not nil, runs before the clients start.
	prepare func(t *trial)
	// inject injects the fault, holds it, and checks what must be true meanwhile.
	inject func(t *trial)
	// ttl is that of the locks, which no client may lose. The default is that of the Go client.
	ttl time.Duration
	// outageMax, if not zero, bounds the time for which a node cannot renew a lock.
	outageMax time.Duration
}

const (
	trialPartitions = 3
	// trialHold is for how long most faults last.
	trialHold = 30 * time.Second
	// recoveryBound is the time after the end of a fault from which all nodes are as fast as before.
	recoveryBound = 10 * time.Second
	// watchLagBound is how much longer than a renewal a watch may stall. It allows for one request that times out.
	watchLagBound = 6 * time.Second
	// trialPause is the time between two requests of a client.
	trialPause  = 500 * time.Millisecond
	diskReserve = 1 << 30
)

// trial is one run of an impairment on whole servers with the default timing, in virtual time.
type trial struct {
	*simulated
	members    []*member
	partitions int
	// faults ends when the faults are healed, and recurring has the goroutines that repeat them.
	faults    context.Context
	recurring sync.WaitGroup
}

// member is a node's disk, and what its clients have seen.
type member struct {
	syncTime atomic.Int64
	full     atomic.Bool
	listener atomic.Pointer[pipeListener]
	// excused is set if the node may be unable to serve.
	excused bool

	mu       sync.Mutex
	renewed  []time.Time   // when the lock in each partition was last renewed
	outage   time.Duration // the longest time without a renewal, less trialPause
	watchLag time.Duration // the longest time from the reply to a write until its watcher had it
	refusals []error       // of writes
}

func (row impairment) run(test *testing.T) {
	zones := cmp.Or(row.zones, "abc")
	partitions := cmp.Or(row.partitions, trialPartitions)
	cfg := configWith(test, append([]string{"partitions", fmt.Sprint(partitions), "memtable-bytes", "16MiB"}, row.settings...)...)
	simulate(test, cfg, 0, func(s *simulated) {
		t := &trial{simulated: s, partitions: partitions}
		for range zones {
			t.members = append(t.members, &member{renewed: make([]time.Time, partitions)})
		}
		s.tune = func(i int, c *node.Config) {
			c.Zone, c.DiskReserveBytes, c.Log.SegmentBytes = zones[i:i+1], diskReserve, 2<<20
			c.Limits.AlwaysSpread = !row.together
			c.Log.Sync, c.DiskFree = t.members[i].sync, t.members[i].diskFree
		}
		for i := range zones {
			t.boot(i)
			s.WaitReady(i)
		}
		t.awaitBalance(row.together)
		if row.prepare != nil {
			row.prepare(t)
		}
		t.endure(row)
	})
}

// hung is the syncTime of a disk whose syncs end only when it is healed.
const hung = time.Hour

func (m *member) sync(*os.File) error {
	for m.syncTime.Load() == int64(hung) {
		time.Sleep(100 * time.Millisecond)
	}
	time.Sleep(time.Duration(m.syncTime.Load()) % hung)
	return nil
}

func (m *member) diskFree() (uint64, error) {
	if m.full.Load() {
		return diskReserve - 1, nil
	}
	return 1000 * diskReserve, nil
}

func (t *trial) boot(i int) {
	t.start(i)
	t.members[i].listener.Store(t.servers[i].clients)
}

// awaitBalance waits until the leaders of the partitions are spread over the nodes or together, and nothing moves any more.
func (t *trial) awaitBalance(together bool) {
	want := min(t.partitions, len(t.members))
	if together {
		want = 1
	}
	t.Wait(func() error {
		t.WaitPlaced()
		before := t.replicas()
		elections := t.watch(3 * time.Second)
		leaders := t.leaders()[1:]
		if elections > 0 || !slices.Equal(before, t.replicas()) || len(slices.Compact(slices.Sorted(slices.Values(leaders)))) != want {
			return fmt.Errorf("the leaders are %v after %d elections", leaders, elections)
		}
		return nil
	})
}

// endure injects and heals a fault while each node's clients write and hold locks. One more client may use any node.
func (t *trial) endure(row impairment) {
	ctx, stop := context.WithCancel(t.t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()
	roaming := client.NewPool(t.options(t.others()...))
	defer roaming.Close()
	holds := map[*member][]*client.Hold{new(member): t.acquire(roaming, "roaming", row.ttl)}
	for i, m := range t.members {
		pool := client.NewPool(t.options(i))
		defer pool.Close()
		holds[m] = t.acquire(pool, fmt.Sprint("held.", i), row.ttl)
		for p, lock := range t.names(fmt.Sprint("probe.", i)) {
			t.keep(i, "LOCK "+lock+" probe 3600000").Close()
			m.renewed[p] = time.Now()
			clients.Go(func() { t.renew(ctx, i, p, lock) })
		}
		counters := t.names(fmt.Sprint("counter.", i))
		clients.Go(func() { t.count(ctx, i, counters) })
		clients.Go(func() { t.follow(ctx, pool, i) })
	}
	time.Sleep(2 * time.Second)

	var endFaults context.CancelFunc
	t.faults, endFaults = context.WithCancel(ctx)
	func() {
		defer t.heal()
		defer endFaults()
		row.inject(t)
	}()
	time.Sleep(recoveryBound)
	var slowest time.Duration
	for i, m := range t.members {
		outage := m.takeOutage()
		if m.excused {
			continue
		}
		slowest = max(slowest, outage)
		m.mu.Lock()
		if m.watchLag > outage+watchLagBound {
			t.t.Errorf("a watcher at node %d had a change after %v, although renewals took at most %v", i, m.watchLag, outage)
		}
		m.mu.Unlock()
		if row.outageMax > 0 && outage > row.outageMax {
			t.t.Errorf("node %d renewed no lock for %v, want at most %v", i, outage, row.outageMax)
		}
	}
	t.t.Logf("the slowest renewal took %v", slowest.Round(time.Millisecond))
	time.Sleep(3 * time.Second)
	for i, m := range t.members {
		if outage := m.takeOutage(); outage > time.Second {
			t.t.Errorf("%v after the fault, a renewal at node %d still took %v", recoveryBound, i, outage)
		}
	}
	for m, all := range holds {
		for _, h := range all {
			if err := context.Cause(h.Context()); err != nil && !m.excused {
				t.t.Errorf("a client of node %d (-1 means any) has lost a lock: %v", slices.Index(t.members, m), err)
			}
		}
	}
}

// heal ends all faults, and restarts the nodes that were killed.
func (t *trial) heal() {
	t.recurring.Wait()
	t.Net.Heal()
	for i, m := range t.members {
		m.syncTime.Store(0)
		m.full.Store(false)
		if t.servers[i] == nil {
			t.boot(i)
		}
	}
}

// options returns the options of a Go client that uses only the given nodes.
func (t *trial) options(nodes ...int) client.Options {
	o := client.Options{NoRouting: true}
	for _, i := range nodes {
		o.Addrs = append(o.Addrs, clustertest.Address(i))
	}
	o.Dial = func(ctx context.Context, _, addr string) (net.Conn, error) {
		l := t.members[nodes[slices.Index(o.Addrs, addr)]].listener.Load()
		near, far := net.Pipe()
		select {
		case l.conns <- far:
			return near, nil
		case <-l.closed:
			return nil, net.ErrClosed
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return o
}

// names returns a name in each partition.
func (t *trial) names(prefix string) []string {
	names := make([]string, t.partitions)
	for k := 0; slices.Contains(names, ""); k++ {
		name := fmt.Sprint(prefix, ".", k)
		names[t.Nodes[len(t.members)-1].Router().Partition(op.Key([]byte(name)))-1] = name
	}
	return names
}

// acquire takes a lock in each partition, and one on a lease.
func (t *trial) acquire(pool *client.Pool, prefix string, ttl time.Duration) (holds []*client.Hold) {
	lease, err := pool.Grant(t.t.Context(), ttl)
	if err != nil {
		t.t.Fatal(err)
	}
	requests := []client.LockRequest{{Names: []string{prefix + ".leased"}, Lease: lease}}
	for _, name := range t.names(prefix) {
		requests = append(requests, client.LockRequest{Names: []string{name}, TTL: ttl})
	}
	for _, r := range requests {
		h, err := pool.Acquire(t.t.Context(), r)
		if err != nil {
			t.t.Fatal(err)
		}
		holds = append(holds, h)
	}
	return holds
}

// renew renews a lock in one partition through node i again and again, which measures the outages.
func (t *trial) renew(ctx context.Context, i, partition int, lock string) {
	c, m := client.New(t.options(i)), t.members[i]
	defer c.Close()
	for clock.Pause(ctx, trialPause) {
		reply, err := c.Do(ctx, "LOCKEXTEND", lock, "probe", "3600000")
		if err != nil {
			continue
		}
		if reply.Int == 0 {
			t.t.Errorf("the lock %s has lost its holder", lock)
			return
		}
		m.mu.Lock()
		m.outage = max(m.outage, time.Since(m.renewed[partition])-trialPause)
		m.renewed[partition] = time.Now()
		m.mu.Unlock()
	}
}

// takeOutage returns the longest outage since the last call, including those that have not ended.
func (m *member) takeOutage() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	outage := m.outage
	for _, at := range m.renewed {
		outage = max(outage, time.Since(at)-trialPause)
	}
	m.outage = 0
	return outage
}

// count increments counters through node i. Each reply must follow from the earlier ones.
func (t *trial) count(ctx context.Context, i int, counters []string) {
	c, m := client.New(t.options(i)), t.members[i]
	defer c.Close()
	acked, uncertain, last := map[int]int64{}, map[int]int64{}, map[int]int64{}
	for k := 0; clock.Pause(ctx, trialPause); k = (k + 1) % t.partitions {
		reply, err := c.Do(ctx, "INCR", counters[k])
		if err != nil {
			if !client.Unchanged(err) {
				uncertain[k]++
			}
			m.mu.Lock()
			m.refusals = append(m.refusals, err)
			m.mu.Unlock()
			continue
		}
		acked[k]++
		if reply.Int <= last[k] || reply.Int > acked[k]+uncertain[k] {
			t.t.Errorf("%s went from %d to %d, after %d increments and %d uncertain ones", counters[k], last[k], reply.Int, acked[k], uncertain[k])
		}
		last[k] = reply.Int
	}
}

// follow watches keys through node i, which it writes one after the other. An idle watch does not poll, so it depends on
// the notifications between nodes.
func (t *trial) follow(ctx context.Context, pool *client.Pool, i int) {
	m, prefix := t.members[i], fmt.Sprint("watched.", i)
	keys := t.names(prefix)
	next, stop := iter.Pull2(pool.Watch(ctx, prefix, -1000))
	defer stop()
	for k := 0; ctx.Err() == nil; k++ {
		written := make(chan time.Time)
		go func() {
			for clock.Pause(ctx, 3*trialPause) {
				if _, err := pool.Do(ctx, "SET", fmt.Sprint(prefix, "{", keys[k%t.partitions], "}", k), "v", "NX"); err == nil {
					break
				}
			}
			written <- time.Now()
		}()
		_, err, _ := next()
		seen := time.Now()
		lag := seen.Sub(<-written)
		if err != nil && ctx.Err() == nil {
			t.t.Errorf("the watch at node %d has failed: %v", i, err)
			return
		}
		m.mu.Lock()
		m.watchLag = max(m.watchLag, lag)
		m.mu.Unlock()
	}
}

// expectNoRefusal fails the test if a write has failed.
func (t *trial) expectNoRefusal() {
	for i, m := range t.members {
		m.mu.Lock()
		if len(m.refusals) > 0 {
			t.t.Errorf("%d writes through node %d have failed, the first with: %v", len(m.refusals), i, m.refusals[0])
		}
		m.mu.Unlock()
	}
}

// others returns all nodes except the given ones.
func (t *trial) others(except ...int) (nodes []int) {
	for i := range t.members {
		if !slices.Contains(except, i) {
			nodes = append(nodes, i)
		}
	}
	return nodes
}

// leaders returns the leader of each group in its highest term, or -1. The meta group is the first.
func (t *trial) leaders() (leaders []int) {
	for id := range uint32(t.partitions + 1) {
		leader, term := -1, uint64(0)
		for i, n := range t.Nodes {
			if n == nil || n.Replica(id) == nil {
				continue
			}
			if s := n.Replica(id).Group().Status(); s.Leader && s.Term > term {
				leader, term = i, s.Term
			}
		}
		leaders = append(leaders, leader)
	}
	return leaders
}

// chiefs returns the meta leader, and another node. That leads a partition unless the leaders are together.
func (t *trial) chiefs() (meta, other int) {
	leaders := t.leaders()
	if at := slices.IndexFunc(leaders, func(i int) bool { return i != leaders[0] }); at >= 0 {
		return leaders[0], leaders[at]
	}
	return leaders[0], t.others(leaders[0])[0]
}

// replicas returns the number of partitions of which each node has a replica.
func (t *trial) replicas() []int {
	counts := make([]int, len(t.members))
	for i := range counts {
		for id := range uint32(t.partitions) {
			if t.Nodes[i] != nil && t.Nodes[i].Replica(id+1) != nil {
				counts[i]++
			}
		}
	}
	return counts
}

// watch lets d pass, and returns the number of times that a group has got another leader.
func (t *trial) watch(d time.Duration) (changes int) {
	known := t.leaders()
	for end := time.Now().Add(d); time.Now().Before(end); {
		time.Sleep(min(100*time.Millisecond, time.Until(end)))
		for id, leader := range t.leaders() {
			if leader >= 0 && leader != known[id] {
				known[id] = leader
				changes++
			}
		}
	}
	return changes
}

// expectChanges lets d pass, and fails the test if the groups change their leaders more often than most times each.
func (t *trial) expectChanges(d time.Duration, most int) {
	t.t.Helper()
	if changes := t.watch(d); changes > most*(t.partitions+1) {
		t.t.Errorf("leaders changed %d times within %v, want at most %d for each group", changes, d, most)
	}
}

// expectLeadersOn fails the test unless the given nodes lead all groups within a bound, and keep them.
func (t *trial) expectLeadersOn(bound time.Duration, nodes ...int) {
	t.t.Helper()
	elsewhere := func(i int) bool { return !slices.Contains(nodes, i) }
	began := time.Now()
	for slices.ContainsFunc(t.leaders(), elsewhere) && time.Since(began) < bound {
		time.Sleep(100 * time.Millisecond)
	}
	t.t.Logf("the leaders were %v after %v", t.leaders(), time.Since(began))
	for end := time.Now().Add(trialHold / 2); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if slices.ContainsFunc(t.leaders(), func(i int) bool { return i >= 0 && elsewhere(i) }) {
			t.t.Errorf("after %v, the leaders are %v, want them on nodes %v within %v", time.Since(began), t.leaders(), nodes, bound)
			return
		}
	}
	if leaders := t.leaders(); slices.Contains(leaders, -1) {
		t.t.Errorf("the leaders are %v", leaders)
	}
}

// expectReport fails the test unless the status at node i contains a text.
func (t *trial) expectReport(i int, want string) {
	t.t.Helper()
	r := t.servers[i].health.Report(t.t.Context(), false)
	if got := fmt.Sprint(r.Verdict, r.Reason, r.Warnings, r.Tolerance()); !strings.Contains(got, want) {
		t.t.Errorf("the status at node %d lacks %q: %s", i, want, got)
	}
}

// excuse marks nodes that may be unable to serve.
func (t *trial) excuse(nodes ...int) {
	for _, i := range nodes {
		t.members[i].excused = true
	}
}

func (t *trial) slow(syncTime time.Duration, nodes ...int) {
	for _, i := range nodes {
		t.members[i].syncTime.Store(int64(syncTime))
	}
}

// kill ends nodes without a handover.
func (t *trial) kill(nodes ...int) {
	t.excuse(nodes...)
	for _, i := range nodes {
		t.Net.Down(clustertest.Address(i))
		t.slow(0, i)
	}
	for _, i := range nodes {
		t.stop(i)
	}
}

// link is a direction between two nodes.
type link struct{ from, to int }

// between returns both directions of the links between two sets of nodes.
func between(a, b []int) (links []link) {
	for _, i := range a {
		for _, k := range b {
			links = append(links, link{i, k}, link{k, i})
		}
	}
	return links
}

// cut drops all messages on links, or lets them pass again.
func (t *trial) cut(links []link, broken bool) {
	set := t.Net.Restore
	if broken {
		set = t.Net.Cut
	}
	for _, l := range links {
		set(clustertest.Address(l.from), clustertest.Address(l.to))
	}
}

// isolation returns the links that connect nodes with the others, and excuses the nodes.
func (t *trial) isolation(nodes ...int) []link {
	t.excuse(nodes...)
	return between(nodes, t.others(nodes...))
}

// narrow makes node i drop large messages, and sends a large write through each node.
func (t *trial) narrow(i int) {
	t.Net.Narrow(clustertest.Address(i), 1400)
	names := t.names("large")
	for _, via := range t.others() {
		for _, name := range names {
			t.recurring.Go(func() {
				c := client.New(t.options(via))
				defer c.Close()
				_, _ = c.Do(t.faults, "SET", name, strings.Repeat(strconv.Itoa(via), 3000)) // It may fail.
			})
		}
	}
}

// recur switches a fault on for a time in each period, until the faults are healed.
func (t *trial) recur(on, period time.Duration, set func(on bool)) {
	t.recurring.Go(func() {
		for ok := true; ok; ok = clock.Pause(t.faults, period-on) {
			set(true)
			clock.Pause(t.faults, on)
			set(false)
		}
	})
}

// stallDisk gives node i syncs of a length for a time in every ten seconds.
func (t *trial) stallDisk(i int, syncTime, on time.Duration) {
	t.recur(on, 10*time.Second, func(on bool) {
		if on {
			t.slow(syncTime, i)
		} else {
			t.slow(0, i)
		}
	})
}
