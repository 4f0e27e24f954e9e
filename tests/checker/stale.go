package checker

import (
	"fmt"
	"slices"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/checker/history"
)

// Read is a read that may be stale. The reads of one session used one connection.
type Read struct {
	Session int
	Key     string
	Call    time.Duration
	Found   bool
	Rev     uint64
	Value   string
}

// Stale checks reads with bounded staleness. Each must return a version that existed, that had not
// been overwritten for longer than bound, and that is not older than what its session read before.
func Stale(reads []Read, events []*history.Event, versions map[string][]op.Item, bound time.Duration) (found []string) {
	type seen struct {
		session int
		key     string
	}
	last := map[seen]uint64{}
	ends := history.ByName(history.ByReturn(events))
	for _, r := range reads {
		rev, is := latest(&r, versions[r.Key])
		if !is {
			found = append(found, fmt.Sprintf("stale: a read returned a version that never existed: %+v", r))
			continue
		}
		of := seen{r.Session, r.Key}
		if rev < last[of] {
			found = append(found, fmt.Sprintf("stale: a session that had seen revision %d was shown an older state: %+v", last[of], r))
		}
		if r.Found {
			last[of] = max(last[of], r.Rev)
		}
		for _, e := range ends[r.Key] {
			if e.Return >= r.Call-bound {
				break
			}
			if e.Result.Rev > rev && (e.Result.Found || e.Result.Done) && e.Result.Rev < 1<<63 {
				found = append(found, fmt.Sprintf("stale: a read is staler than %v: %+v; %v", bound, r, e))
				break
			}
		}
	}
	return found
}

// latest returns the last revision at which the key matched the read, or false if it never did.
func latest(r *Read, versions []op.Item) (rev uint64, is bool) {
	if r.Found {
		for _, v := range versions {
			if v.Rev == r.Rev {
				return v.Rev, !v.Deleted && string(v.Value) == r.Value
			}
		}
		return 0, false
	}
	for _, v := range versions {
		if v.Deleted {
			rev = max(rev, v.Rev)
		}
	}
	return rev, true
}

// Outdated returns the cache entries that differ from the final version of their key.
func Outdated(cache map[string]Read, versions map[string][]op.Item) (found []string) {
	for key, k := range cache {
		var last op.Item
		for _, v := range versions[key] {
			if v.Rev > last.Rev {
				last = v
			}
		}
		now := last.Rev
		if last.Deleted {
			now = 0
		}
		if k.Rev != now {
			found = append(found, fmt.Sprintf("%s: %+v, but the current revision is %d", key, k, now))
		}
	}
	slices.Sort(found)
	return found
}
