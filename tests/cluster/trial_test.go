package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"testing"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/chaos/round"
	"kahuna/tests/framework"
	"kahuna/tests/framework/nemesis"
	"kahuna/tests/workload"
)

// impairment is a lasting fault or overload that leaves a healthy majority connected.
type impairment struct {
	name string
	// cluster has three nodes unless it says otherwise.
	cluster framework.ClusterConfig
	// previous starts the cluster on the previous release.
	previous bool
	// tls makes the cluster port use TLS.
	tls bool
	// prepare, if not nil, runs before the clients start.
	prepare func(t *trial) error
	// inject injects the fault, holds it, and checks what must be true meanwhile.
	inject func(t *trial) error
	// outageMax bounds the time for which a holder cannot renew. If it is zero, only the lock's TTL does.
	outageMax time.Duration
}

const (
	trialPartitions = 3
	// rateWindow is the time over which a trial measures the clients' rate.
	rateWindow = 3 * time.Second
	// The rate must be back at rateShare of the rate before the fault within rateBound of the fault's end.
	rateShare = 0.8
	rateBound = 10 * time.Second
)

// TestImpairments holds each impairment on a new cluster under the basic workloads of the chaos test. Meanwhile a
// client of each node must keep a lock in each partition, unless the fault takes that node away.
func TestImpairments(t *testing.T) {
	if *holdFlag == 0 {
		t.Skip("long test; run it with -hold 20s")
	}
	for _, row := range slices.Concat(kernelFaults(), maintenance(), overloads()) {
		t.Run(row.name, row.run)
	}
}

// trial is one run of an impairment.
type trial struct {
	*round.Round
	test    *testing.T
	excused map[int]bool  // the nodes whose clients cannot reach a majority
	slowest time.Duration // the longest time for which a client of another node could not renew
}

func (row impairment) run(test *testing.T) {
	rng, seed := newRand(test)
	n := &nemesis.Nemesis{Cluster: row.launch(test), Rng: rng, Replication: 3}
	t := &trial{Round: round.New(n, "i.", seed), test: test, excused: map[int]bool{}}
	t.awaitBalance(row.previous)
	if row.prepare != nil {
		if err := row.prepare(t); err != nil {
			test.Fatal(err)
		}
	}
	t.StartBasic()
	runRound(test, t.Round, nemesis.Fault{Name: row.name, Begin: func(*nemesis.Nemesis) ([]int, bool, error) {
		return nil, false, t.endure(row)
	}})
	test.Logf("the slowest renewal took %v", t.slowest.Round(time.Millisecond))
}

