package coord

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"kahuna/internal/cluster/router"
	"kahuna/internal/guard"
	"kahuna/internal/op"
)

// This file is the coordinator's part of package guard. It commits known operations in one log entry if only their
// preconditions lie in other partitions.

// guardedAttempts is how often a job is sent with guards before it commits across partitions.
const guardedAttempts = 2

var (
	// errGuardRefused means that the leader has refused a guard. Nothing was changed.
	errGuardRefused = errors.New("coord: a guard was refused")
	// errNotChecked means that the outcome of a probe is unknown. It may have left an attachment, which no client can see.
	errNotChecked = fmt.Errorf("%w: the partition of the lock or lease did not answer"+router.Unchanged, router.ErrClusterDown)
)

// mayGuard reports whether guards can replace some of a job's known operations.
func (c *Coordinator) mayGuard(j *Job) bool {
	return c.o.SingleEntry && slices.ContainsFunc(j.Ops, guard.Replaces)
}

// unguardedKeys returns the keys of a job that must share a partition if guards replace its preconditions.
func unguardedKeys(j *Job) [][]byte {
	return targetKeys(slices.DeleteFunc(slices.Clone(j.Ops), guard.Replaces), j.Watches)
}

// guarded commits the job as an op.Multi with guards.
func (x *execution) guarded(ctx context.Context) error {
	home := op.Key(x.unguarded[0])
	facts, id := x.c.router.Facts(), x.c.router.Partition(home)
	foreign := func(n op.Name) bool { return x.c.router.Partition(n) != id }
	for range guardedAttempts {
		ops, unknown := facts.Substitute(x.job.Ops, home, foreign)
		if len(unknown) > 0 {
			if failed, err := x.probe(ctx, unknown); failed || err != nil {
				return err
			}
			ops, unknown = facts.Substitute(x.job.Ops, home, foreign)
		}
		if len(unknown) > 0 {
			break
		}
		if err := x.entry(ctx, ops); err != errGuardRefused {
			return err
		}
		facts.Forget(x.job.Ops, ops)
	}
	x.c.stats.fallbacks.Add(1)
	return errDeclined
}

// probe runs the job's preconditions on the locks and leases of those at some indexes, so that the router learns them.
// It reports whether a false one has decided the job, whose outcome it has then set.
func (x *execution) probe(ctx context.Context, unknown []int) (failed bool, err error) {
	groups := preconditionGroups(x.job.Ops, unknown)
	probes := make([]op.Op, len(groups))
	for i, group := range groups {
		m := new(op.Multi)
		for _, at := range group {
			m.Ops = append(m.Ops, guard.Probe(x.job.Ops[at]))
		}
		probes[i] = m
	}
	out := x.c.router.Do(router.WithMeter(ctx, nil), probes)
	for i := range out {
		if errors.Is(out[i].Err, router.ErrUncertain) {
			return false, errNotChecked
		}
		if out[i].Err != nil {
			return false, out[i].Err
		}
	}
	// A watch or another precondition could be false as well, and the next path decides which of them is reported.
	probed := groups[0]
	others := len(x.job.Watches) + countPreconditions(x.job.Ops) - len(probed)
	if others > 0 || out[0].Status != op.OK || out[0].Done {
		return false, nil
	}
	results := make([]op.Result, len(x.job.Ops))
	for i, res := range out[0].Sub {
		if at := probed[i]; res.Status != op.NotHeld || op.IsAssertion(x.job.Ops[at]) { // The probe of IFHELD is an assertion.
			results[at] = res
		}
	}
	x.out = Outcome{Results: results}
	return true, nil
}

func countPreconditions(ops []op.Op) (n int) {
	for _, o := range ops {
		if op.Is(o, op.Precondition) {
			n++
		}
	}
	return n
}

// preconditionGroups returns, for each lock or lease of the preconditions at some indexes, the indexes of all
// preconditions on it.
func preconditionGroups(ops []op.Op, indexes []int) (groups [][]int) {
	groupOf := map[string]int{}
	for _, at := range indexes {
		name := keyOf(ops[at].Target())
		if _, ok := groupOf[name]; !ok {
			groupOf[name] = len(groups)
			groups = append(groups, nil)
		}
	}
	for at, o := range ops {
		if !guard.Replaces(o) {
			continue
		}
		if i, ok := groupOf[keyOf(o.Target())]; ok {
			groups[i] = append(groups[i], at)
		}
	}
	return groups
}
