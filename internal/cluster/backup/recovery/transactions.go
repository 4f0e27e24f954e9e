package recovery

import (
	"context"
	"slices"
	"time"

	"kahuna/internal/cluster/tso"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Timestamps increase along a log, and a transaction commits above all its prewrites. A replica
// whose last write is at or above a commit timestamp therefore has its part of that transaction, as
// versions or intents. For any other replica, the intents must be there.
//
// Reading all ranges at the earliest of their last writes would always be consistent. But a range
// may simply have been idle, and then every later write of the others would be lost for nothing. So
// the cut is placed only as early as the evidence requires:
//
//  1. It is below each committed transaction that is known to lack a part.
//  2. If a replica is known to lag, and the other logs do not reach back to its end, then
//     transactions that it lacks may have left no evidence. The cut is then at its end.
//
// If the evidence cannot show whether a replica was idle or lagged, the recovery fails with ErrUnverified.
// Options.WholeTransactions places the cut at the replica's end instead, and Options.AllowMissing
// keeps the later writes.

// replicationDelay is more than a running survivor usually lags.
const replicationDelay = 7 * time.Second

// stoppedEarlier returns how far the TSO bound of a survivor must trail the newest to show that the node
// stopped before the others.
func (o *Options) stoppedEarlier() time.Duration {
	return max(o.BoundAhead, tso.DefaultBoundAhead) + replicationDelay
}

// resolveTransactions sets the cut, and resolves all intents in the chosen replicas.
func (r *recovery) resolveTransactions(ctx context.Context) error {
	ev, err := collectEvidence(ctx, r.ranges)
	if err != nil {
		return err
	}
	// lagging has the timestamp after which a replica may lack transactions.
	lagging := map[*replica]op.Timestamp{}
	lags := func(rep *replica, after op.Timestamp) { lagging[rep] = earlier(lagging[rep], max(after, 1)) }
	margin := r.o.stoppedEarlier().Milliseconds()
	for rep := range ev.logFrom {
		if bound := rep.survivor.bound; !rep.complete && bound.Add(margin) < r.newestBound() {
			lags(rep, max(rep.state.Last, bound.Add(-margin)))
		}
	}
	for _, t := range ev.transactions {
		if t.committed == 0 {
			r.checkUndecided(ev, t, lags)
		} else if r.end = max(r.end, t.committed); !r.isWhole(t, lags) {
			r.cut = earlier(r.cut, t.before())
		}
	}
	for rep, after := range lagging {
		for other, from := range ev.logFrom {
			if other != rep && from > after {
				r.cut = earlier(r.cut, after)
			}
		}
	}
	r.findUnverified(ev)
	for id, t := range ev.transactions {
		if err := r.resolve(id, t); err != nil {
			return err
		}
	}
	return nil
}

// findUnverified finds the replicas that may lack their part of a transaction below the cut although
// no evidence shows it. It moves the cut to their ends or adds them to r.unverified.
func (r *recovery) findUnverified(ev *evidence) {
	for _, rg := range r.ranges.present() {
		end := max(rg.replica.state.Last, 1)
		if rg.replica.complete || r.cut > 0 && r.cut <= end || !ev.mayMiss(rg.replica) {
			continue
		}
		if r.o.WholeTransactions {
			r.cut = earlier(r.cut, end)
		} else {
			r.unverified = append(r.unverified, rg)
		}
	}
}

// mayMiss reports whether a transaction after a replica's last write may have written to it without
// leaving evidence of that. Either another log begins later, or a transaction does not list its keys.
func (ev *evidence) mayMiss(rep *replica) bool {
	for other, from := range ev.logFrom {
		if other != rep && from > rep.state.Last {
			return true
		}
	}
	for _, t := range ev.transactions {
		if t.committed > rep.state.Last && op.Unlisted(t.names) {
			return true
		}
	}
	return false
}

// earlier returns the smaller timestamp. An a of 0 means none.
func earlier(a, b op.Timestamp) op.Timestamp {
	if a == 0 {
		return b
	}
	return min(a, b)
}

func (r *recovery) newestBound() (bound op.Timestamp) {
	for _, s := range r.survivors {
		bound = max(bound, s.bound)
	}
	return bound
}

// isWhole reports whether all parts of a committed transaction survive, apart from those in missing
// ranges. It calls lags for each replica that lacks its part.
func (r *recovery) isWhole(t *transaction, lags func(*replica, op.Timestamp)) bool {
	// A commit at the end of the primary's log may never have reached a quorum.
	whole := !t.rolledBack
	check := func(n op.Name, present func() bool) {
		if rep := r.ranges.owner(n); rep != nil && rep.state.Last < t.committed && !present() {
			whole = false
			lags(rep, rep.state.Last)
		}
	}
	if t.primary.Space != 0 {
		check(t.primary, func() bool { return t.hasRecord })
	}
	if op.Unlisted(t.names) {
		return whole && !r.mayLackUnlisted(t)
	}
	for _, n := range t.names {
		check(n, func() bool { return slices.ContainsFunc(t.intents, func(i op.Intent) bool { return i.Name.Equal(n) }) })
	}
	return whole
}

// mayLackUnlisted reports whether a replica may lack intents of a transaction that is too large for
// its record to list them. Such a transaction is assumed to write to every range, unless all its
// surviving intents have been resolved.
func (r *recovery) mayLackUnlisted(t *transaction) bool {
	return len(t.intents) > 0 && slices.ContainsFunc(r.ranges.present(), func(rg *keyRange) bool {
		return !rg.replica.complete && rg.replica.state.Last < t.committed
	})
}

// checkUndecided calls lags for each intent of a transaction that may have committed without
// leaving evidence: one of its records is gone, and the log there does not reach back to the intent.
func (r *recovery) checkUndecided(ev *evidence, t *transaction, lags func(*replica, op.Timestamp)) {
	var anchors []op.Name
	switch {
	case t.rolledBack:
	case t.staging != nil:
		anchors = t.anchors[1:]
	case !t.hasRecord:
		anchors = []op.Name{t.primary}
	}
	for _, anchor := range anchors {
		for _, i := range t.intents {
			rep, other := r.ranges.owner(i.Name), r.ranges.owner(anchor)
			if !rep.complete && other != nil && ev.logFrom[other] > i.Prewritten {
				lags(rep, i.Prewritten)
			}
		}
	}
}

// resolve commits or removes the intents of a transaction. A commit above the cut is not read,
// except in sequences.
func (r *recovery) resolve(id op.TxnID, t *transaction) error {
	switch {
	case len(t.intents) == 0:
	case t.committed > 0 && (r.cut == 0 || t.committed <= r.cut):
		r.completed++
	default:
		r.aborted++
	}
	for _, i := range t.intents {
		rep := r.ranges.owner(i.Name)
		b := rep.survivor.store.NewBatch()
		_, err := mvcc.Writer{Batch: b, Version: rep.state.Version}.Resolve(i.Name, id, t.committed > 0, t.committed)
		if err == nil {
			err = b.Commit()
		}
		if b.Discard(); err != nil {
			return err
		}
	}
	return nil
}
