// Package round runs workloads on fresh keys while faults are injected into a cluster of real processes, and then
// checks what the clients observed. The chaos test and the tests of package cluster consist of such rounds.
package round

import (
	"errors"
	"os"
	"path/filepath"
	"time"

	"kahuna/tests/framework"
	"kahuna/tests/framework/nemesis"
	"kahuna/tests/workload"
)

// Round is one round. Set its options, start workloads, and then call Run and Close.
type Round struct {
	*nemesis.Nemesis
	Load *workload.Workload
	// Client prepares the round and reads its final state. Ask sends an operation through it until that succeeds.
	Client *workload.Client
	Ask    workload.Ask

	// LockWait is the LockWait of each workload.Conn.
	LockWait time.Duration
	// PlaceMax bounds the time that the healed cluster takes to place all replicas.
	PlaceMax time.Duration

	// The workloads fill in the remaining fields.
	ttlLocks  *workload.TTLLocks
	awaited   workload.Counts                // The clients run until they have reached these counts.
	finishers []func(*workload.Client) error // They read the final state.
	checkers  []func() []string
	minimums  workload.Counts // These counts must be reached after the checkers have run.
	records   func(dir string) error
}

// Violation is a broken guarantee, as opposed to a failure of the test framework.
type Violation []string

func (v Violation) Error() string { return workload.Summary(v) }

// New returns a round whose keys start with prefix. It becomes the observer of n.
func New(n *nemesis.Nemesis, prefix string, seed uint64) *Round {
	r := &Round{Nemesis: n, Load: workload.New(prefix, seed), PlaceMax: nemesis.RecoverMax, awaited: workload.Counts{}, minimums: workload.Counts{}}
	r.Load.Pause = 40 * time.Millisecond
	n.Observer = r.Load
	r.Client = r.newClient(framework.ClientPort)
	r.Ask = r.Client.Asker(func(try func() error) error { return n.Await(nemesis.RecoverMax, try) })
	return r
}

// Close closes the connections of r.Client.
func (r *Round) Close() { r.Client.Close() }

// newClient returns a client with a connection to the given port of every node slot.
func (r *Round) newClient(port int) *workload.Client {
	var targets []workload.Target
	for i := range r.Size() {
		t := r.Load.NewConn(framework.Name(i), r.Addr(i, port))
		t.LockWait = r.LockWait
		targets = append(targets, t)
	}
	return r.Load.NewClient(targets...)
}

// Retry runs the steps in order. It repeats each until it succeeds or the time limit has passed.
func (r *Round) Retry(steps ...func(*workload.Client) error) error {
	for _, step := range steps {
		if err := r.Await(nemesis.RecoverMax, func() error { return step(r.Client) }); err != nil {
			return err
		}
	}
	return nil
}

// Inject is Nemesis.Inject. It also tells the checker of TTL locks when cluster time was allowed to jump.
func (r *Round) Inject(faults ...nemesis.Fault) error {
	from := r.Load.Now()
	err := r.Nemesis.Inject(faults...)
	if r.TimeMayJump {
		r.ttlLocks.Excuse(from)
	}
	return err
}

// Run calls inject, heals the cluster, stops the clients and runs the checkers. The checkers write their
// visualisations to dir.
func (r *Round) Run(dir string, inject func() error) error {
	w, dropped, changes := r.Load, r.Net.Dropped(), r.LeaderChanges
	err := errors.Join(inject(), r.Heal())
	if err == nil { // Clients on a busy machine need more time.
		err = r.Await(nemesis.RecoverMax, func() error { return w.Counts().AtLeast(r.awaited) })
	}
	w.Stop()
	w.Count("leader changes", r.LeaderChanges-changes)
	w.Count("dropped packets", r.Net.Dropped()-dropped)
	if err != nil {
		return err
	}
	if err := r.finish(); err != nil {
		return err
	}
	return r.check(dir)
}

// finish reads the final state from the healed cluster after the clients have stopped.
func (r *Round) finish() error {
	if err := r.Await(nemesis.RecoverMax+workload.LeaseMax, func() error { return r.Load.LocksFree(r.Ask) }); err != nil {
		return err
	}
	if err := r.Retry(r.finishers...); err != nil {
		return err
	}
	if err := r.Await(r.PlaceMax, r.Placed); err != nil {
		return err
	}
	return r.Load.Finish(r.Ask)
}

func (r *Round) check(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	defer os.Remove(dir) // It stays unless it is empty.
	found := r.Load.Check(dir)
	for _, check := range r.checkers {
		found = append(found, check()...)
	}
	if len(found) > 0 {
		return Violation(found)
	}
	return r.Load.Counts().AtLeast(r.minimums)
}

// Save writes the histories to dir.
func (r *Round) Save(dir string) error {
	err := errors.Join(os.MkdirAll(dir, 0o700), r.Load.Save(filepath.Join(dir, "history.txt")))
	if r.records != nil {
		err = errors.Join(err, r.records(dir))
	}
	return err
}
