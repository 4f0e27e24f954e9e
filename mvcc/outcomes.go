package mvcc

import (
	"slices"

	"kahuna/internal/op"
)

// OutcomeChecker is a View that can decide a condition without waiting for the transactions whose intents it meets.
type OutcomeChecker interface {
	// InEveryOutcome reports whether a condition is true whichever of those transactions commit. It evaluates the
	// condition once for each combination, so the condition must read very few names. It may only read, and its reads
	// get no read intents.
	InEveryOutcome(condition func(View) (bool, error)) (bool, error)
}

// InEveryOutcome implements OutcomeChecker for an operation that has written nothing.
func (w *Working) InEveryOutcome(condition func(View) (bool, error)) (bool, error) {
	// An evaluation can add to v.txns, and thus to the combinations.
	for v := (&outcomeView{View: w, r: w.r}); v.committed < 1<<len(v.txns); v.committed++ {
		if ok, err := condition(v); err != nil || !ok {
			return false, err
		}
	}
	return true, nil
}

// outcomeView reads names as they would be if some transactions committed and the others aborted.
type outcomeView struct {
	View
	r         Reader
	txns      []op.TxnID // those whose intents Get has met
	committed uint       // bit i is set if txns[i] commits
}

// Get implements View.
func (v *outcomeView) Get(n op.Name) (Record, bool, error) {
	cur, _, err := load(v.r, n)
	if err == nil && cur.intent {
		cur, err = v.resolve(n, cur)
	}
	switch {
	case err != nil:
		return Record{}, false, err
	case cur.TS >= v.Now():
		return Record{}, false, ErrOrder
	case !cur.liveAt(v.Now()):
		return Record{Rev: cur.Rev}, false, nil
	}
	err = cur.loadValue(v.r, n)
	return cur.Record, err == nil, err
}

// resolve returns the version that a name with an intent has in this outcome. The prewrite timestamp stands for the
// commit timestamp.
func (v *outcomeView) resolve(n op.Name, cur stored) (stored, error) {
	i, err := loadIntent(v.r, n)
	if err != nil || i.format == readFormat || !v.commits(i.Txn) {
		return cur, err
	}
	write, err := i.lastWrite(v.r)
	return stored{Record: version(&write, cur, i.Prewritten)}, err
}

func (v *outcomeView) commits(txn op.TxnID) bool {
	if !slices.Contains(v.txns, txn) {
		v.txns = append(v.txns, txn)
	}
	return v.committed&(1<<slices.Index(v.txns, txn)) != 0
}

// lastWrite returns the write that becomes the current version if the intent commits.
func (i *intent) lastWrite(r Reader) (write op.Write, err error) {
	write = i.write
	if i.chunks > 0 {
		write.Value, err = readChunks(r, i.Name, i.Prewritten, i.chunks)
	}
	if err != nil || i.format != pipelinedFormat {
		return write, err
	}
	writes, err := op.DecodePipelinedWrites(write.Value)
	if err != nil || len(writes) == 0 {
		return op.Write{}, ErrDamaged
	}
	return writes[len(writes)-1].Write, nil
}
