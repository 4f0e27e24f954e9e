package data

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"kahuna/commands/command"
	"kahuna/internal/base/memory"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

// workspace accounts for the memory of a command that computes its result from collections. The command
// reads them in chunks, and is charged only for the elements that it keeps.
type workspace struct {
	call  *command.Call
	held  int // what the connection held before the command
	bytes int // what the command keeps
}

// Limits of a chunk.
const chunkElementsMax, chunkBytesMax = 4096, 1 << 20

// scoredBytes is the memory of an op.Scored without its member.
const scoredBytes = 32

func newWorkspace(c *command.Call) *workspace { return &workspace{call: c, held: c.Memory.Held()} }

// keep returns a copy of an element, which does not keep its chunk in memory.
func (w *workspace) keep(m op.Scored) op.Scored {
	w.bytes += scoredBytes + len(m.Member)
	m.Member = bytes.Clone(m.Member)
	return m
}

// charge accounts for what the command keeps, and releases the results that it has read so far.
func (w *workspace) charge(ctx context.Context) error {
	c := w.call
	limit := 2 * c.Limits.ReplyBytes
	if w.bytes > limit {
		return resp.Error(fmt.Sprintf("ERR the command must hold too many elements at once (limit %d bytes, twice reply-bytes-max)", limit))
	}
	cachedPages := 0
	if c.InTxn {
		cachedPages = c.Limits.TransactionBytes / 2
	}
	c.Memory.ReleaseTo(w.held + w.bytes + cachedPages)
	return c.Memory.Reserve(ctx, memory.Reply, w.held+w.bytes)
}

// read returns the elements that an operation reads from a collection of a type.
func (w *workspace) read(ctx context.Context, o op.Op, typ op.Type) ([]op.Scored, *op.Result, error) {
	if err := w.charge(ctx); err != nil {
		return nil, nil, err
	}
	res, err := w.call.One(ctx, o)
	if err != nil {
		return nil, nil, err
	}
	elements, err := scoredElements(res, typ)
	return elements, res, err
}

// scoredElements returns the elements of a result. Those of a list or set have the score 1.
func scoredElements(res *op.Result, typ op.Type) ([]op.Scored, error) {
	all, err := elementsOf(res)
	if typ == op.TypeSortedSet {
		return scoredOf(all), err
	}
	return unscored(all), err
}

// memberReader reads a set or sorted set in chunks, in byte order of the members.
type memberReader struct {
	scan op.ScanElements // reads the next chunk
	done bool
}

func newMemberReader(key []byte, typ op.Type, count int) *memberReader {
	return &memberReader{scan: op.ScanElements{Key: key, Type: typ, Count: int64(count)}}
}

// next returns the next chunk, which is empty at the end.
func (r *memberReader) next(ctx context.Context, w *workspace) ([]op.Scored, error) {
	if r.done {
		return nil, nil
	}
	members, res, err := w.read(ctx, new(r.scan), r.scan.Type)
	if err != nil {
		return nil, err
	}
	r.done = res.Next == nil
	if !r.done {
		r.scan.From = res.Next.Name
	}
	slices.SortFunc(members, compareMembers) // A small sorted set comes in the order of its scores.
	return members, nil
}

func compareMembers(a, b op.Scored) int { return bytes.Compare(a.Member, b.Member) }
