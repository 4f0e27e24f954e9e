package data

import (
	"cmp"
	"context"
	"slices"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/cluster/wait"
	"kahuna/internal/op"
)

// blockedRead is an XREAD with BLOCK outside a transaction.
type blockedRead struct {
	*streamRead
	ops []op.Op // for the first read
}

func (b *blockedRead) readOrWait(ctx context.Context, c *command.Call, _ time.Time) (*command.Wait, error) {
	first, err := b.readFirst(ctx, c)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(first, wait.HasEntries) {
		return nil, writeStreams(c.W, b.ops, first)
	}
	var reads []wait.EntryRead
	var ops []op.Op
	for i, o := range b.ops {
		read := o.(*op.StreamRange)
		if string(b.ids[i]) == "$" {
			view, err := first[i].Stream()
			if err != nil {
				return nil, command.CorruptValue(err)
			}
			read = rangeAfter(read.Key, view.ID, b.count)
		}
		if len(read.Key) > 0 {
			reads, ops = append(reads, wait.EntryRead{Range: read, Seen: first[i].TS}), append(ops, read)
		}
	}
	var out []op.Outcome
	begin := func(ctx context.Context, done func(op.Outcome)) {
		c.KeyWaits.AwaitEntries(ctx, reads, func(got []op.Outcome, err error) {
			out = got
			done(op.Outcome{Err: err})
		})
	}
	finish := func(ctx context.Context, c *command.Call, waited op.Outcome) error {
		if err := cmp.Or(waited.Err, c.Limits.FirstError(ops, out), checkLateReply(ctx, c, out)); err != nil {
			return err
		}
		return writeStreams(c.W, ops, out)
	}
	return &command.Wait{Timeout: b.wait, Begin: begin, Finish: finish}, nil
}

func (b *blockedRead) readFirst(ctx context.Context, c *command.Call) (out []op.Outcome, err error) {
	if len(b.ops) == 1 {
		return c.All(ctx, b.ops)
	}
	return c.ReadAll(ctx, b.ops, c.Limits.FirstError)
}

// checkLateReply returns an error if the client may no longer read the results, or if they are too
// large.
func checkLateReply(ctx context.Context, c *command.Call, out []op.Outcome) error {
	size := 0
	for i := range out {
		size += len(out[i].Value)
	}
	if size == 0 {
		return nil
	}
	return cmp.Or(c.Host.Reauthorize(), c.GrowReply(ctx, size))
}

// blockedGroupRead is an XREADGROUP with BLOCK outside a transaction. Entries that are delivered
// while the client disconnects stay pending, as those of a lost reply do.
type blockedGroupRead struct {
	*streamRead
	ops    []op.Op
	reader consumer

	out []op.Outcome
	err error
}

func (b *blockedGroupRead) readOrWait(ctx context.Context, c *command.Call, received time.Time) (*command.Wait, error) {
	b.reader = consumer{client: c.Client, conn: ctx, received: received}
	block, err := c.KeyWaits.TryKeys(ctx, wait.KeyCommand{Keys: distinctNames(b.keys), Type: op.TypeStream, Group: b.group, Try: b.attempt})
	if block == nil {
		return nil, b.finish(ctx, c, op.Outcome{Err: err})
	}
	return &command.Wait{Timeout: b.wait, Begin: b.reader.begin(block), Finish: b.finish}, nil
}

func (b *blockedGroupRead) finish(_ context.Context, c *command.Call, waited op.Outcome) error {
	if err := cmp.Or(b.err, waited.Err); err != nil {
		return err
	}
	return writeStreams(c.W, b.ops, b.out)
}

// attempt implements wait.KeyCommand.Try. It takes nothing from a reserved stream, but still creates
// the consumer there.
func (b *blockedGroupRead) attempt(keys [][]byte, reserved []bool) wait.TryResult {
	result, err := b.reader.consume(func(ctx context.Context, c *command.Call) (wait.TryResult, error) {
		out, err := deliver(ctx, c, b.opsFor(keys, reserved))
		if err != nil {
			return wait.Complete, err
		}
		b.out = out
		switch {
		case slices.ContainsFunc(out, wait.HasEntries):
			return wait.Complete, nil
		case slices.ContainsFunc(out, func(out op.Outcome) bool { return out.Int > 0 }):
			return wait.Reserved, nil
		}
		return wait.Empty, nil
	})
	b.err = err
	return result
}

func (b *blockedGroupRead) opsFor(keys [][]byte, reserved []bool) []op.Op {
	isReserved := map[string]bool{}
	for i, name := range keys {
		isReserved[string(name)] = reserved[i]
	}
	ops := slices.Clone(b.ops)
	for i, key := range b.keys {
		if isReserved[string(key)] {
			ops[i] = &op.GroupRead{Key: key, Group: b.group, Consumer: b.consumer}
		}
	}
	return ops
}
