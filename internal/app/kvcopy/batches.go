package kvcopy

import (
	"context"

	"kahuna/internal/app/kvfile"
	"kahuna/internal/app/remote"
)

// A batch is one transaction, for which the other writes of its keys wait.
const (
	batchKeysMax = 500
	// batchCostMax is below the size up to which KGET returns a whole collection. So a stored collection that KGET
	// omits differs from any in a batch.
	batchCostMax = 1 << 20
	// growthBatches is the number of successful batches after which a reduced budget doubles.
	growthBatches = 16
)

// budget is the cost of a batch. It adapts to the server's limits, which not every user may read.
type budget struct {
	cost, costMax int
	// successes counts the batches since the cost has changed.
	successes int
}

func newBudget(costMax int) *budget { return &budget{cost: costMax, costMax: costMax} }

// shrink reduces the budget after the server has refused a cost.
func (b *budget) shrink(refused int) {
	b.cost = max(refused/2, 1)
	b.successes = 0
}

func (b *budget) grow() {
	b.successes++
	if b.successes == growthBatches {
		b.cost = min(2*b.cost, b.costMax)
		b.successes = 0
	}
}

// importInBatches writes the differing entries in several transactions. Each key changes atomically.
func (im *importer) importInBatches(ctx context.Context) error {
	var pending []*entry
	for rest := im.differing; len(rest)+len(pending) > 0; {
		for len(rest) > 0 && len(pending) < batchKeysMax {
			e, err := (&entryReader{cursor: im.file.At(rest[0])}).next()
			if err != nil {
				return err
			}
			pending, rest = append(pending, e), rest[1:]
		}
		n, err := im.importFirst(ctx, pending)
		if err == nil {
			err = im.finish(pending[:n]...)
		}
		if err != nil {
			return err
		}
		pending = pending[n:]
		im.Progress("wrote", len(im.differing)-len(rest)-len(pending), len(im.differing))
	}
	return nil
}

// importFirst imports some of the first entries, and returns their number. That is 0 if it has reduced the budget.
func (im *importer) importFirst(ctx context.Context, pending []*entry) (int, error) {
	first := pending[0]
	divisible := first.digest.count > 1 || first.Type == kvfile.Stream
	if divisible && first.cost > im.budget.cost {
		return 1, first.explain(im.importLarge(ctx, first))
	}
	batch := pending[:fitting(pending, entryCost, im.budget.cost)]
	err := im.importBatch(ctx, batch, 0)
	switch {
	case err == nil:
		im.budget.grow()
		return len(batch), nil
	case remote.TooLarge(err) && (divisible || len(batch) > 1): // If one key is the cause, the division ends at that key.
		im.budget.shrink(sum(batch, entryCost))
		return 0, nil
	}
	return 0, err
}
