package importer

import (
	"context"
	_ "embed"
	"slices"
	"strconv"

	"kahuna/client"
)

const (
	// A page has at most pageElementsMax elements.
	pageElementsMax = 2000
	// scriptChunkMax is the number of elements that the script reads with one command, except in a long list.
	scriptChunkMax = 16
	// Redis walks a list up to the first element of each command. A command therefore reads 1/listChunkShare of
	// the elements so far, or else the walks would take quadratic time.
	listChunkShare = 16
	// A scan returns elements in random order. If a page is 1/sampleShare of the elements seen so far,
	// the chance that it has n elements that are larger than all of those is about (1+sampleShare)^-n.
	sampleShare = 4
)

// Cursors of a reader. cursorTooLarge is the script's reply for an element that Kahuna cannot hold.
const (
	cursorFirst    = "0"
	cursorEnd      = ""
	cursorTooLarge = "too large"
)

//go:embed reader.lua
var readerScript string

// evalCommands are the commands that can run the script, in order of preference.
var evalCommands = []string{"EVAL_RO", "EVAL"}

// reader reads a collection in pages whose replies fit into source.replyBytes.
//
// No command of Redis limits a reply by its size, and earlier elements of a list, sorted set or stream say
// nothing about later ones. So a script measures each page at the source. If the source runs no scripts,
// the reader asks for so few elements that they fit even if they are very large.
type reader struct {
	source *source
	k      *key
	last   string // the last ID to read of a stream
	count  int    // the number of elements that should fill the next page
	// elements and bytes count what was read.
	elements, bytes int64
}

func newReader(s *source, k *key) *reader {
	return &reader{source: s, k: k, count: scriptChunkMax}
}

// read returns the items from a cursor on, and the cursor of the next page. The cursor of a stream is an
// ID, and the caller derives the next one.
func (r *reader) read(ctx context.Context, cursor string) (items client.Reply, next string, err error) {
	t := r.k.dataType
	refusals := r.source.scriptRefusals[t]
	for ; refusals < len(evalCommands); refusals++ {
		replies, err := r.source.send(ctx, []string{evalCommands[refusals], readerScript, "1", r.k.name, t.page, cursor, r.last,
			strconv.Itoa(r.count), strconv.Itoa(r.chunk()), decimal(r.source.replyBytes()), decimal(stringBytesMax)})
		if err != nil {
			return items, "", err
		}
		if len(replies[0].Parts) == 2 {
			r.source.scriptRefusals[t] = refusals
			return r.accept(replies[0])
		}
	}
	page, err := r.readUnmeasured(ctx, cursor)
	if err != nil { // The script has failed because of this key, and may work for others.
		return items, "", err
	}
	r.source.scriptRefusals[t] = refusals
	return r.accept(page)
}

// chunk returns the number of elements that the script reads with one command.
func (r *reader) chunk() int {
	n := scriptChunkMax
	if r.k.dataType.page == "LRANGE" {
		n = max(n, int(r.elements/listChunkShare))
	}
	return min(n, r.count)
}

// readUnmeasured reads a page without the script, and returns it in the form of the script's reply.
func (r *reader) readUnmeasured(ctx context.Context, cursor string) (client.Reply, error) {
	t := r.k.dataType
	count := min(r.count, r.source.unmeasuredElements())
	var page client.Reply
	var err error
	next := cursorFirst
	switch {
	case t.hashOrder:
		sampled := min(r.elements/sampleShare, r.elements*r.source.replyBytes()/2/(r.bytes+1), int64(r.count))
		return r.source.ask(ctx, t.page, r.k.name, cursor, "COUNT", strconv.Itoa(max(count, int(sampled))))
	case t.byIndex:
		first, _ := strconv.Atoi(cursor)
		page, err = r.source.ask(ctx, slices.Concat([]string{t.page, r.k.name, cursor, strconv.Itoa(first + count - 1)}, t.read[4:])...)
		if len(page.Parts) == count*t.perElement {
			next = strconv.Itoa(first + count)
		}
	default:
		page, err = r.source.ask(ctx, t.page, r.k.name, cursor, r.last, "COUNT", strconv.Itoa(count))
	}
	return client.Reply{Parts: []client.Reply{{Text: next}, page}}, err
}

// accept counts a page, and returns its items and the next cursor.
func (r *reader) accept(page client.Reply) (items client.Reply, next string, err error) {
	next, items, err = scanPage(page)
	switch next {
	case cursorTooLarge:
		return items, "", &refusedError{"source", "an element is larger than value-bytes-max"}
	case cursorFirst:
		next = cursorEnd
	}
	elements, bytes := len(items.Parts)/r.k.dataType.perElement, replySize(items)
	r.elements += int64(elements)
	r.bytes += bytes
	if elements > 0 {
		r.count = nextCount(elements, bytes, r.source.replyBytes(), pageElementsMax)
	}
	return items, next, err
}

// nextCount returns the number of elements to ask for after a page with a number of elements and a size.
// It aims at half of bytesMax.
func nextCount(elements int, bytes, bytesMax int64, countMax int) int {
	const growthMax = 8
	fitting := int(int64(elements) * bytesMax / 2 / (bytes + 1))
	return max(min(fitting, growthMax*elements, countMax), 1)
}

// framingBytes is about what the protocol adds to a string.
const framingBytes = 16

// replySize returns about the size that a reply had at the source.
func replySize(r client.Reply) int64 {
	size := int64(len(r.Text) + framingBytes)
	for _, part := range r.Parts {
		size += replySize(part)
	}
	return size
}
