package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/chaos/work"
	"kahuna/tests/framework"
	"kahuna/tests/framework/nemesis"
	"kahuna/tests/workload"
	"kahuna/tests/workload/remote"
)

// handsPerRound is how many times faults are brought before the work is judged: a round takes a minute or two.
const handsPerRound = 6

// calm is for how long clients work at the end of a round when nothing is wrong any more, or up to twice as long: in milliseconds.
const calm = 2000

// How many clients there are of each kind.
const (
	mixed, appending, transferring, looking, remembering, nearby, caching = 6, 4, 2, 2, 1, 2, 2
)

// round is some minutes of work on names of its own, under faults, and the verdict.
type round struct {
	c       *campaign
	seed    uint64
	world   *workload.World
	appends *work.Appends
	bank    *work.Bank
	past    *work.Past
	stale   *work.Replicas
	expire  *work.Expiring
	caches  []*work.Cache
	feeds   []*work.Feed
	held    work.Held // all that happens in it
	clients int
	final   workload.Final
	version map[string][]op.Item
}

// floors are what every round must have seen.
var floors = map[string]int{"Set": 20, "Get": 20, "Incr": 10, "LockAcquire": 10, "SeqNext": 10, "timestamps": 10, "transfers": 3, "looks": 3,
	"append exec": 5, "append optimistic": 3, "append pessimistic": 3, "append script": 3, "append plain": 3, "append readonly": 3,
	"dependencies ww": 5, "dependencies wr": 5, "dependencies rw": 5,
	"bank transfers": 5, "bank looks": 10, "reads of the past": 10, "reads of replicas": 10, "reads of a cache": 10, "invalidations": 5, "keys that expire": 5, "feed pages": 10, "feed changes": 50, "answered around faults": 1}

func (c *campaign) runRound(k int, end time.Time) error {
	prefix := prefixOf(k)
	seed := c.o.seed + uint64(k)<<32
	w := workload.New(prefix, seed)
	w.Pause = 60 * time.Millisecond
	r := &round{c: c, seed: seed, world: w, appends: work.NewAppends(w, prefix+"x"), bank: work.NewBank(w, prefix+"b"), past: work.NewPast(w, w.Registers()), stale: work.NewReplicas(w, w.Registers()),
		expire: work.NewExpiring(w, prefix+"e")}
	c.round, c.nemesis.Observer = r, w
	dropped, changes := c.fleet.Net.Dropped(), c.fleet.LeaderChanges
	if err := r.remember(k); err != nil {
		return err
	}
	stop, err := r.start()
	if err != nil {
		return err
	}
	for hand := 0; hand < handsPerRound && (time.Now().Before(end) || hand < 2) && err == nil; hand++ {
		err = c.bring(k, c.deck.Next())
	}
	err = errors.Join(err, c.nemesis.Heal())
	c.nemesis.Pause(calm, calm) // a short round may have had hardly a moment without faults
	stop()
	w.Count("changes of leader", c.fleet.LeaderChanges-changes)
	w.Count("dropped packets", c.fleet.Net.Dropped()-dropped)
	if err == nil {
		err = r.finish()
	}
	if err == nil {
		err = r.judge()
	}
	if err != nil {
		return err
	}
	counts := w.Counts()
	for what, n := range counts {
		c.counts[what] += n
	}
	checked := w.Checked() + counts["append transactions"] + counts["bank looks"] + counts["reads of the past"] + counts["reads of replicas"] + counts["reads of a cache"] + counts["feed changes"]
	c.checked += checked
	c.say("round %d: %d operations checked, %d changes of leader, 0 violations", k, checked, counts["changes of leader"])
	return nil
}

// remember looks at snapshots of rounds before, and holds one of the last.
func (r *round) remember(k int) error {
	client, archive := r.client(), &r.c.archive
	err := r.c.fleet.Await(nemesis.RecoverMax, func() error { return archive.Look(r.world, client) })
	if err != nil || k == 1 {
		return err
	}
	return r.c.fleet.Await(nemesis.RecoverMax, func() error { return archive.Keep(r.world, client, prefixOf(k-1)) })
}

func prefixOf(round int) string { return fmt.Sprintf("%d.", round) }

