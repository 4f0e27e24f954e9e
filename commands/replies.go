package commands

import (
	"fmt"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/internal/state/lists"
	"kahuna/mvcc"
)

// Replies that many commands share.

func replyOK(w *resp.Writer, _ answer) { w.SimpleString("OK") }

func replyInt(w *resp.Writer, a answer) { w.Int(a.first().Int) }

func replyDone(w *resp.Writer, a answer) { writeFlag(w, a.first().Done) }

func replyOKOrNil(w *resp.Writer, a answer) {
	if a.first().Done {
		w.SimpleString("OK")
		return
	}
	w.Null()
}

// replyIntOrNil is for what was done, or not: a token.
func replyIntOrNil(w *resp.Writer, a answer) {
	if a.first().Done {
		w.Int(a.first().Int)
		return
	}
	w.Null()
}

func replyRevOrNil(w *resp.Writer, a answer) {
	if a.first().Done {
		w.Uint(a.first().Rev)
		return
	}
	w.Null()
}

func replyValue(w *resp.Writer, a answer) { writeValue(w, &a.first().Result) }

// replyStrings is for MGET, to which a key of another type is as one that does not exist.
func replyStrings(w *resp.Writer, a answer) {
	w.Array(len(a.results))
	for i := range a.results {
		if r := &a.results[i].Result; isString(r) {
			w.Bulk(r.Value)
		} else {
			w.Null()
		}
	}
}

// replyDoneCount and replyFoundCount count the names for which something was done, or that exist.
func replyDoneCount(w *resp.Writer, a answer) {
	n := 0
	for i := range a.results {
		if a.results[i].Done {
			n++
		}
	}
	w.Int(int64(n))
}

func replyFoundCount(w *resp.Writer, a answer) {
	n := 0
	for i := range a.results {
		if a.results[i].Found {
			n++
		}
	}
	w.Int(int64(n))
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

// remaining is how long there is until an expiry, in milliseconds; -1 for none.
func remaining(expireAt, now op.Timestamp) int64 {
	if expireAt == 0 {
		return -1
	}
	return max(expireAt.UnixMilli()-now.UnixMilli(), 0)
}

// detail is a field of a map whose value is a text, a number, or a list of texts or partitions.
type detail struct {
	name  string
	value any
}

func (c *call) details(all []detail) {
	c.w.Map(len(all))
	writeDetails(c.w, all)
}

// writeDetails writes some of a map.
func writeDetails(w *resp.Writer, some []detail) {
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

// orError writes a reply that may turn out not to be one: what it has written is taken back then.
func orError(w *resp.Writer, write func() error) {
	mark := w.Len()
	if err := write(); err != nil {
		w.Truncate(mark)
		w.Error(errorText(err))
	}
}

// writeTyped writes a value in its stored form as the K commands show it: a string as it is, a hash as HGETALL does, a list as LRANGE.
func writeTyped(w *resp.Writer, kind mvcc.Type, value []byte) error {
	switch kind {
	case 0, mvcc.TypeString:
		w.Bulk(value)
		return nil
	case mvcc.TypeHash:
		return writeMap(w, value)
	case mvcc.TypeList:
		items, err := lists.Items(value)
		if err == nil {
			writeItems(w, items)
		}
		return damaged(err)
	}
	return fmt.Errorf("%w: unknown value type %d; check whether a newer version wrote it", router.ErrFault, kind)
}

// typeName is what TYPE answers.
func typeName(kind mvcc.Type) string {
	switch kind {
	case mvcc.TypeHash:
		return "hash"
	case mvcc.TypeList:
		return "list"
	}
	return "string"
}

func isString(r *op.Result) bool { return r.Found && mvcc.Type(r.Int) == mvcc.TypeString }

// damaged is the error for a value that can't be read.
func damaged(err error) error {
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

// writeWords writes a set of statuses.
func writeWords(w *resp.Writer, words []string) {
	w.Set(len(words))
	for _, f := range words {
		w.SimpleString(f)
	}
}

// isError tells whether what was written behind a mark is an error.
func isError(w *resp.Writer, mark int) bool {
	b := w.Bytes()
	return len(b) > mark && b[mark] == '-'
}