func (row impairment) launch(t *testing.T) *framework.Cluster {
	o := row.cluster
	o.Nodes, o.Impairable = cmp.Or(len(o.Zones), o.Nodes, 3), true
	o.Args = slices.Concat(o.Args, []string{"--partitions", fmt.Sprint(trialPartitions), "--log-segment-bytes", "8388608", "--memtable-bytes", "33554432"})
	if row.tls {
		args, err := tlsArgs(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		o.Args = append(o.Args, args...)
	}
	if row.previous {
		binary, err := framework.BuildPrevious(root, t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		o.Program, o.ProgramArgs = binary, map[string][]string{program: {"--upgrade-finalize", "manual"}}
	}
	return launchWith(t, o)
}

// awaitBalance waits until the replicas have stopped moving and each partition has a leader of its own. Three nodes
// keep their leaders together instead, unless they run the previous release.
func (t *trial) awaitBalance(previous bool) {
	const plannerRounds = 3 * time.Second
	want := trialPartitions
	if len(t.Members()) <= t.Replication && !previous {
		want = 1
	}
	if err := t.Await(nemesis.RecoverMax, func() error {
		before := t.replicas()
		time.Sleep(plannerRounds)
		if err := t.Placed(); err != nil || !reflect.DeepEqual(t.replicas(), before) {
			return errors.Join(errors.New("the replicas are still moving"), err)
		}
		leaders := t.Leaders()
		delete(leaders, metaGroup)
		if len(slices.Compact(slices.Sorted(maps.Values(leaders)))) != want {
			return fmt.Errorf("the leaders are %v, want them on %d nodes", leaders, want)
		}
		return nil
	}); err != nil {
		t.test.Fatal(err)
	}
}

// endure injects and heals a fault while the holders renew their locks.
func (t *trial) endure(row impairment) (err error) {
	for _, i := range t.Members() {
		for _, lock := range keysOf(fmt.Sprint("held.", i, "."), trialPartitions) {
			h, startErr := workload.StartHolder(t.Addr(i, framework.ClientPort), lock)
			if startErr != nil {
				return startErr
			}
			defer func() { err = errors.Join(err, t.judge(i, h, row.outageMax)) }()
		}
	}
	before := t.rate()
	if err := errors.Join(row.inject(t), t.Heal()); err != nil {
		return err
	}
	if !*boundsFlag {
		return nil
	}
	return t.within(rateBound, "the rate was back", func() error {
		if now := t.rate(); now < rateShare*before {
			return fmt.Errorf("the clients make %.0f calls a second, and made %.0f before the fault", now, before)
		}
		return nil
	})
}

// judge stops the holder of node i, and returns an error if it has lost its lock or waited too long.
func (t *trial) judge(i int, holder *workload.Holder, outageMax time.Duration) error {
	h := holder.Stop()
	if t.excused[i] {
		return nil
	}
	t.slowest = max(t.slowest, h.Outage)
	switch {
	case h.Lost != "":
		return fmt.Errorf("a client of node %d lost its lock: %s", i, h.Lost)
	case *boundsFlag && outageMax > 0 && h.Outage > outageMax:
		return fmt.Errorf("a client of node %d could not renew for %v, want at most %v", i, h.Outage.Round(time.Millisecond), outageMax)
	}
	return nil
}

// rate returns the acknowledged calls a second during the next rateWindow.
func (t *trial) rate() float64 {
	acked := func() (sum int) {
		for _, i := range t.Members() {
			sum += t.Load.Acked(framework.Name(i))
		}
		return sum
	}
	before := acked()
	time.Sleep(rateWindow)
	return float64(acked()-before) / rateWindow.Seconds()
}

// within waits until a call of missing that began within bound returns nil, and logs when that was.
func (t *trial) within(bound time.Duration, what string, missing func() error) error {
	began := time.Now()
	var took time.Duration
	if err := t.Await(nemesis.RecoverMax, func() error {
		took = time.Since(began).Round(time.Millisecond)
		return missing()
	}); err != nil {
		return err
	}
	if *boundsFlag && took > bound {
		return fmt.Errorf("%s after %v, want at most %v", what, took, bound)
	}
	t.test.Logf("%s after %v", what, took)
	return nil
}

// watch lets d pass, and returns the number of leader changes that it has observed.
func (t *trial) watch(d time.Duration) int {
	t.Leaders()
	before := t.LeaderChanges
	for end := time.Now().Add(d); time.Now().Before(end); t.Leaders() {
		time.Sleep(min(500*time.Millisecond, time.Until(end)))
	}
	return t.LeaderChanges - before
}

// expectNoElection lets d pass, and returns an error if a leader changes. That is a bound on time, because
// a stall of the machine causes an election too.
func (t *trial) expectNoElection(d time.Duration) error {
	if changes := t.watch(d); changes > 0 && *boundsFlag {
		return fmt.Errorf("%d leaders changed within %v, want none", changes, d)
	}
	return nil
}

// alternate injects and heals a fault in turn, for period each, until the fault has been held.
func (t *trial) alternate(period time.Duration, inject func() error) error {
	for end := time.Now().Add(*holdFlag); time.Now().Before(end); {
		if err := inject(); err != nil {
			return err
		}
		t.watch(period)
		if err := t.Heal(); err != nil {
			return err
		}
		t.watch(period)
	}
	return nil
}

const metaGroup = "0"

// leaders returns the meta leader, and another node that leads a partition. If the leaders are together, it moves one.
func (t *trial) leaders() (meta, other int) {
	all := t.Leaders()
	meta = all[metaGroup]
	for _, i := range all {
		if i != meta {
			return meta, i
		}
	}
	other = t.Others(meta)[0]
	if err := t.do("PARTITION", "LEADER", "1", framework.Name(other)); err != nil {
		t.test.Fatal(err)
	}
	return meta, other
}

// excuse marks nodes whose clients may lose their locks.
func (t *trial) excuse(nodes ...int) {
	for _, i := range nodes {
		t.excused[i] = true
	}
}

// do sends a command to node 0 until it succeeds.
func (t *trial) do(args ...string) error {
	return t.Await(nemesis.RecoverMax, func() error {
		_, err := t.Do(0, 10*time.Second, args...)
		return err
	})
}

// keysOf returns one key with a prefix per partition. A new cluster divides the slots evenly.
func keysOf(prefix string, partitions int) (keys []string) {
	found := map[int]string{}
	for i := 0; len(found) < partitions; i++ {
		key := fmt.Sprint(prefix, i)
		if at := int(op.Slot([]byte(key))) * partitions / 16384; found[at] == "" {
			found[at] = key
			keys = append(keys, key)
		}
	}
	return keys
}
