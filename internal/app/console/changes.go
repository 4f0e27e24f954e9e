package console

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"strings"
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
	ExpiryOnly          bool   // the change has kept the revision
	HasValue            bool
	Value               string
}

// removals describes the events that remove a key.
var removals = map[string]string{"delete": "deleted", "expiry": "expired", "lease": "lease ended", "": "deleted or expired"}

// changesPage shows one page of the change feed, from the parameter "since". Without that, the
// script fetches the page again with "follow" and adds the new rows. The parameter "q" searches the names.
func changesPage(r *request) (any, error) {
	r.Title, r.AsOf = "Changes", ""
	list := &changeList{Prefix: r.prefix()}
	since, at, err := parseAsOf(r.Param("since"), r.Now)
	if err != nil {
		return list, err
	}
	if strings.HasPrefix(strings.TrimSpace(r.Param("since")), "-") {
		return list, redirect(r.With("since", since)) // Otherwise each update would move the start.
	}
	list.Since = at
	now, err := r.do("KCHANGES", list.Prefix, "COUNT", "1")
	if deniesName(err) && len(r.Readable()) > 0 {
		return list, &problem{Status: http.StatusForbidden, Title: "Choose a prefix that you may read",
			Hint: "You do not have permission for all names with this prefix. The patterns above link to their changes."}
	}
	if err != nil {
		return list, err
	}
	present := now.at(0).Int
	entries, end, err := r.findChanges(list.Prefix, cmp.Or(since, r.Param("follow"), tailStart), present)
	if err != nil {
		return list, err
	}
	skip := min(r.number("skip"), len(entries))
	for _, e := range slices.Backward(firstN(entries[skip:], changeRows)) {
		c := change{Timestamp: e.IntOf("timestamp"), Key: e.TextOf("key"), Revision: e.IntOf("revision"),
			HasValue: e.Field("value") != nil, Value: wholeText(e.field("value"))}
		if c.HasValue && e.field("value").Nil() {
			c.Removal = removals[e.TextOf("event")]
		} else if previous := e.field("previous"); e.Field("previous") == nil || !previous.Nil() && wholeText(previous) == c.Value {
			// The feed does not tell a new expiry time from a write of the same value.
			before, _ := r.do("KGET", c.Key, "ASOF", strconv.FormatInt(c.Timestamp-1, 10), "META")
			c.ExpiryOnly = before.IntOf("revision") == c.Revision
		}
		list.Changes = append(list.Changes, c)
	}
	list.Later = r.With("follow", "", "since", end, "skip", "")
	cut := len(entries) > skip+changeRows // One transaction can be far larger than a page.
	if cut {
		list.Later = r.With("follow", "", "since", entries[0].IntOf("timestamp")-1, "skip", skip+changeRows)
	}
	list.Follow, list.More = max(end, present), cut || end < present
	return list, nil
}

// findChanges returns the matches of the first page of the feed that has any, and the position after
// that page. It gives up at the timestamp present, or after searchTime.
func (r *request) findChanges(prefix, since string, present int64) (entries []reply, end int64, err error) {
	matches := r.matcher("")
	for began := time.Now(); ; since = strconv.FormatInt(end, 10) {
		page, err := r.do("KCHANGES", prefix, "SINCE", since, "COUNT", strconv.Itoa(changeRows), "META")
		entries = slices.DeleteFunc(page.at(1).list(), func(e reply) bool { return !matches(e.TextOf("key")) })
		end = page.at(0).Int
		if err != nil || len(entries) > 0 || end >= present || time.Since(began) > searchTime {
			return entries, end, err
		}
	}
}
