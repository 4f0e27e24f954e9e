package round

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/framework"
	"kahuna/tests/framework/nemesis"
	"kahuna/tests/workload"
)

// start starts clients that repeat step, and sleep for up to pause in between.
func (r *Round) start(clients int, pause time.Duration, step func(*workload.Client)) {
	for range clients {
		r.Load.Go(r.newClient(framework.ClientPort), pause, step)
	}
}

// StartHotLock starts a few clients that hand one lock to each other without pausing.
func (r *Round) StartHotLock() {
	r.start(4, time.Nanosecond, (*workload.Client).HotLock)
	r.awaited["grants"] = 20
}

// StartBasic starts the workloads that leave a small machine time for other work. Load.Pause sets their pace.
func (r *Round) StartBasic() { r.startBasic(0) }

// startBasic gives each of the smaller workloads that many extra clients.
func (r *Round) startBasic(extra int) {
	w := r.Load
	leases, queue, stream, pipelines := workload.NewLeases(w), workload.NewQueue(w), workload.NewStream(w), workload.NewPipelines(w)
	r.ttlLocks = workload.NewTTLLocks(w)
	r.start(9, w.Pause, (*workload.Client).Mixed)
	r.start(2+extra, w.Pause, leases.Step)
	r.start(1+extra, w.Pause, leases.Read)
	r.start(2+extra, w.Pause, queue.Step)
	r.start(2+extra, w.Pause, stream.Step)
	r.start(1+extra, w.Pause, pipelines.Step)
	r.start(1+extra, 5*w.Pause/2, r.ttlLocks.Step)
	r.finishers = append(r.finishers, leases.Finish, queue.Finish, stream.Finish)
	r.checkers = append(r.checkers, leases.Check, queue.Check, stream.Check, pipelines.Check, r.ttlLocks.Check)
	maps.Copy(r.awaited, leases.Minimums())
	maps.Copy(r.awaited, workload.Counts{"Set": 30, "Get": 30, "Incr": 20, "LockAcquire": 10, "SeqNext": 20, "timestamps": 20,
		"transfers": 5, "account reads": 5, "TTL lock grants": 3, "pipelined writes": 1, "jobs taken by ZPOPMIN": 1,
		"stream entries acknowledged": 1})
}

