package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/framework"
	"kahuna/tests/framework/nemesis"
	"kahuna/tests/workload"
)

// batchesPerRound is how many batches of faults a round injects. A round takes one or two minutes.
const batchesPerRound = 6

// calmMilli is the minimum time for which clients run without faults at the end of a round.
const calmMilli = 2000

// round runs every workload on fresh keys while faults are injected, and then checks them.
type round struct {
	r          *runner
	load       *workload.Workload
	appends    *workload.Appends
	contended  *workload.Appends
	journal    *workload.Journal
	bank       *workload.Bank
	queue      *workload.Queue
	stream     *workload.Stream
	pipelines  *workload.Pipelines
	historical *workload.Historical
	replicas   *workload.ReplicaReads
	expiry     *workload.Expiry
	ttlLocks   *workload.TTLLocks
	leases     *workload.Leases
	owners     *workload.ReusedOwners
	locks      *workload.LockChanges
	caches     []*workload.Cache
	feeds      []*workload.Feed

	client    *workload.Client // sets the round up and reads its final state
	hold      workload.Hold    // protects the round's history from MVCC GC
	versions  map[string][]op.Item
	upgrading bool // the round began before the upgrade was finalized
}

// roundMinimums is what every round must have exercised.
var roundMinimums = workload.Counts{
	"Set": 20, "Get": 20, "Incr": 10, "LockAcquire": 10, "SeqNext": 10, "timestamps": 10, "transfers": 3, "account reads": 3,
	"append exec": 5, "append optimistic": 3, "append pessimistic": 3, "append script": 3, "append plain": 3, "append readonly": 3,
	"dependencies ww": 5, "dependencies wr": 5, "dependencies rw": 5,
	"bank transfers": 5, "bank reads": 10, "historical reads": 10, "replica reads": 10, "cache hits": 10, "invalidations": 5,
	"expiring keys": 5, "TTL lock grants": 3, "feed pages": 10, "feed changes": 50, "acked around faults": 1,
	"LOCK done": 10, "UNLOCK done": 5, "lock versions: grant": 10,
}

func prefixOf(round int) string { return fmt.Sprintf("%d.", round) }

func (r *runner) runRound(k int, end time.Time) error {
	w := workload.New(prefixOf(k), r.o.seed+uint64(k)<<32)
	rd := &round{
		r:          r,
		load:       w,
		upgrading:  len(r.stages) > 0,
		appends:    workload.NewAppends(w),
		contended:  workload.NewContendedAppends(w),
		journal:    workload.NewJournal(w),
		bank:       workload.NewBank(w),
		queue:      workload.NewQueue(w),
		stream:     workload.NewStream(w),
		pipelines:  workload.NewPipelines(w),
		historical: workload.NewHistorical(w),
		replicas:   workload.NewReplicaReads(w),
		expiry:     workload.NewExpiry(w),
		ttlLocks:   workload.NewTTLLocks(w),
		leases:     workload.NewLeases(w),
		owners:     workload.NewReusedOwners(w),
	}
	rd.client = rd.newClient(framework.ClientPort)
	defer rd.client.Close()
	r.round, r.nemesis.Observer = rd, w
	dropped, changes := r.cluster.Net.Dropped(), r.cluster.LeaderChanges
	shared := r.cluster.Traps().SharedCommits()
	err := rd.start(k)
	if err != nil {
		return err
	}
	for n := 0; n < batchesPerRound && (time.Now().Before(end) || n < 2) && err == nil; n++ {
		if err = r.advanceUpgrade(k); err == nil {
			err = r.inject(k, r.schedule.Next())
		}
	}
	err = errors.Join(err, r.nemesis.Heal())
	r.nemesis.Pause(calmMilli, calmMilli) // a short round may have had hardly any time without faults
	w.Stop()
	if rd.upgrading { // Older releases move cluster time ahead at each change of leader.
		rd.ttlLocks.Excuse(0)
	}
	w.Count("leader changes", r.cluster.LeaderChanges-changes)
	w.Count(workload.SharedCommits, r.cluster.Traps().SharedCommits()-shared)
	w.Count("dropped packets", r.cluster.Net.Dropped()-dropped)
	if err != nil {
		return err
	}
	if err := rd.finish(); err != nil {
		return err
	}
	if err := rd.check(); err != nil {
		return err
	}
	if err := r.compareReplicas(); err != nil {
		return err
	}
	r.counts.Add(w.Counts())
	checked := w.Checked()
	for _, what := range []string{"append transactions", "bank reads", "historical reads", "replica reads", "cache hits", "feed changes",
		"lease reads", "fenced writes", "pipelined writes", "stream entries added", "journal calls"} {
		checked += w.Seen(what)
	}
	r.checked += checked
	r.logf("round %d: %d operations checked, %d leader changes, 0 violations", k, checked, w.Seen("leader changes"))
	return nil
}

