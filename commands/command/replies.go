package command

import (
	"fmt"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

func ReplyOK(w *resp.Writer, _ ReplyInput) { w.SimpleString("OK") }

func ReplyInt(w *resp.Writer, a ReplyInput) { w.Int(a.First().Int) }

func ReplyDone(w *resp.Writer, a ReplyInput) { WriteFlag(w, a.First().Done) }

func ReplyOKOrNil(w *resp.Writer, a ReplyInput) {
	if a.First().Done {
		w.SimpleString("OK")
		return
	}
	w.Null()
}

// ReplyIntOrNil writes Int, such as a fencing token, if the operation succeeded, and nil otherwise.
func ReplyIntOrNil(w *resp.Writer, a ReplyInput) {
	if a.First().Done {
		w.Int(a.First().Int)
		return
	}
	w.Null()
}

func ReplyRevOrNil(w *resp.Writer, a ReplyInput) {
	if a.First().Done {
		w.Uint(a.First().Rev)
		return
	}
	w.Null()
}

func ReplyValue(w *resp.Writer, a ReplyInput) {
	if a.First().Found {
		w.Bulk(a.First().Value)
		return
	}
	w.Null()
}

// IfFound returns a ReplyFunc that calls reply if the operation has found its name, and writes nil otherwise.
func IfFound(reply ReplyFunc) ReplyFunc {
	return func(w *resp.Writer, a ReplyInput) {
		if !a.First().Found {
			w.Null()
			return
		}
		reply(w, a)
	}
}

// ReplyStrings writes the reply of MGET, which treats a key of another type as missing.
func ReplyStrings(w *resp.Writer, a ReplyInput) {
	w.Array(len(a.Results))
	for i := range a.Results {
		if r := &a.Results[i].Result; IsString(r) {
			w.Bulk(r.Value)
		} else {
			w.Null()
		}
	}
}

var (
	ReplyDoneCount  = replyCount(func(r *op.Result) bool { return r.Done })
	ReplyFoundCount = replyCount(func(r *op.Result) bool { return r.Found })
)

// replyCount returns a ReplyFunc that writes the number of matching results.
func replyCount(matches func(*op.Result) bool) ReplyFunc {
	return func(w *resp.Writer, a ReplyInput) {
		n := int64(0)
		for i := range a.Results {
			if matches(&a.Results[i].Result) {
				n++
			}
		}
		w.Int(n)
	}
}

func WriteFlag(w *resp.Writer, yes bool) {
	if yes {
		w.Int(1)
		return
	}
	w.Int(0)
}

// Remaining returns the milliseconds until expireAt, or -1 if there is no expiry.
func Remaining(expireAt, now op.Timestamp) int64 {
	if expireAt == 0 {
		return -1
	}
	return max(expireAt.UnixMilli()-now.UnixMilli(), 0)
}

// OrError calls write. If write fails, OrError replaces its output with the error.
func OrError(w *resp.Writer, write func() error) {
	offset := w.Len()
	if err := write(); err != nil {
		w.Truncate(offset)
		w.Error(ErrorText(err))
	}
}

func IsString(r *op.Result) bool { return r.Found && r.Key().Type == op.TypeString }

// CorruptValue wraps the error from decoding a stored value. It returns nil if err is nil.
func CorruptValue(err error) error {
	if err != nil {
		return fmt.Errorf("%w: %w", router.ErrFault, err)
	}
	return nil
}

func WriteItems(w *resp.Writer, items [][]byte) {
	w.Array(len(items))
	for _, item := range items {
		w.Bulk(item)
	}
}

// IsError reports whether the reply that starts at offset is an error.
func IsError(w *resp.Writer, offset int) bool {
	b := w.Bytes()
	return len(b) > offset && b[offset] == '-'
}

func YesNo(yes bool) string {
	if yes {
		return "yes"
	}
	return "no"
}

var ReplyLocalOK = Request{Effect: AffectsNothing, Local: func(c *Call) { c.W.SimpleString("OK") }}

// NoArgs returns the parser of a Local command that reads no arguments.
func NoArgs(run func(c *Call)) func(*Parser) Request {
	return func(*Parser) Request { return Request{Local: run} }
}

var ParseEmptyArray = NoArgs(func(c *Call) { c.W.Array(0) })

func ParseOK(*Parser) Request { return ReplyLocalOK }
