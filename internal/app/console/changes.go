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
	Later   string    // the URL of the changes after these
	// Follow is the position at which the live tail continues. If Skips is set, the changes come
	// faster than the page can show them, and Follow is the present.
	Follow string
	Skips  bool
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
	list.Follow = page.at(0).Text
	list.Later = r.With("follow", "", "since", list.Follow, "skip", "")
	if len(entries) > skip+changeRows { // One transaction can be far larger than a page.
		list.Later = r.With("follow", "", "since", entries[0].IntOf("timestamp")-1, "skip", skip+changeRows)
	}
	list.Skips = since == "" && len(entries) >= changeRows
	if list.Skips {
		page, err = r.do("KCHANGES", list.Prefix, "COUNT", "1")
		list.Follow = page.at(0).Text
	}
	return list, err
}