// inject injects one batch of faults and records its effect.
func (r *runner) inject(k int, batch []nemesis.Fault) error {
	w := r.round.load
	began, changes, failed := time.Now(), r.cluster.LeaderChanges, w.Failed()
	from := w.Now()
	err := r.nemesis.Inject(batch...)
	if r.nemesis.TimeMayJump {
		r.round.ttlLocks.Excuse(from)
	}
	changes, failed = r.cluster.LeaderChanges-changes, w.Failed()-failed
	var names []string
	for _, f := range batch {
		names = append(names, f.Name)
		e := r.effects[f.Name]
		r.effects[f.Name] = effect{e.changes + changes, e.failed + failed}
	}
	if err == nil {
		r.logf("round %d: %s: recovered after %.1f s, %d leader changes, %d failed calls",
			k, strings.Join(names, " + "), time.Since(began).Seconds(), changes, failed)
	}
	return err
}

// newClient returns a client with a connection to the given port of every node slot.
func (rd *round) newClient(port int) *workload.Client {
	var targets []workload.Target
	for i := range rd.r.cluster.Size() {
		t := rd.load.NewConn(framework.Name(i), rd.r.cluster.Addr(i, port))
		t.LockWait = 300 * time.Millisecond
		targets = append(targets, t)
	}
	return rd.load.NewClient(targets...)
}

// await runs the steps in order, retrying each until it succeeds or the time limit has passed.
func (rd *round) await(steps ...func(*workload.Client) error) error {
	for _, step := range steps {
		if err := rd.r.cluster.Await(nemesis.RecoverMax, func() error { return step(rd.client) }); err != nil {
			return err
		}
	}
	return nil
}

// start verifies the snapshots of earlier rounds, holds one of round k-1, and starts the clients.
func (rd *round) start(k int) error {
	w, archive := rd.load, &rd.r.archive
	var from op.Timestamp
	if err := rd.await(
		archive.Verify,
		func(c *workload.Client) error {
			if k == 1 {
				return nil
			}
			return archive.Keep(c, prefixOf(k-1))
		},
		func(c *workload.Client) (err error) { rd.hold, err = c.Hold(); return err },
		func(c *workload.Client) (err error) { from, err = c.Timestamp(); return err },
	); err != nil {
		return err
	}
	run := func(clients int, pause time.Duration, step func(*workload.Client)) {
		for range clients {
			w.Go(rd.newClient(framework.ClientPort), pause*time.Millisecond, step)
		}
	}
	run(6, 60, (*workload.Client).Mixed)
	run(4, 80, rd.appends.Step)
	run(4, 200, rd.contended.Contend)
	run(workload.JournalClients, 150, rd.journal.Step)
	run(2, 100, rd.bank.Transfer)
	run(2, 120, rd.bank.Read)
	run(3, 80, rd.queue.Step)
	run(3, 80, rd.stream.Step)
	run(2, 150, rd.pipelines.Step)
	run(1, 100, rd.historical.Step)
	run(1, 80, rd.expiry.Step)
	run(2, 200, rd.ttlLocks.Step)
	run(3, 80, rd.leases.Step)
	run(2, 60, rd.leases.Read)
	for range 2 {
		run(1, 100, rd.owners.NewStep())
	}
	rd.locks = workload.NewLockChanges(w, from)
	rd.locks.BeforeV6 = rd.upgrading
	run(6, 100, rd.locks.Step)
	run(4, 300, rd.locks.Uncontended)
	rd.feeds = []*workload.Feed{
		workload.NewFeed(w, w.Prefix(), from),
		workload.NewFeed(w, rd.bank.Prefix(), from),
		workload.NewKeyFeed(w, w.Registers[0], from),
		workload.NewKeyFeed(w, w.Registers[1], from),
		workload.NewLockFeed(w, w.Prefix(), from),
	}
	for _, f := range rd.feeds {
		run(1, 100, f.Step)
	}
	var addrs []string
	for i := range rd.r.cluster.Size() {
		addrs = append(addrs, rd.r.cluster.Addr(i, framework.ClientPort))
	}
	for i := range 2 {
		w.Go(rd.newClient(framework.ClusterPort), 60*time.Millisecond, rd.replicas.NewStep())
		rd.caches = append(rd.caches, workload.NewCache(w, addrs))
		run(1, 60, rd.caches[i].Step)
	}
	return nil
}

