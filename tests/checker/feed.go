package checker

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"kahuna/internal/op"
	"kahuna/tests/checker/history"
)

// Page is one reply to KCHANGES.
type Page struct {
	Since, Next op.Timestamp
	Changes     []op.Item
}

// Holder formats one holder of a lock. The value of a lock's change is its holders, concatenated.
func Holder(owner string, token int64) string { return fmt.Sprintf("%s,%d;", owner, token) }

type change struct {
	ts  op.Timestamp
	key string
	rev uint64
}

// Feed checks the pages of one change feed. Each page must continue the previous one, with its
// changes in order and within its bounds. Together they must deliver every version exactly once.
func Feed(pages []Page, versions map[string][]op.Item) []string {
	delivered, found := ordered(pages)
	return append(found, complete(delivered, versions, pages[0].Next, pages[len(pages)-1].Next)...)
}

// ordered checks the order of the pages and returns their changes.
func ordered(pages []Page) (delivered map[change]op.Item, found []string) {
	delivered = map[change]op.Item{}
	last := pages[0].Next
	for i, p := range pages[1:] {
		if p.Since != pages[i].Next || p.Next < p.Since {
			found = append(found, fmt.Sprintf("feed: a page from %d to %d follows one that ends at %d", p.Since, p.Next, pages[i].Next))
		}
		for _, it := range p.Changes {
			of := change{it.TS, string(it.Key), it.Rev}
			if it.TS <= p.Since || it.TS > p.Next {
				found = append(found, fmt.Sprintf("feed: %v is in a page from %d to %d", of, p.Since, p.Next))
			}
			if it.TS < last {
				found = append(found, fmt.Sprintf("feed: %v comes after a change at %d", of, last))
			}
			if _, twice := delivered[of]; twice {
				found = append(found, fmt.Sprintf("feed: %v was delivered twice", of))
			}
			delivered[of], last = it, it.TS
		}
	}
	return delivered, found
}

func complete(delivered map[change]op.Item, versions map[string][]op.Item, from, upTo op.Timestamp) (found []string) {
	for key, items := range versions {
		for _, v := range items {
			if v.TS <= from || v.TS > upTo {
				continue
			}
			of := change{v.TS, key, v.Rev}
			it, there := delivered[of]
			delete(delivered, of)
			switch {
			case !there:
				found = append(found, fmt.Sprintf("feed: %v was never delivered", of))
			case it.Deleted != v.Deleted || string(it.Value) != string(v.Value):
				found = append(found, fmt.Sprintf("feed: %v was delivered as %q and is %q", of, it.Value, v.Value))
			}
		}
	}
	for of := range delivered {
		found = append(found, fmt.Sprintf("feed: %v was delivered but never written", of))
	}
	slices.Sort(found)
	return found
}

// LockFeed checks the pages of a lock feed. They must be in order, skip no revision of a lock, and
// include every acknowledged grant in events. The locks must have been free when the feed started.
func LockFeed(pages []Page, events []*history.Event) []string {
	delivered, found := ordered(pages)
	revs, held := map[string][]uint64{}, map[string]bool{}
	for of, it := range delivered {
		revs[of.key] = append(revs[of.key], of.rev)
		for h := range strings.SplitAfterSeq(string(it.Value), ";") {
			held[of.key+" "+h] = true
		}
	}
	for lock, all := range revs {
		slices.SortFunc(all, cmp.Compare)
		for i := 1; i < len(all); i++ {
			if all[i] != all[i-1]+1 {
				found = append(found, fmt.Sprintf("feed: of lock %s revision %d is followed by %d", lock, all[i-1], all[i]))
			}
		}
	}
	for _, e := range events {
		o, is := e.Op.(*op.LockAcquire)
		if is && e.Known() && e.Result.Done && !held[string(o.Name)+" "+Holder(string(o.Owner), e.Result.Int)] {
			found = append(found, fmt.Sprintf("feed: a grant was never delivered: %v", e))
		}
	}
	slices.Sort(found)
	return found
}
