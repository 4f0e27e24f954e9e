package commands

import (
	"fmt"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/mvcc"
)

func replyOK(w *resp.Writer, _ replyInput) { w.SimpleString("OK") }

func replyInt(w *resp.Writer, a replyInput) { w.Int(a.first().Int) }

func replyDone(w *resp.Writer, a replyInput) { writeFlag(w, a.first().Done) }

func replyOKOrNil(w *resp.Writer, a replyInput) {
	if a.first().Done {
		w.SimpleString("OK")
		return
	}
	w.Null()
}

// replyIntOrNil writes Int, such as a fencing token, if the operation succeeded, and nil otherwise.
func replyIntOrNil(w *resp.Writer, a replyInput) {
	if a.first().Done {
		w.Int(a.first().Int)
		return
	}
	w.Null()
}

func replyRevOrNil(w *resp.Writer, a replyInput) {
	if a.first().Done {
		w.Uint(a.first().Rev)
		return
	}
	w.Null()
}

func replyValue(w *resp.Writer, a replyInput) { writeValue(w, &a.first().Result) }

// replyStrings writes the reply of MGET, which treats a key of another type as missing.
func replyStrings(w *resp.Writer, a replyInput) {
	w.Array(len(a.results))
	for i := range a.results {
		if r := &a.results[i].Result; isString(r) {
			w.Bulk(r.Value)
		} else {
			w.Null()
		}
	}
}

var (
	replyDoneCount  = replyCount(func(r *op.Result) bool { return r.Done })
	replyFoundCount = replyCount(func(r *op.Result) bool { return r.Found })
)

// replyCount returns a replyFunc that writes the number of matching results.
func replyCount(matches func(*op.Result) bool) replyFunc {
	return func(w *resp.Writer, a replyInput) {
		n := int64(0)
		for i := range a.results {
			if matches(&a.results[i].Result) {
				n++
			}
		}
		w.Int(n)
	}
}

func writeFlag(w *resp.Writer, yes bool) {
	if yes {
		w.Int(1)
		return
	}
	w.Int(0)
}

func writeValue(w *resp.Writer, r *op.Result) {
	if r.Found {
		w.Bulk(r.Value)
		return
	}
	w.Null()
}

// remaining returns the milliseconds until expireAt, or -1 if there is no expiry.
func remaining(expireAt, now op.Timestamp) int64 {
	if expireAt == 0 {
		return -1
	}
	return max(expireAt.UnixMilli()-now.UnixMilli(), 0)
}

// mapEntry is an entry of a map reply. Its value is a string, an integer, or a list of strings or
// partition IDs.
type mapEntry struct {
	name  string
	value any
}

func (c *call) writeMap(all []mapEntry) {
	c.w.Map(len(all))
	writeEntries(c.w, all)
}

// writeEntries writes map entries without the map header.
func writeEntries(w *resp.Writer, some []mapEntry) {
	for _, d := range some {
		w.BulkString(d.name)
		switch v := d.value.(type) {
		case string:
			w.BulkString(v)
		case int:
			w.Int(int64(v))
		case int64:
			w.Int(v)
		case uint64:
			w.Uint(v)
		case []uint32:
			w.Array(len(v))
			for _, id := range v {
				w.Int(int64(id))
			}
		case []string:
			writeStrings(w, v)
		}
	}
}

// orError calls write. If write fails, orError replaces its output with the error.
func orError(w *resp.Writer, write func() error) {
	mark := w.Len()
	if err := write(); err != nil {
		w.Truncate(mark)
		w.Error(errorText(err))
	}
}

func isString(r *op.Result) bool { return r.Found && mvcc.Type(r.Int) == mvcc.TypeString }

// corruptValue wraps the error from decoding a stored value. It returns nil if err is nil.
func corruptValue(err error) error {
	if err != nil {
		return fmt.Errorf("%w: %w", router.ErrFault, err)
	}
	return nil
}

func writeItems(w *resp.Writer, items [][]byte) {
	w.Array(len(items))
	for _, item := range items {
		w.Bulk(item)
	}
}

func writeStrings(w *resp.Writer, list []string) {
	w.Array(len(list))
	for _, text := range list {
		w.BulkString(text)
	}
}

// writeWords writes a set of simple strings.
func writeWords(w *resp.Writer, words []string) {
	w.Set(len(words))
	for _, f := range words {
		w.SimpleString(f)
	}
}

// isError reports whether the reply that starts at offset mark is an error.
func isError(w *resp.Writer, mark int) bool {
	b := w.Bytes()
	return len(b) > mark && b[mark] == '-'
}

// replyOKUnless writes OK if err is nil, and returns err.
func (c *call) replyOKUnless(err error) error {
	if err == nil {
		c.w.SimpleString("OK")
	}
	return err
}

// replyFlagUnless writes 1 or 0 if err is nil, and returns err.
func (c *call) replyFlagUnless(yes bool, err error) error {
	if err == nil {
		writeFlag(c.w, yes)
	}
	return err
}
