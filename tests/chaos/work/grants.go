package work

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"kahuna/internal/op"
	"kahuna/tests/checker/history"
)

// Grants judges the pages of a feed of locks by what clients were granted: they are in order, no revision of a lock is left out, and each
// grant whose token somebody has is among them. events are those of locks which nobody held when the feed began.
func Grants(pages []Page, events []*history.Event) []string {
	told, found := ordered(pages)
	revs, held := map[string][]uint64{}, map[string]bool{}
	for of, it := range told {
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
		if is && e.Known() && e.Result.Done && !held[string(o.Name)+" "+holder(string(o.Owner), e.Result.Int)] {
			found = append(found, fmt.Sprintf("feed: a grant was never told: %v", e))
		}
	}
	slices.Sort(found)
	return found
}
