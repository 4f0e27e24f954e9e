package kvcopy

import (
	"context"
	"fmt"
	"slices"

	"kahuna/client"
	"kahuna/internal/app/remote"
	"kahuna/internal/op"
)

// plan reads in a transaction that has begun at a timestamp, and returns the commands that it must write.
type plan func(ctx context.Context, at op.Timestamp) (writes [][]string, err error)

// transact runs a plan and its writes in one transaction, and repeats that after a conflict or a server failure.
// A plan must derive its writes from what it reads, because an attempt with an unknown outcome may have committed.
// inDoubt is called after such an attempt. If its commit is still on the way, at most one of the two succeeds.
func (im *importer) transact(ctx context.Context, p plan, inDoubt func()) error {
	mode := "OPTIMISTIC"
	err := im.conn.Repeat(ctx, func(ctx context.Context) error {
		for {
			err := im.attempt(ctx, mode, p, inDoubt)
			if !remote.HasPrefix(err, "CONFLICT") || ctx.Err() != nil {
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
	return err
}

// attempt is transact without retries. It checks the reply to every write before it commits, which MULTI would not allow.
// A dry run needs no transaction, so it works for a user who may only read.
func (im *importer) attempt(ctx context.Context, mode string, p plan, inDoubt func()) error {
	start := begin(im.conn, mode)
	if im.DryRun {
		start = []string{"TIMESTAMP"}
	}
	replies, err := im.conn.Send(ctx, slices.Concat([][]string{start}, im.assertions())...)
	if err != nil {
		return err
	}
	writes, err := p(ctx, op.Timestamp(replies[0].Int))
	if err != nil || im.DryRun {
		return err
	}
	if len(writes) == 0 {
		_, err := im.conn.Client.Do(ctx, "ROLLBACK")
		return err
	}
	if _, err := im.conn.Send(ctx, writes...); err != nil {
		return err
	}
	_, err = im.conn.Client.Do(ctx, "COMMIT")
	switch {
	case err == nil:
		im.report.MayHaveWritten = true
	case client.Uncertain(err):
		im.report.MayHaveWritten, im.report.InDoubt = true, true
		inDoubt()
	}
	return err
}

func (im *importer) assertions() (commands [][]string) {
	for _, f := range im.Fences {
		commands = append(commands, []string{"LOCKASSERT", f.Lock, fmt.Sprint(f.Token)})
	}
	return commands
}