func (c *campaign) bring(k int, hand []nemesis.Fault) error {
	var names []string
	for _, f := range hand {
		names = append(names, f.Name)
	}
	began, w, changes := time.Now(), c.round.world, c.fleet.LeaderChanges
	failed := w.Failed()
	err := c.nemesis.Inject(hand...)
	now := effect{c.fleet.LeaderChanges - changes, w.Failed() - failed}
	for _, name := range names {
		e := c.effects[name]
		c.effects[name] = effect{e.changes + now.changes, e.failed + now.failed}
	}
	if err != nil {
		return err
	}
	c.say("round %d: %s: served again, %.1f s in all, %d changes of leader, %d calls refused or lost", k, strings.Join(names, " + "), time.Since(began).Seconds(), now.changes, now.failed)
	return nil
}

// targets are all places for nodes, as one client reaches them.
func (r *round) targets(port int) (all []*remote.Target) {
	for i := range r.c.fleet.Size() {
		all = append(all, remote.New(r.world, framework.Name(i), r.c.fleet.Addr(i, port)))
	}
	return all
}

// client makes one more client.
func (r *round) client() *work.Client { return r.clientOf(framework.ClientPort) }

func (r *round) clientOf(port int) *work.Client {
	r.clients++
	return &work.Client{ID: r.clients, Rng: r.dice(r.clients), Targets: r.targets(port)}
}

func (r *round) dice(client int) *rand.Rand {
	return rand.New(rand.NewPCG(r.seed, uint64(5000+client)))
}

// start has all clients begin their work.
func (r *round) start() (stop func(), err error) {
	client := r.client()
	if err := r.c.fleet.Await(nemesis.RecoverMax, func() (err error) { r.held, err = work.Hold(client); return err }); err != nil {
		return nil, err
	}
	from, err := r.now(client)
	if err != nil {
		return nil, err
	}
	for _, prefix := range []string{r.world.Prefix(), r.world.Prefix() + "b"} {
		r.feeds = append(r.feeds, work.NewFeed(r.world, prefix, from))
	}
	r.feeds = append(r.feeds, work.NewLockFeed(r.world, r.world.Prefix(), from))
	stopMixed := r.world.Run(mixed, func(int) (all []workload.Target) {
		for _, t := range r.targets(framework.ClientPort) {
			t.LockWait = 300 * time.Millisecond
			all = append(all, t)
		}
		return all
	})
	g := work.NewGroup()
	many := func(n int, pause time.Duration, step func(*work.Client)) {
		for range n {
			g.Go(r.client(), pause, step)
		}
	}
	many(appending, 80*time.Millisecond, r.appends.Step)
	many(transferring, 100*time.Millisecond, r.bank.Transfer)
	many(looking, 120*time.Millisecond, r.bank.Look)
	many(remembering, 100*time.Millisecond, r.past.Step)
	many(1, 80*time.Millisecond, r.expire.Step)
	for _, f := range r.feeds {
		many(1, 100*time.Millisecond, f.Step)
	}
	for range nearby {
		g.Go(r.clientOf(framework.ClusterPort), 60*time.Millisecond, r.stale.Step())
	}
	for k := range caching {
		cache := work.NewCache(r.world, r.world.Keys(), r.addrs(), r.dice(-1-k))
		r.caches = append(r.caches, cache)
		many(1, 60*time.Millisecond, func(*work.Client) { cache.Step() })
	}
	return func() { stopMixed(); g.Stop() }, nil
}

func (r *round) addrs() (all []string) {
	for i := range r.c.fleet.Size() {
		all = append(all, r.c.fleet.Addr(i, framework.ClientPort))
	}
	return all
}

// now is a timestamp after everything that has ended.
func (r *round) now(c *work.Client) (ts op.Timestamp, err error) {
	err = r.c.fleet.Await(nemesis.RecoverMax, func() error {
		var end workload.Outcome
		if ts, end = c.Target().Timestamps(1); end != workload.Answered {
			c.Leave()
			return errors.New("TIMESTAMP has no answer")
		}
		return nil
	})
	return ts, err
}

