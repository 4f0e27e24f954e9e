package data

import (
	"context"

	"kahuna/commands/command"
	"kahuna/internal/op"
)

// sortInput is the list, set or sorted set that SORT reads. A missing key is an empty one.
type sortInput struct {
	key    []byte
	typ    op.Type
	length int
	whole  []op.Scored // all elements of a small collection
	chunk  int         // the number of elements to read at once, or 0 for a small collection
}

// smallSortBytes is the size up to which the first read returns the whole collection.
const smallSortBytes = 16 << 10

func openSortInput(ctx context.Context, w *workspace, key []byte) (*sortInput, error) {
	c := w.call
	res, err := c.One(ctx, command.ReadValue(key, smallSortBytes))
	if err != nil || !res.Found {
		return &sortInput{}, err
	}
	in := &sortInput{key: key, typ: res.Key().Type}
	if in.typ != op.TypeList && in.typ != op.TypeSet && in.typ != op.TypeSortedSet {
		return nil, c.Limits.StatusError(op.WrongType, &op.ListRange{Key: key})
	}
	size := res.Key().OmittedBytes
	if size == 0 {
		in.whole, err = scoredElements(res, in.typ)
		in.length = len(in.whole)
		return in, err
	}
	res, err = c.One(ctx, &op.Length{Key: key, Type: in.typ})
	if err != nil {
		return nil, err
	}
	length := res.Collection().Len
	in.length, in.chunk = int(length), int(min(max(length*chunkBytesMax/size, 1), chunkElementsMax))
	return in, nil
}

// each passes the elements with the ranks in [from, to) to fn, in chunks. A set is in byte order.
func (in *sortInput) each(ctx context.Context, w *workspace, from, to int, fn func(chunk []op.Scored) error) error {
	if in.chunk == 0 {
		return fn(in.whole[from:to])
	}
	if in.typ == op.TypeSet {
		return in.eachMember(ctx, w, from, to, fn)
	}
	for ; from < to; from += in.chunk {
		start, stop := int64(from), int64(min(from+in.chunk, to)-1)
		var read op.Op = &op.ListRange{Key: in.key, Start: start, Stop: stop}
		if in.typ == op.TypeSortedSet {
			read = &op.SortedRange{Key: in.key, Range: op.Range{Min: op.Bound{Rank: start}, Max: op.Bound{Rank: stop}}}
		}
		chunk, _, err := w.read(ctx, read, in.typ)
		if err == nil {
			err = fn(chunk)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// eachMember is each for a set, which no operation reads by rank.
func (in *sortInput) eachMember(ctx context.Context, w *workspace, from, to int, fn func(chunk []op.Scored) error) error {
	reader := newMemberReader(in.key, in.typ, min(in.chunk, to))
	for at := 0; at < to && !reader.done; {
		chunk, err := reader.next(ctx, w)
		if err == nil && at+len(chunk) > from {
			err = fn(chunk[max(from-at, 0):min(to-at, len(chunk))])
		}
		if err != nil {
			return err
		}
		at += len(chunk)
	}
	return nil
}
