package kvcopy

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"kahuna/client"
	"kahuna/internal/app/remote"
	"kahuna/internal/op"
)

// longConflictsMax is the number of conflicts that ends a transaction which is larger than a batch. A writer waits only for
// transaction-writer-wait-ms, so it can make every attempt of a long transaction conflict.
const longConflictsMax = 20

// fetchBytesMax bounds the names of a command, so that it fits the lowest request-bytes-max.
const fetchBytesMax = 32 << 10

// transaction is the work of transact.
type transaction struct {
	// plan reads and writes in a transaction that has begun at a timestamp. It must derive its writes from what it
	// reads, because an attempt with an unknown outcome may have committed. If that commit is still on the way, at most
	// one of the two succeeds.
	plan func(ctx context.Context, at op.Timestamp) (wrote bool, err error)
	// inDoubt is called after such an attempt.
	inDoubt func()
	// conflictsMax is 0 for no limit.
	conflictsMax int
}

// transact runs a transaction, and repeats it after a conflict or a server failure.
func (im *importer) transact(ctx context.Context, t transaction) error {
	im.inTransaction = true
	defer func() { im.inTransaction = false }()
	mode, conflicts := "OPTIMISTIC", 0
	err := im.conn.Repeat(ctx, func(ctx context.Context) error {
		for {
			err := im.attempt(ctx, mode, t)
			if !remote.HasPrefix(err, "CONFLICT") || ctx.Err() != nil {
				return err
			}
			conflicts++
			if conflicts == t.conflictsMax {
				return err
			}
			mode = "PESSIMISTIC" // An optimistic transaction would keep conflicting with a busy writer.
			// A failed COMMIT has ended the transaction, so the reply may be an error.
			if _, err := im.conn.Client.Pipeline(ctx, []string{"ROLLBACK"}); err != nil {
				return err
			}
		}
	})
	if err == nil {
		im.report.InDoubt = false
	}
	gaveUp := remote.HasPrefix(err, "CONFLICT") || client.Unchanged(err) || client.Uncertain(err)
	if gaveUp && conflicts > 1 {
		return fmt.Errorf("other clients keep writing the keys, and have caused %d conflicts; import the busy keys separately: %w", conflicts, err)
	}
	return err
}

// attempt is transact without retries. It checks the reply to every write before it commits, which MULTI would not allow.
func (im *importer) attempt(ctx context.Context, mode string, t transaction) error {
	replies, err := im.conn.Send(ctx, slices.Concat([][]string{begin(im.conn, mode)}, im.assertions())...)
	if err != nil {
		return err
	}
	began := op.Timestamp(replies[0].Int)
	wrote, err := t.plan(ctx, began)
	if err != nil {
		return err
	}
	if !wrote {
		_, err := im.conn.Client.Do(ctx, "ROLLBACK")
		return err
	}
	committed, err := im.conn.Client.Do(ctx, "COMMIT")
	switch {
	case err == nil:
		im.report.MayHaveWritten = true
		im.report.Before = cmp.Or(im.report.Before, op.Timestamp(committed.Int)-1)
	case client.Uncertain(err):
		im.report.MayHaveWritten, im.report.InDoubt = true, true
		im.report.Before = cmp.Or(im.report.Before, began)
		t.inDoubt()
	}
	return err
}

// noteDoubt remembers the outcomes of an attempt that may have committed.
func noteDoubt(entries []*entry) {
	for _, e := range entries {
		if e.outcome.writes() {
			e.inDoubt = e.outcome
		}
	}
}

// importBatch compares and writes entries in one transaction. It takes the busy ones last, so that their writers have to
// wait only for the commit.
func (im *importer) importBatch(ctx context.Context, batch []*entry, conflictsMax int) error {
	plan := func(ctx context.Context, at op.Timestamp) (bool, error) {
		last := func(e *entry) bool { return e.busy && im.Base == nil } // A DriftError lists all keys.
		quiet, busy := filter(batch, func(e *entry) bool { return !last(e) }), filter(batch, last)
		wrote, err := im.update(ctx, at, quiet)
		if err != nil {
			return false, err
		}
		wroteBusy, err := im.update(ctx, at, busy)
		return wrote || wroteBusy, err
	}
	return im.transact(ctx, transaction{plan, func() { noteDoubt(batch) }, conflictsMax})
}

// update compares and writes entries in a transaction that has begun at a timestamp.
func (im *importer) update(ctx context.Context, at op.Timestamp, entries []*entry) (wrote bool, err error) {
	if err := im.fetch(ctx, entries); err != nil {
		return false, err
	}
	if err := im.compare(ctx, at, entries); err != nil {
		return false, err
	}
	return im.write(ctx, entries)
}

// fetch reads keys in a transaction, which fetches those of one command together and keeps them for its later commands.
func (im *importer) fetch(ctx context.Context, entries []*entry) error {
	for len(entries) > 0 {
		n := fitting(entries, func(e *entry) int { return len(e.Key) }, fetchBytesMax)
		n = min(n, batchKeysMax)
		exists := []string{"EXISTS"}
		for _, e := range entries[:n] {
			exists = append(exists, e.Key)
		}
		if _, err := im.conn.Client.Do(ctx, exists...); err != nil {
			return err
		}
		entries = entries[n:]
	}
	return nil
}

// write carries out the outcomes of entries in a transaction, unless a key has drifted.
func (im *importer) write(ctx context.Context, entries []*entry) (wrote bool, err error) {
	if drifted := driftedKeys(entries); len(drifted) > 0 {
		return false, DriftError(drifted)
	}
	if err := im.createSequences(ctx, entries); err != nil {
		return false, err
	}
	var p pipeline
	for _, e := range entries {
		if !e.outcome.writes() {
			continue
		}
		wrote = true
		err := im.replace(e, func(commands ...[]string) (err error) {
			p.add(e, commands...)
			if p.cost >= batchCostMax {
				_, err = p.send(ctx, im.conn)
				p = pipeline{}
			}
			return err
		})
		if err != nil {
			return false, err
		}
	}
	_, err = p.send(ctx, im.conn)
	return wrote, err
}

func (im *importer) assertions() (commands [][]string) {
	for _, f := range im.Fences {
		commands = append(commands, []string{"LOCKASSERT", f.Lock, fmt.Sprint(f.Token)})
	}
	return commands
}
