package console

import (
	"cmp"
	"slices"
	"strconv"
	"time"
)

const (
	// tailStart is where the live tail begins: this many milliseconds before now.
	tailStart = "-5000"
	// changeRows is the number of changes on a page, and in the script's live tail.
	changeRows = 200
)

type changeList struct {
	Prefix  string
	Changes []change  // newest first
	Since   time.Time // zero for the live tail
	More    bool      // there are later changes than these
	Later   string    // their URL
	Follow  int64     // the position at which the live tail continues, which skips them
}

type change struct {
	Timestamp, Revision int64
	Key                 string
	Removal             string // why the key has gone, or ""
	HasValue            bool
	Value               string
}

// removals describes the events that remove a key.
var removals = map[string]string{"delete": "deleted", "expiry": "expired", "lease": "lease ended", "": "deleted or expired"}

// changesPage shows one page of the change feed, from the parameter "since". Without that, the
// script fetches the page again with "follow" and adds the new rows.
func changesPage(r *request) (any, error) {
	r.Title, r.AsOf = "Changes", ""
	list := &changeList{Prefix: r.prefix()}
	since, at, err := parseAsOf(r.Param("since"), r.Now)
	if err != nil {
		return list, err
	}
	list.Since = at
	now, err := r.do("KCHANGES", list.Prefix, "COUNT", "1")
	if err != nil {
		return list, err
	}
	page, err := r.do("KCHANGES", list.Prefix, "SINCE", cmp.Or(since, r.Param("follow"), tailStart), "COUNT", strconv.Itoa(changeRows), "META")
	if err != nil {
		return list, err
	}
	entries := page.at(1).list()
	skip := min(r.number("skip"), len(entries))
	for _, e := range slices.Backward(firstN(entries[skip:], changeRows)) {
		c := change{Timestamp: e.IntOf("timestamp"), Key: e.TextOf("key"), Revision: e.IntOf("revision"),
			HasValue: e.Field("value") != nil, Value: wholeText(e.field("value"))}
		if c.HasValue && e.field("value").Nil() {
			c.Removal = removals[e.TextOf("event")]
		}
		list.Changes = append(list.Changes, c)
	}
	end, present := page.at(0).Int, now.at(0).Int
	list.Later = r.With("follow", "", "since", end, "skip", "")
	cut := len(entries) > skip+changeRows // One transaction can be far larger than a page.
	if cut {
		list.Later = r.With("follow", "", "since", entries[0].IntOf("timestamp")-1, "skip", skip+changeRows)
	}
	list.Follow, list.More = max(end, present), cut || end < present
	return list, nil
}