// StartAll starts every workload but the hot lock. The cluster must have traps and the given number of partitions,
// and a snapshot hold must protect the round's history. upgrading is set if a node may run a build without traps.
func (r *Round) StartAll(partitions int, upgrading bool) error {
	var from op.Timestamp
	if err := r.Retry(func(c *workload.Client) (err error) { from, err = c.Timestamp(); return err }); err != nil {
		return err
	}
	const ms = time.Millisecond
	w := r.Load
	w.Pause = 80 * ms
	r.startBasic(1)
	appends, contended, journal, bank := workload.NewAppends(w), workload.NewContendedAppends(w), workload.NewJournal(w), workload.NewBank(w)
	historical, replicas, expiry := workload.NewHistorical(w), workload.NewReplicaReads(w), workload.NewExpiry(w)
	owners, locks, large := workload.NewReusedOwners(w), workload.NewLockChanges(w, from), workload.NewLargeValues(w)
	shared := r.Traps().SharedCommits()
	countShared := func(*workload.Client) error {
		w.Count(workload.SharedCommits, r.Traps().SharedCommits()-shared)
		return nil
	}
	r.start(4, 80*ms, appends.Step)
	r.start(4, 200*ms, contended.Contend)
	r.start(workload.JournalClients, 150*ms, journal.Step)
	r.start(2, 100*ms, bank.Transfer)
	r.start(2, 120*ms, bank.Read)
	r.start(1, 100*ms, historical.Step)
	r.start(1, 80*ms, expiry.Step)
	r.start(1, 150*ms, large.Step)
	r.start(6, 100*ms, locks.Step)
	r.start(4, 300*ms, locks.Uncontended)
	for range 2 {
		r.start(1, 100*ms, owners.NewStep())
		w.Go(r.newClient(framework.ClusterPort), 60*ms, replicas.NewStep())
	}
	r.finishers = append(r.finishers, countShared, appends.Finish, contended.Finish, journal.Finish, bank.Finish, expiry.Finish, large.Finish,
		locks.Finish, locks.Clear)
	r.checkers = append(r.checkers, appends.Check, contended.Check, journal.Check, bank.Check, historical.Check, replicas.Check, owners.Check, locks.Check)
	feeds := []*workload.Feed{
		workload.NewFeed(w, w.Prefix(), from),
		workload.NewFeed(w, bank.Prefix(), from),
		workload.NewKeyFeed(w, w.Registers[0], from),
		workload.NewKeyFeed(w, w.Registers[1], from),
		workload.NewLockFeed(w, w.Prefix(), from),
	}
	r.startFeedsAndCaches(feeds, func() []string { return slices.Concat(w.Keys(), bank.Keys(), appends.Keys(), expiry.Keys()) })
	r.minimums = workload.Counts{
		"append exec": 5, "append optimistic": 3, "append pessimistic": 3, "append script": 3, "append plain": 3, "append readonly": 3,
		"dependencies ww": 5, "dependencies wr": 5, "dependencies rw": 5,
		"bank transfers": 5, "bank reads": 10, "historical reads": 10, "replica reads": 10, "cache hits": 10, "invalidations": 5,
		"expiring keys": 5, "feed pages": 10, "feed changes": 50, "acked around faults": 1,
		"LOCK done": 10, "UNLOCK done": 5, "lock versions: grant": 10, "large values read": 5,
	}
	maps.Copy(r.minimums, owners.Minimums())
	maps.Copy(r.minimums, journal.Minimums(partitions))
	if upgrading { // The meta leader runs the shared commits, and only traps count them.
		delete(r.minimums, workload.SharedCommits)
	}
	r.records = func(dir string) error {
		err := errors.Join(save(dir, "appends.txt", appends.Txns()), save(dir, "bank.txt", bank.Reads()))
		for i, f := range feeds {
			err = errors.Join(err, save(dir, fmt.Sprintf("feed%d.txt", i), f.Pages()))
		}
		return err
	}
	return nil
}

// startFeedsAndCaches starts the workloads whose checkers need the final versions of keys.
func (r *Round) startFeedsAndCaches(feeds []*workload.Feed, keys func() []string) {
	var now op.Timestamp
	var versions map[string][]op.Item
	r.finishers = append(r.finishers, func(c *workload.Client) (err error) { now, err = c.Timestamp(); return err })
	for _, f := range feeds {
		r.start(1, 100*time.Millisecond, f.Step)
		r.finishers = append(r.finishers, func(c *workload.Client) error {
			if f.At() < now {
				f.Step(c)
				return fmt.Errorf("a feed is at %d, want %d", f.At(), now)
			}
			return nil
		})
		r.checkers = append(r.checkers, func() []string { return f.Check(versions) })
	}
	r.finishers = append(r.finishers, func(*workload.Client) (err error) { versions, err = workload.Versions(r.Ask, keys()); return err })
	var addrs []string
	for i := range r.Size() {
		addrs = append(addrs, r.Addr(i, framework.ClientPort))
	}
	for range 2 {
		cache := workload.NewCache(r.Load, addrs)
		r.start(1, 60*time.Millisecond, cache.Step)
		r.finishers = append(r.finishers, func(*workload.Client) error {
			err := r.Await(nemesis.RecoverMax, func() error { return cache.Finish(versions) })
			if errors.Is(err, workload.ErrOutdated) {
				r.Load.Fail("%v", err)
			} else if err != nil {
				return err
			}
			cache.Close()
			return nil
		})
		r.checkers = append(r.checkers, func() []string { return cache.Check(versions) })
	}
}

// save writes one numbered line per item.
func save[T any](dir, name string, items []T) error {
	var b []byte
	for i, item := range items {
		b = fmt.Appendf(b, "%d %+v\n", i, item)
	}
	return os.WriteFile(filepath.Join(dir, name), b, 0o600)
}
