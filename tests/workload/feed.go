package workload

import (
	"maps"
	"strings"
	"sync"

	"kahuna/internal/op"
	"kahuna/tests/checker"
	"kahuna/tests/framework/wire"
)

// Feed follows the changes of the keys or locks under a prefix. One client runs it, with a Conn.
type Feed struct {
	w      *Workload
	prefix string
	locks  bool
	exact  bool // The prefix is one key.

	mu    sync.Mutex
	pages []checker.Page
}

// NewFeed returns a feed of the key changes after from.
func NewFeed(w *Workload, prefix string, from op.Timestamp) *Feed {
	return &Feed{w: w, prefix: prefix, pages: []checker.Page{{Next: from}}}
}

// NewKeyFeed returns a feed of one key's changes after from. Its leader pushes the pages on any number of partitions.
func NewKeyFeed(w *Workload, key string, from op.Timestamp) *Feed {
	f := NewFeed(w, key, from)
	f.exact = true
	return f
}

// NewLockFeed returns a feed of the lock changes after from.
func NewLockFeed(w *Workload, prefix string, from op.Timestamp) *Feed {
	f := NewFeed(w, prefix, from)
	f.locks = true
	return f
}

// At returns the timestamp that the feed has reached.
func (f *Feed) At() op.Timestamp {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.pages[len(f.pages)-1].Next
}

// Step requests one page.
func (f *Feed) Step(c *Client) {
	since := f.At()
	args := []any{"KCHANGES", f.prefix, "SINCE", since}
	if c.Rng.IntN(2) == 0 {
		args = append(args, "COUNT", 1+c.Rng.IntN(20))
	}
	if c.Rng.IntN(3) > 0 {
		args = append(args, "BLOCK", 1+c.Rng.IntN(1000))
	}
	if f.locks {
		args = append(args, "LOCKS")
	}
	if f.exact {
		args = append(args, "EXACT")
	}
	r, ok := c.call(args...)
	if !ok {
		return
	}
	p := checker.Page{Since: since, Next: op.Timestamp(r.Parts[0].Int)}
	for _, part := range r.Parts[1].Parts {
		p.Changes = append(p.Changes, f.changeOf(part))
	}
	f.mu.Lock()
	f.pages = append(f.pages, p)
	f.mu.Unlock()
	f.w.countAck(c.conn().Name(), "feed pages")
	f.w.Count("feed changes", len(p.Changes))
}

func (f *Feed) changeOf(r *wire.Reply) op.Item {
	it := op.Item{TS: op.Timestamp(r.Parts[0].Int), Key: []byte(r.Parts[1].Text), Rev: uint64(r.Parts[2].Int)}
	switch it.Deleted = r.Parts[3].Nil(); {
	case it.Deleted:
	case f.locks:
		for _, h := range r.Parts[3].Field("holders").Parts {
			it.Value = append(it.Value, checker.Holder(h.Field("owner").Text, h.Field("token").Int)...)
		}
	default:
		it.Value = []byte(r.Parts[3].Text)
	}
	return it
}

// Check compares a feed of keys with the final versions of the keys under its prefix, or a feed of
// locks with the grants in the history.
func (f *Feed) Check(versions map[string][]op.Item) []string {
	if f.locks {
		return checker.LockFeed(f.pages, f.w.Events())
	}
	versions = maps.Clone(versions)
	maps.DeleteFunc(versions, func(key string, _ []op.Item) bool {
		return !strings.HasPrefix(key, f.prefix) || f.exact && key != f.prefix
	})
	return checker.Feed(f.pages, versions)
}

// Pages returns the pages received.
func (f *Feed) Pages() []checker.Page { return f.pages }
