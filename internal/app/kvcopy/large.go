package kvcopy

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"kahuna/internal/app/kvfile"
	"kahuna/internal/op"
)

// stagingTTL is how long the staging key of a killed import remains.
const stagingTTL = 10 * time.Minute

// scatteredCostMax is the cost of a batch of scattered elements. Such a batch rewrites most of the pages that the earlier
// ones have written, so it should be as large as the default transaction-bytes-max allows. Sorting is no remedy: a hash
// keeps the order of insertion, and a sorted set has one tree by member and one by score.
const scatteredCostMax = 32 << 20

var errStagingChanged = errors.New("another client has changed the import's temporary key, or it has expired")

// staging is a temporary key in which the import builds a collection that is too large for one transaction. A rename
// then replaces the old value at once. The name extends that of the collection, so that the same ACL patterns
// and hash tag apply.
type staging struct {
	*importer
	entry *entry
	key   string
	// length is the number of elements that the key has.
	length int64
}

// importLarge compares and writes a collection that costs more than a batch.
func (im *importer) importLarge(ctx context.Context, e *entry) error {
	if err := im.compareLarge(ctx, e); err != nil {
		return err
	}
	if im.DryRun || !e.outcome.writes() {
		return nil
	}
	s := &staging{importer: im, entry: e, key: e.Key + ".kahuna-import-" + rand.Text()[:10]}
	err := s.fill(ctx)
	if err == nil {
		err = s.rename(ctx)
	}
	if err != nil || !e.outcome.writes() {
		cleanUp(ctx, im.conn, "DEL", s.key)
	}
	return err
}

func (im *importer) compareLarge(ctx context.Context, e *entry) error {
	var existing *stored
	var now op.Timestamp
	err := im.transact(ctx, func(ctx context.Context, at op.Timestamp) ([][]string, error) {
		replies, err := im.conn.Send(ctx, readAt(e.Key, at))
		if err == nil {
			now = at
			existing, err = parseStored(e.Key, at, &replies[0])
		}
		return nil, err
	}, nil)
	equal := false
	if err == nil && existing != nil {
		equal, err = im.equal(ctx, e, existing)
	}
	im.decide(e, now.UnixMilli(), existing, equal)
	return err
}

// fill writes all elements to the staging key.
func (s *staging) fill(ctx context.Context) error {
	budget := s.budget
	if s.entry.scattered {
		budget = newBudget(scatteredCostMax)
	}
	cursor := s.file.At(s.entry.position)
	var pending []kvfile.Element
	cost := 0
	for s.length < s.entry.digest.count {
		for s.length+int64(len(pending)) < s.entry.digest.count && cost < budget.cost {
			r, err := cursor.Next()
			if err != nil {
				return err
			}
			pending = append(pending, r.Element)
			cost += costOf(r.Element)
		}
		page := pending[:fitting(pending, costOf, budget.cost)]
		pageCost := 0
		for _, e := range page {
			pageCost += costOf(e)
		}
		err := s.add(ctx, page)
		if tooLarge(err) && len(page) > 1 {
			budget.shrink(pageCost)
			continue
		}
		if err != nil {
			return err
		}
		budget.grow()
		s.length += int64(len(page))
		pending, cost = pending[len(page):], cost-pageCost
	}
	return nil
}

// add appends a page. The length of the key shows whether an earlier attempt has done that.
func (s *staging) add(ctx context.Context, page []kvfile.Element) error {
	return s.transact(ctx, func(ctx context.Context, _ op.Timestamp) ([][]string, error) {
		length, err := s.conn.Client.Do(ctx, collections[s.entry.Type].length, s.key)
		switch {
		case err != nil:
			return nil, err
		case length.Int == s.length+int64(len(page)):
			return nil, nil
		case length.Int != s.length:
			return nil, errStagingChanged
		}
		return append(addCommands(s.entry.Type, s.key, page), []string{"PEXPIRE", s.key, fmt.Sprint(stagingTTL.Milliseconds())}), nil
	}, func() {})
}

// rename replaces the collection. It decides again, because the key may have been written since the comparison.
func (s *staging) rename(ctx context.Context) error {
	e := s.entry
	return s.transact(ctx, func(ctx context.Context, at op.Timestamp) ([][]string, error) {
		replies, err := s.conn.Send(ctx, []string{collections[e.Type].length, s.key}, []string{"KGET", e.Key, "META"})
		if err != nil {
			return nil, err
		}
		existing, err := parseStored(e.Key, at, &replies[1])
		switch length := replies[0].Int; {
		case err != nil:
			return nil, err
		case length == 0 && e.inDoubt.writes():
			e.outcome = Unchanged
			return nil, nil
		case length != s.length:
			return nil, errStagingChanged
		}
		s.decide(e, at.UnixMilli(), existing, false)
		if !e.outcome.writes() {
			return nil, nil
		}
		return [][]string{{"RENAME", s.key, e.Key}, e.expiryCommand()}, nil
	}, func() { e.inDoubt = e.outcome })
}
