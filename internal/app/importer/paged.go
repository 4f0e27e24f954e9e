package importer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"
)

const (
	// A page has about pageBytes. Its number of elements starts at firstPageElements and follows the
	// sizes found.
	pageBytes         = 256 << 10
	firstPageElements = 16
	pageElementsMax   = 2000
	// pagedAttempts is how often a collection is copied if it changes meanwhile.
	pagedAttempts = 3
)

var (
	// errChanged means that a collection changed at the source while it was read.
	errChanged = errors.New("the source changed")
	// errListLength means that a list at the target does not have the pushed elements, because a
	// page was applied twice after a lost reply, or another client wrote it.
	errListLength = errors.New("target: the list changed while it was written; stop its other writers and run the import again")
)

// refusedError is an error reply that concerns one key.
type refusedError struct{ role, text string }

func (e *refusedError) Error() string { return e.text }

// copyPaged copies a large collection. It leaves no part of one that it skips.
func (c *copier) copyPaged(ctx context.Context, k *key) error {
	p := &pager{c: c}
	for attempt := 1; ; attempt++ {
		p.k = k
		items, err := p.copy(ctx)
		var refused *refusedError
		switch {
		case errors.As(err, &refused):
			c.refused(refused.role, refused.text, k)
			return p.discard(ctx)
		case err != nil && err != errChanged && err != errListLength:
			return err
		case err == errListLength && attempt == pagedAttempts:
			return fmt.Errorf("%.100q: %w", k.name, err)
		case err == nil || attempt == pagedAttempts:
			if items == 0 || k.expired() {
				c.report.skip(reasonGone, 1, k.name)
				return p.discard(ctx)
			}
			if c.copied(k, items); err != nil {
				c.report.Unstable.add(1, k.name)
			}
			return nil
		}
		now, err := c.describe(ctx, k.name)
		if err != nil {
			return err
		}
		if now[0].kind != k.kind {
			c.report.skip(reasonGone, 1, k.name)
			return p.discard(ctx)
		}
		k = now[0]
	}
}

func (k *key) expired() bool { return k.expireAt > 0 && k.expireAt <= time.Now().UnixMilli() }

// pager copies one collection page by page.
type pager struct {
	c       *copier
	k       *key
	written bool // the target has part of the collection
}

// discard deletes what the target has of the collection.
func (p *pager) discard(ctx context.Context) (err error) {
	if p.written {
		_, err = p.c.target.do(ctx, "DEL", p.k.name)
	}
	return err
}

// copy makes one attempt and returns the number of strings written. WATCH detects a change at the
// source; if the source does not allow it, changes go unnoticed.
func (p *pager) copy(ctx context.Context) (copied int, err error) {
	source := p.c.source
	if _, err := source.send(ctx, []string{"UNWATCH"}, []string{"WATCH", p.k.name}); err != nil {
		return 0, err
	}
	for cursor, count := "0", firstPageElements; cursor != "" && !p.k.expired(); p.c.progress() {
		var items []string
		if items, cursor, err = p.read(ctx, cursor, count); err != nil {
			return 0, err
		}
		size := 1
		for len(items) > 0 {
			n, bytes := p.fitting(items)
			if err := p.write(ctx, items[:n], copied); err != nil {
				return 0, err
			}
			items, copied, size = items[n:], copied+n, size+bytes
		}
		count = max(min(count*pageBytes/size, 8*count, pageElementsMax), 1)
	}
	replies, err := source.send(ctx, []string{"MULTI"}, []string{"EXEC"})
	if err == nil && replies[1].Nil() {
		err = errChanged
	}
	return copied, err
}

// read returns a page and the cursor of the next one, which is "" after the last.
func (p *pager) read(ctx context.Context, cursor string, count int) (items []string, next string, err error) {
	kind := kinds[p.k.kind]
	command := []string{kind.scan, p.k.name, cursor, "COUNT", strconv.Itoa(count)}
	first, _ := strconv.Atoi(cursor)
	if kind.scan == "" {
		command = slices.Concat(kind.whole[:1], []string{p.k.name, cursor, strconv.Itoa(first + count - 1)}, kind.whole[3:])
	}
	replies, err := p.c.source.send(ctx, command)
	switch {
	case err != nil:
		return nil, "", err
	case replies[0].Err() != nil:
		return nil, "", &refusedError{"source", replies[0].Text}
	case kind.scan != "":
		if next, items, err = scanPage(replies[0]); next == "0" {
			next = ""
		}
		return items, next, err
	}
	if items = texts(replies[0]); len(items) == count*kind.perItem {
		next = strconv.Itoa(first + count)
	}
	return items, next, nil
}

// fitting returns how many of the strings go into one command, and their size. That is at least one
// element. A scan may return more than it was asked for.
func (p *pager) fitting(items []string) (n, bytes int) {
	per := kinds[p.k.kind].perItem
	for ; n+per <= len(items) && n < per*pageElementsMax; n += per {
		size := len(items[n]) + (per-1)*len(items[n+per-1])
		if n > 0 && bytes+size > 2*pageBytes {
			break
		}
		bytes += size
	}
	return max(n, 1), bytes
}

// write adds items to the target's collection, which has received before strings so far. Only a push
// is not safe to repeat, so the length of a list is checked.
func (p *pager) write(ctx context.Context, items []string, before int) error {
	commands := p.k.writes(items, before == 0)
	p.written = true
	results, refusal, err := p.c.transact(ctx, commands)
	switch {
	case err != nil:
		return err
	case refusal != "":
		return &refusedError{"target", refusal}
	}
	push := slices.IndexFunc(commands, func(args []string) bool { return args[0] == "RPUSH" })
	if push >= 0 && !p.k.expired() && (push >= len(results) || results[push].Int != int64(before+len(items))) {
		return errListLength
	}
	return nil
}