// finish asks for everything, when all is healed and nobody writes any more.
func (r *round) finish() (err error) {
	client := r.client()
	await := func(missing func(*work.Client) error) error {
		return r.c.fleet.Await(nemesis.RecoverMax, func() error { return missing(client) })
	}
	ask := func(o op.Op) (res op.Result, err error) {
		err = await(func(c *work.Client) error {
			var end workload.Outcome
			if res, end = c.Target().Do(o); end != workload.Answered {
				c.Leave()
				return fmt.Errorf("no answer to %q", remote.Command(o))
			}
			return nil
		})
		return res, err
	}
	if err := r.c.fleet.Await(nemesis.RecoverMax+workload.LeaseMax, func() error {
		held, err := r.world.Free(ask)
		if err == nil && held != "" {
			return fmt.Errorf("lock %s is still held", held)
		}
		return err
	}); err != nil {
		return err
	}
	for _, missing := range []func(*work.Client) error{r.appends.Finish, r.bank.Finish, r.expire.Finish, r.caughtUp()} {
		if err := await(missing); err != nil {
			return err
		}
	}
	if r.version, err = r.versions(ask); err != nil {
		return err
	}
	if r.final, err = r.world.Finish(ask); err != nil {
		return err
	}
	if err := await(func(c *work.Client) error { return work.Release(c, r.held) }); err != nil {
		return err
	}
	if err := r.written(ask); err != nil {
		return err
	}
	if err := r.told(); err != nil {
		return err
	}
	return r.c.fleet.Await(3*nemesis.RecoverMax, r.c.fleet.Placed)
}

// written has something written all over the place, where what the round before has written must still be: no partition may be left that
// only answers reads.
func (r *round) written(ask workload.Ask) error {
	for i := range everywhere {
		key := fmt.Appendf(nil, "everywhere.%d", i)
		was, err := ask(&op.Get{Key: key})
		if err != nil {
			return err
		}
		if string(was.Value) != r.c.written {
			r.world.Fail("%s is %q, and was set to %q before this round", key, was.Value, r.c.written)
		}
		if _, err := ask(&op.Set{Key: key, Value: []byte(r.world.Prefix())}); err != nil {
			return err
		}
	}
	r.c.written = r.world.Prefix()
	return nil
}

// everywhere is how many keys are enough to be in all partitions.
const everywhere = 48

// told waits until clients with caches have heard of all that has changed.
func (r *round) told() error {
	for _, cache := range r.caches {
		err := r.c.fleet.Await(nemesis.RecoverMax, func() error { return cache.Finish(r.version) })
		if errors.As(err, new(*work.NotTold)) {
			r.world.Fail("%v", err)
		} else if err != nil {
			return err
		}
		cache.Close()
	}
	return nil
}

// caughtUp has the feeds go on to what is now the present.
func (r *round) caughtUp() func(*work.Client) error {
	var upTo op.Timestamp
	return func(c *work.Client) (err error) {
		if upTo == 0 {
			if upTo, err = r.now(c); err != nil {
				return err
			}
		}
		for _, f := range r.feeds {
			if f.At() < upTo {
				f.Step(c)
				return fmt.Errorf("a feed is at %d, and now is %d", f.At(), upTo)
			}
		}
		return nil
	}
}

// versionsMax is the most that a server tells of one key.
const versionsMax = 10_000

func (r *round) versions(ask workload.Ask) (map[string][]op.Item, error) {
	all := map[string][]op.Item{}
	for _, key := range slices.Concat(r.world.Keys(), r.bank.Keys(), r.appends.Keys(), r.expire.Keys()) {
		res, err := ask(&op.History{Key: []byte(key), Limit: versionsMax})
		if err != nil {
			return nil, err
		}
		all[key] = res.Items
	}
	return all, nil
}

// judge judges all that the clients saw.
func (r *round) judge() error {
	found := r.world.Verdict(r.final, r.c.keepDir())
	found = append(found, r.appends.Verdict()...)
	found = append(found, r.bank.Verdict()...)
	found = append(found, r.past.Verdict(r.version)...)
	found = append(found, r.stale.Verdict(r.world.Events(), r.version)...)
	for _, cache := range r.caches {
		found = append(found, cache.Verdict(r.world.Events(), r.version)...)
	}
	found = append(found, r.feeds[0].Verdict(r.version)...)
	found = append(found, r.feeds[1].Verdict(within(r.version, r.bank.Keys()))...)
	found = append(found, r.feeds[2].Granted()...)
	if len(found) > 0 {
		return &violation{found}
	}
	return workload.Floors(r.world.Counts(), floors)
}

func within(versions map[string][]op.Item, keys []string) map[string][]op.Item {
	some := map[string][]op.Item{}
	for _, key := range keys {
		some[key] = versions[key]
	}
	return some
}
