package kvcopy

import (
	"context"
	"fmt"
	"strconv"

	"kahuna/internal/app/kvfile"
	"kahuna/internal/app/remote"
	"kahuna/internal/base/text"
	"kahuna/internal/op"
)

// Outcome is what an import does with a key of the file.
type Outcome int

// The outcomes. Only Created, Changed and Deleted write.
const (
	Unchanged Outcome = iota
	Created
	Changed
	Deleted // The import replaces a prefix, and the file lacks the key.
	Expired // The expiry time in the file has passed.
	Leased  // The key exists and is on a lease.
	Kept    // The key exists and differs, and the import has IfMissing, or has a stream for it and no Replace.
	outcomes
)

func (o Outcome) writes() bool { return o == Created || o == Changed || o == Deleted }

// Fence is a hold of a lock that must exist at every commit.
type Fence struct {
	Lock  string
	Token int64
}

// ImportOptions configure an import.
type ImportOptions struct {
	remote.Server
	DryRun bool
	// Diff makes a dry run pass the differences to Done.
	Diff bool
	// IfMissing leaves every existing key alone.
	IfMissing bool
	// Replace, unless it is empty, is the prefix whose keys become equal to the file. It must cover all keys of the file.
	Replace string
	// Base, unless it is nil, has what each key, and the settings of each sequence, must be before the import writes it.
	Base   *kvfile.File
	Fences []Fence
	// Done is called for each key once its outcome is final. Its error ends the import.
	Done func(key string, o Outcome, diff string) error
	// Progress reports how many keys the import has "compared", or "wrote" in batches.
	Progress func(verb string, keys, total int)
	// Divided is called with the reason before the import writes in several transactions.
	Divided func(reason error)
	// costMax replaces transaction-bytes-max in tests.
	costMax int
}

// ImportReport counts the keys of an import.
type ImportReport struct {
	Keys [outcomes]kvfile.Tally
	// MayHaveWritten is false only if it is certain that the import has changed nothing.
	MayHaveWritten bool
	// Before is a timestamp shortly before the first commit that may have happened, or 0.
	Before op.Timestamp
	// InDoubt is set if the import has ended without the result of its last commit.
	InDoubt bool
	// Unchecked is set if the import has not checked the permission to write in advance.
	Unchecked bool
}

// InvalidError means that the server would refuse a part of the file.
type InvalidError struct{ error }

// DriftError has the keys that the import would write, and that differ from ImportOptions.Base.
type DriftError []string

func (e DriftError) Error() string { return text.Count(len(e), "key") + " changed since the base file" }

func driftedKeys(entries []*entry) (keys []string) {
	for _, e := range entries {
		if e.drifted {
			keys = append(keys, e.Key)
		}
	}
	return keys
}

// importer is one run of Import.
type importer struct {
	ImportOptions
	// reader reads large collections and streams in their own transactions, while conn may have one open.
	conn, reader *remote.Conn
	file         *kvfile.File
	report       ImportReport
	budget       *budget
	// base and baseSequences have the keys and the sequences of Base.
	base          map[string]*entry
	baseSequences map[string]*op.SeqState
	// tree is nil unless the import replaces a prefix.
	tree *tree
	// probes says whether checkPermission applies, and is nil before its first call.
	probes        *bool
	inTransaction bool

	// differing has the positions of the entries that the survey has found to differ, and cost is their sum.
	differing []kvfile.Position
	cost      int
	// changes has these entries, if they fit into a transaction.
	changes []*entry
	drifted []string
}

// Import compares a file with the server, and writes the differences in one transaction. If they do not fit, and neither
// Replace nor Base requires that, it writes them in batches.
func Import(ctx context.Context, o ImportOptions, file *kvfile.File) (ImportReport, error) {
	im := &importer{ImportOptions: o, conn: remote.New(o.Server), reader: remote.New(o.Server), file: file, budget: newBudget(batchCostMax)}
	defer im.conn.Close()
	defer im.reader.Close()
	for _, step := range []func(context.Context) error{im.checkSizes, im.loadBase, im.survey, im.apply} {
		if err := step(ctx); err != nil {
			return im.report, err
		}
	}
	return im.report, nil
}

// checkSizes compares the file with the server's limits, or with their highest values if the user may not read them.
func (im *importer) checkSizes(ctx context.Context) error {
	settings, err := im.conn.Do(ctx, "CONFIG", "GET", "name-bytes-max", "value-bytes-max", "transaction-bytes-max")
	if err != nil && !remote.HasPrefix(err, "NOPERM") {
		return err
	}
	limit := func(name string, otherwise int) int {
		if setting := settings.Field(name); setting != nil {
			if n, err := strconv.Atoi(setting.Text); err == nil {
				return n
			}
		}
		return otherwise
	}
	if im.costMax == 0 {
		im.costMax = limit("transaction-bytes-max", transactionBytesDefault)
	}
	if err := im.file.CheckSizes(limit("name-bytes-max", nameBytesMax), limit("value-bytes-max", valueBytesMax)); err != nil {
		return InvalidError{err}
	}
	return nil
}

func (im *importer) loadBase(context.Context) error {
	if im.Base == nil {
		return nil
	}
	im.base, im.baseSequences = map[string]*entry{}, map[string]*op.SeqState{}
	return eachEntry(im.Base, func(e *entry) error {
		if e.Type == kvfile.Sequence {
			im.baseSequences[e.Key] = new(parseSequence(e.Element))
		} else {
			im.base[e.Key] = e
		}
		return nil
	})
}

func (im *importer) mustBeAtomic() bool { return im.Replace != "" || im.Base != nil }

// apply writes what the survey has found.
func (im *importer) apply(ctx context.Context) error {
	err := im.checkFit()
	switch {
	case len(im.drifted) > 0:
		return DriftError(im.drifted)
	case err != nil && im.mustBeAtomic():
		return InvalidError{fmt.Errorf("%w; apply it in parts", err)}
	case err != nil:
	case im.DryRun || im.tree == nil && len(im.changes) == 0:
		return nil
	default:
		err = im.commitAll(ctx)
		if err == nil || im.mustBeAtomic() || !batchesMayHelp(err) {
			return err
		}
	}
	if len(im.differing) > 1 {
		im.Divided(err)
	}
	if im.DryRun {
		return nil
	}
	return im.importInBatches(ctx)
}

// commitAll writes all differences in one transaction.
func (im *importer) commitAll(ctx context.Context) error {
	if im.tree != nil {
		if err := im.replaceTree(ctx); err != nil {
			return err
		}
		return im.finish(im.tree.entries...)
	}
	conflictsMax := longConflictsMax
	if len(im.changes) <= batchKeysMax && im.cost <= batchCostMax {
		conflictsMax = 0
	}
	if err := im.importBatch(ctx, im.changes, conflictsMax); err != nil {
		return err
	}
	return im.finish(im.changes...)
}

// batchesMayHelp reports whether a transaction has failed for its total size.
func batchesMayHelp(err error) bool {
	return remote.TooLarge(err) && !elementError.MatchString(err.Error())
}

// finish counts entries whose outcomes are final.
func (im *importer) finish(entries ...*entry) error {
	for _, e := range entries {
		if e.outcome == Unchanged { // An earlier attempt may be the reason.
			e.outcome = e.inDoubt
		}
		if e.Type == "" && e.outcome != Deleted {
			continue
		}
		im.report.Keys[e.outcome].Add(e.Key)
		if err := im.Done(e.Key, e.outcome, e.diff); err != nil {
			return err
		}
		e.diff = ""
	}
	return nil
}