// finish reads the final state from the healed cluster after the clients have stopped.
func (rd *round) finish() (err error) {
	w, cluster := rd.load, rd.r.cluster
	ask := rd.client.Asker(func(try func() error) error { return cluster.Await(nemesis.RecoverMax, try) })
	if err := cluster.Await(nemesis.RecoverMax+workload.LeaseMax, func() error { return w.LocksFree(ask) }); err != nil {
		return err
	}
	var now op.Timestamp
	if err := rd.await(
		rd.appends.Finish,
		rd.contended.Finish,
		rd.journal.Finish,
		rd.bank.Finish,
		rd.queue.Finish,
		rd.stream.Finish,
		rd.expiry.Finish,
		rd.leases.Finish,
		rd.locks.Finish,
		rd.locks.Clear,
		func(c *workload.Client) (err error) { now, err = c.Timestamp(); return err },
		func(c *workload.Client) error { return rd.catchUpFeeds(c, now) },
	); err != nil {
		return err
	}
	keys := slices.Concat(w.Keys(), rd.bank.Keys(), rd.appends.Keys(), rd.expiry.Keys())
	if rd.versions, err = workload.Versions(ask, keys); err != nil {
		return err
	}
	if err := w.Finish(ask); err != nil {
		return err
	}
	if err := rd.await(func(c *workload.Client) error { return c.Release(rd.hold) }); err != nil {
		return err
	}
	if err := rd.writeEverywhere(ask); err != nil {
		return err
	}
	for _, cache := range rd.caches {
		err := cluster.Await(nemesis.RecoverMax, func() error { return cache.Finish(rd.versions) })
		if errors.Is(err, workload.ErrOutdated) {
			w.Fail("%v", err)
		} else if err != nil {
			return err
		}
		cache.Close()
	}
	return rd.r.awaitPlaced()
}

// catchUpFeeds advances a feed that is behind now, and returns nil once none is.
func (rd *round) catchUpFeeds(c *workload.Client, now op.Timestamp) error {
	for _, f := range rd.feeds {
		if f.At() < now {
			f.Step(c)
			return fmt.Errorf("a feed is at %d, want %d", f.At(), now)
		}
	}
	return nil
}

// writeEverywhere checks and overwrites the keys that the previous round wrote in every partition.
// This detects a partition that serves reads but no longer accepts writes.
func (rd *round) writeEverywhere(ask workload.Ask) error {
	const keys = 48 // enough to reach every partition
	for i := range keys {
		key := fmt.Appendf(nil, "everywhere.%d", i)
		was, err := ask(&op.Get{Key: key})
		if err != nil {
			return err
		}
		if string(was.Value) != rd.r.written {
			rd.load.Fail("%s is %q, but the previous round set it to %q", key, was.Value, rd.r.written)
		}
		if _, err := ask(&op.Set{Key: key, Value: []byte(rd.load.Prefix())}); err != nil {
			return err
		}
	}
	rd.r.written = rd.load.Prefix()
	return nil
}

// check runs all checkers on the round.
func (rd *round) check() error {
	found := slices.Concat(rd.load.Check(rd.r.keepDir()), rd.appends.Check(), rd.bank.Check(), rd.queue.Check(),
		rd.pipelines.Check(), rd.historical.Check(), rd.replicas.Check(),
		rd.leases.Check(), rd.stream.Check(), rd.owners.Check(), rd.contended.Check(), rd.journal.Check())
	found = append(found, rd.ttlLocks.Check()...)
	if !rd.upgrading { // Below cluster version 6, a wait can take effect after its reply.
		found = append(found, rd.locks.Check()...)
	}
	for _, cache := range rd.caches {
		found = append(found, cache.Check(rd.versions)...)
	}
	for _, f := range rd.feeds {
		found = append(found, f.Check(rd.versions)...)
	}
	if len(found) > 0 {
		return &violation{found}
	}
	counts := rd.load.Counts()
	return errors.Join(counts.AtLeast(roundMinimums), counts.AtLeast(rd.leases.Minimums()), counts.AtLeast(rd.owners.Minimums()),
		counts.AtLeast(rd.journal.Minimums(rd.r.o.partitions)))
}
