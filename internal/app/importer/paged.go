package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"kahuna/client"
	"kahuna/internal/app/remote"
)

const (
	// Elements are written once they have pageBytes, or are pageElementsMax.
	pageBytes = 256 << 10
	// pagedAttempts is how often a collection is copied if it changes meanwhile.
	pagedAttempts = 3
)

var (
	// errChanged means that a collection changed at the source while it was read.
	errChanged = errors.New("the collection changed")
	// errTargetChanged means that a list or stream at the target has unexpected elements, because a
	// page was applied twice after a lost reply, or another client wrote it.
	errTargetChanged = errors.New("target: the key changed while it was written; stop its other writers and run the import again")
)

// copyPaged copies a large collection. It leaves no part of one that it skips.
func (c *copier) copyPaged(ctx context.Context, k *key) error {
	p := &pager{c: c, k: k}
	err := p.copy(ctx)
	for attempt := 1; attempt < pagedAttempts && (err == errChanged || err == errTargetChanged); attempt++ {
		err = p.copyAgain(ctx)
	}
	refused, isRefused := errors.AsType[*refusedError](err)
	switch {
	case isRefused:
		c.refused(k, refused)
		return p.discard(ctx)
	case errors.Is(err, errSourceChanged), errors.Is(err, ErrEviction): // The next pass may no longer find the key.
		return cmp.Or(p.discard(ctx), err)
	case err != nil && err != errChanged:
		return fmt.Errorf("key %.100q: %w", k.name, err)
	case p.pages == 0 || p.k.expired():
		c.report.skip(reasonGone, k.name)
		return p.discard(ctx)
	}
	c.copied(k, p.items, p.sample)
	if err == errChanged {
		c.report.Unstable.add(1, k.name)
		if k.dataType.byIndex {
			c.report.Failed++
		}
	}
	return nil
}

func (k *key) expired() bool { return k.expireAt > 0 && k.expireAt <= time.Now().UnixMilli() }

// pager copies one collection page by page.
type pager struct {
	c      *copier
	k      *key
	target targetState
	// The current attempt has written so many pages and items. sample holds the first items.
	pages, items int
	sample       []string
}

// targetState says what the target has of a collection.
type targetState int

const (
	untouched    targetState = iota
	maybeWritten             // every write has failed, possibly in part
	written
)

// discard deletes what the target has of the collection.
func (p *pager) discard(ctx context.Context) error {
	if p.target == untouched {
		return nil
	}
	_, err := p.c.target.transact(ctx, []string{"DEL", p.k.name})
	if _, refused := errors.AsType[*refusedError](err); refused && p.target == maybeWritten {
		return nil // The target has refused the first write too, for example for the name.
	}
	return err
}

// copy makes one attempt. WATCH detects a change at the source; if the source does not allow it,
// changes go unnoticed.
func (p *pager) copy(ctx context.Context) error {
	source := p.c.source
	if _, err := source.send(ctx, []string{"UNWATCH"}, []string{"WATCH", p.k.name}); err != nil {
		return err
	}
	watching := source.connections
	if err := p.k.dataType.copyPages(p, ctx); err != nil {
		return err
	}
	replies, err := source.send(ctx, []string{"MULTI"}, []string{"EXEC"})
	if err != nil {
		return err
	}
	// A busy server aborts the transaction without looking at the watched key.
	aborted := remote.HasPrefix(replies[1].Err(), "EXECABORT") && replies[0].Err() == nil && !strings.Contains(replies[1].Text, "NOPERM")
	if replies[1].Nil() || aborted || source.connections != watching {
		return errChanged
	}
	return nil
}

// copyAgain makes another attempt, unless the key is gone or has another type.
func (p *pager) copyAgain(ctx context.Context) error {
	p.pages, p.items = 0, 0
	now, err := p.c.describe(ctx, p.k.name)
	switch {
	case err != nil:
		return err
	case now[0].refusal != "":
		return &refusedError{"source", now[0].refusal}
	case now[0].typeName != p.k.typeName:
		return nil
	}
	p.k = now[0]
	return p.copy(ctx)
}

// copyElements is the copyPages function of the types that have a write function.
func (p *pager) copyElements(ctx context.Context) error {
	r := newReader(p.c.source, p.k)
	var items []string // They were read and not yet written.
	size := int64(0)
	for cursor := cursorFirst; cursor != cursorEnd && !p.k.expired(); p.c.progress() {
		page, next, err := r.read(ctx, cursor)
		if err != nil {
			return err
		}
		cursor = next
		items = append(items, texts(page)...)
		size += replySize(page)
		if cursor != cursorEnd && size < pageBytes && len(items) < pageElementsMax*p.k.dataType.perElement {
			continue
		}
		for len(items) > 0 {
			n := p.fitting(items)
			if err := p.write(ctx, items[:n]); err != nil {
				return err
			}
			items = items[n:]
		}
		size = 0
	}
	return nil
}

// transact writes a page.
func (p *pager) transact(ctx context.Context, commands [][]string) ([]client.Reply, error) {
	p.target = max(p.target, maybeWritten)
	results, err := p.c.target.transact(ctx, commands...)
	if err == nil {
		p.target = written
		p.pages++
	}
	return results, err
}

// fitting returns how many of the strings go into one command. That is at least one element.
func (p *pager) fitting(items []string) (n int) {
	per := p.k.dataType.perElement
	for bytes := 0; n+per <= len(items) && n < 2*per*pageElementsMax; n += per {
		bytes += bytesOf(items[n : n+per])
		if n > 0 && bytes > 2*pageBytes {
			break
		}
	}
	return max(n, 1)
}

// write adds items to the target's collection. If a repeated write would add them twice, it checks
// the length.
func (p *pager) write(ctx context.Context, items []string) error {
	first := p.pages == 0
	results, err := p.transact(ctx, p.k.dataType.write(p.k, items, first))
	if err != nil {
		return err
	}
	p.items += len(items)
	if first { // It has replaced the value, so it was safe to repeat.
		p.sample = items
	} else if p.k.dataType.appends && !p.k.expired() && results[0].Int != int64(p.items) {
		return errTargetChanged
	}
	return nil
}
