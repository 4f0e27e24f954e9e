package kvcopy

import (
	"context"
	"strconv"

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

// The highest values of the settings name-bytes-max and value-bytes-max.
const (
	nameBytesMax  = 8 << 10
	valueBytesMax = 4 << 20
)

// Outcome is what an import does with a key of the file.
type Outcome int

// The outcomes. Only Created and Changed write.
const (
	Unchanged Outcome = iota
	Created
	Changed
	Expired // The expiry time in the file has passed.
	Leased  // The key exists and is on a lease.
	Kept    // The key exists and differs, and the import has IfMissing.
	outcomes
)

func (o Outcome) writes() bool { return o == Created || o == Changed }

// Fence is a hold of a lock that must exist at every commit.
type Fence struct {
	Lock  string
	Token int64
}

// ImportOptions configure an import.
type ImportOptions struct {
	remote.Server
	DryRun bool
	// IfMissing leaves every existing key alone.
	IfMissing bool
	Fences    []Fence
	// Done is called for each key once its outcome is final. Its error ends the import.
	Done func(key string, o Outcome) error
}

// ImportReport counts the keys of an import.
type ImportReport struct {
	Keys [outcomes]kvfile.Tally
	// MayHaveWritten is false only if it is certain that the import has changed nothing.
	MayHaveWritten bool
	// InDoubt is set if the import has ended without the result of its last commit.
	InDoubt bool
}

// SizeError means that the file has a name or value that the server would refuse.
type SizeError struct{ error }

// importer is one run of Import.
type importer struct {
	ImportOptions
	conn   *remote.Conn
	file   *kvfile.File
	report ImportReport
	budget *budget
}

// budget is the cost of a batch. It adapts to the server's limits, which not every user may read.
type budget struct {
	cost, costMax int
	// successes counts the batches since the cost has changed.
	successes int
}

func newBudget(costMax int) *budget { return &budget{cost: costMax, costMax: costMax} }

// Import writes the keys of a file that differ from those in the server. Each key changes atomically.
func Import(ctx context.Context, o ImportOptions, file *kvfile.File) (ImportReport, error) {
	im := &importer{ImportOptions: o, conn: remote.New(o.Server), file: file, budget: newBudget(batchCostMax)}
	defer im.conn.Close()
	err := im.checkSizes(ctx)
	if err == nil {
		err = im.run(ctx)
	}
	return im.report, err
}

// checkSizes compares the file with the server's limits, or with their highest values if the user may not read them.
func (im *importer) checkSizes(ctx context.Context) error {
	settings, err := im.conn.Do(ctx, "CONFIG", "GET", "name-bytes-max", "value-bytes-max")
	if err != nil && !remote.HasPrefix(err, "NOPERM") {
		return err
	}
	limit := func(name string, highest int) int {
		if setting := settings.Field(name); setting != nil {
			if n, err := strconv.Atoi(setting.Text); err == nil {
				return n
			}
		}
		return highest
	}
	if err := im.file.CheckSizes(limit("name-bytes-max", nameBytesMax), limit("value-bytes-max", valueBytesMax)); err != nil {
		return SizeError{err}
	}
	return nil
}

func (im *importer) run(ctx context.Context) error {
	reader := entryReader{cursor: im.file.At(0)}
	var pending []*entry
	for {
		for cost := totalCost(pending); len(pending) < batchKeysMax && cost < im.budget.cost; {
			e, err := reader.next()
			if err != nil {
				return err
			}
			if e == nil {
				break
			}
			pending = append(pending, e)
			cost += e.cost
		}
		if len(pending) == 0 {
			return nil
		}
		n, err := im.importFirst(ctx, pending)
		if err != nil {
			return err
		}
		for _, e := range pending[:n] {
			if e.outcome == Unchanged { // An earlier attempt may be the reason.
				e.outcome = e.inDoubt
			}
			im.report.Keys[e.outcome].Add(e.Key)
			if err := im.Done(e.Key, e.outcome); err != nil {
				return err
			}
		}
		clear(pending[:n])
		pending = pending[n:]
	}
}

func totalCost(entries []*entry) (cost int) {
	for _, e := range entries {
		cost += e.cost
	}
	return cost
}

// importFirst imports some of the first entries, and returns their number. That is 0 if it has reduced the budget.
func (im *importer) importFirst(ctx context.Context, pending []*entry) (int, error) {
	first := pending[0]
	if first.Type != kvfile.String && first.cost > im.budget.cost {
		return 1, first.explain(im.importLarge(ctx, first))
	}
	batch := pending[:fitting(pending, func(e *entry) int { return e.cost }, im.budget.cost)]
	err := im.importBatch(ctx, batch)
	divisible := len(batch) > 1 || len(first.elements) > 1
	switch {
	case err == nil:
		im.budget.grow()
		return len(batch), nil
	case tooLarge(err) && divisible: // If one key is the cause, the division ends at that key.
		im.budget.shrink(totalCost(batch))
		return 0, nil
	case len(batch) == 1:
		return 0, first.explain(err)
	}
	return 0, err
}

// explain adds the line and the key to an error that is not nil.
func (e *entry) explain(err error) error {
	if err == nil {
		return nil
	}
	return e.Errorf("%w", err)
}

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

// decide sets the outcome of e. existing is nil if the key does not exist, and equal says whether it has the same
// type, value and expiry time. now is the cluster time in Unix milliseconds.
func (im *importer) decide(e *entry, now int64, existing *stored, equal bool) {
	switch {
	case e.ExpireAt != 0 && e.ExpireAt <= now:
		e.outcome = Expired
	case existing == nil:
		e.outcome = Created
	case equal && !existing.leased:
		e.outcome = Unchanged
	case im.IfMissing:
		e.outcome = Kept
	case existing.leased: // A write would detach the key, which would then outlive its holder.
		e.outcome = Leased
	default:
		e.outcome = Changed
	}
}
