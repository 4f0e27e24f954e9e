package kvcopy

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"kahuna/internal/app/remote"
	"kahuna/internal/op"
)

// stagingTTL is how long the staging key of a killed import remains.
const stagingTTL = 10 * time.Minute

// scatteredCostMax is the cost of a batch of scattered elements. Such a batch rewrites most of the pages that the earlier
// ones have written, so it should be as large as the default transaction-bytes-max allows. Sorting is no remedy: a hash
// keeps the order of insertion, and a sorted set has one tree by member and one by score.
const scatteredCostMax = 32 << 20

var errStagingGone = errors.New("another client has deleted the import's temporary key, or it has expired")

// staging is a temporary key in which the import builds a collection that is too large for one transaction. A rename
// then replaces the old value at once. The name extends that of the collection, so that the same ACL patterns
// and hash tag apply.
type staging struct {
	*importer
	entry *entry
	key   string
	// exists is set once a batch has created the key.
	exists bool
	budget *budget
	// pending has the groups of commands that are not written yet, and cost is their sum.
	pending [][][]string
	cost    int
}

func stagingKey(e *entry) string { return e.Key + ".kahuna-import-" + rand.Text()[:10] }

// importLarge writes a collection that differs, and that costs more than a batch.
func (im *importer) importLarge(ctx context.Context, e *entry) error {
	s := &staging{importer: im, entry: e, key: stagingKey(e), budget: im.budget}
	if e.scattered {
		s.budget = newBudget(scatteredCostMax)
	}
	err := im.build(e, s.key, func(commands ...[]string) error {
		s.pending = append(s.pending, commands)
		s.cost += groupCost(commands)
		return s.flush(ctx, false)
	})
	if err == nil {
		err = s.flush(ctx, true)
	}
	if err == nil {
		err = s.rename(ctx)
	}
	if err != nil || !e.outcome.writes() {
		cleanUp(ctx, im.conn, "DEL", s.key)
	}
	return err
}

func groupCost(commands [][]string) int { return sum(commands, commandCost) }

// flush writes the pending commands that fill a batch, or all of them.
func (s *staging) flush(ctx context.Context, all bool) error {
	for len(s.pending) > 0 && (all || s.cost > s.budget.cost) {
		batch := s.pending[:fitting(s.pending, groupCost, s.budget.cost)]
		cost := sum(batch, groupCost)
		err := s.add(ctx, slices.Concat(batch...))
		if remote.TooLarge(err) && len(batch) > 1 {
			s.budget.shrink(cost)
			continue
		}
		// On a slow link, a batch of scattered elements can exceed the timeout. It may have committed, but adding
		// the same fields or members again changes nothing.
		if ordinary := s.importer.budget; err != nil && s.budget != ordinary {
			s.budget = ordinary
			continue
		}
		if err != nil {
			return err
		}
		s.budget.grow()
		s.pending, s.cost = s.pending[len(batch):], s.cost-cost
		s.exists = true
	}
	return nil
}

// add runs commands. Each batch raises the expiry time of the key, which thus shows whether an earlier attempt has done that.
func (s *staging) add(ctx context.Context, commands [][]string) error {
	var before int64
	inDoubt := false
	plan := func(ctx context.Context, at op.Timestamp) (bool, error) {
		expiry, err := s.conn.Client.Do(ctx, "PEXPIRETIME", s.key)
		switch exists := expiry.Int > 0; {
		case err != nil:
			return false, err
		case !exists && s.exists:
			return false, errStagingGone
		case exists && inDoubt && expiry.Int != before:
			return false, nil
		}
		before = expiry.Int
		raised := max(before+1, at.UnixMilli()+stagingTTL.Milliseconds())
		_, err = s.conn.Send(ctx, append(commands, []string{"PEXPIREAT", s.key, fmt.Sprint(raised)})...)
		return true, err
	}
	return s.transact(ctx, transaction{plan: plan, inDoubt: func() { inDoubt = true }})
}

// rename replaces the collection. It decides again, because the key may have been written since the comparison.
func (s *staging) rename(ctx context.Context) error {
	e := s.entry
	plan := func(ctx context.Context, at op.Timestamp) (bool, error) {
		replies, err := s.conn.Send(ctx, []string{"EXISTS", s.key}, []string{"KGET", e.Key, "META"})
		switch {
		case err != nil:
			return false, err
		case replies[0].Int == 0 && e.inDoubt.writes():
			e.outcome = Unchanged
			return false, nil
		case replies[0].Int == 0:
			return false, errStagingGone
		}
		existing, err := parseStored(e.Key, at, &replies[1])
		if err != nil {
			return false, err
		}
		s.decide(e, at.UnixMilli(), existing, false)
		if !e.outcome.writes() {
			return false, nil
		}
		_, err = s.conn.Send(ctx, []string{"RENAME", s.key, e.Key}, e.expiryCommand())
		return true, err
	}
	return s.transact(ctx, transaction{plan: plan, inDoubt: func() { e.inDoubt = e.outcome }})
}
