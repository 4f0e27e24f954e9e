package console

import (
	"cmp"
	"slices"
	"strconv"
	"time"
)

// tailStart is where the live tail begins: this many milliseconds before now.
const tailStart = "-5000"

type changeList struct {
	Prefix  string
	Changes []change // newest first
	Paused  bool
	// Next is the position after Changes. The live tail continues at Follow, which is later if the
	// changes come faster than the page can show them.
	Next, Follow string
}

type change struct {
	Time     time.Time
	Key      string
	Revision int64
	Deleted  bool
	HasValue bool
	Value    string
}

// changesPage shows one page of the change feed. With the parameter "since" it stays still.
// Otherwise the script fetches it again with "follow" and adds the new rows.
func changesPage(r *request) (any, error) {
	r.Title, r.AsOf = "Changes", ""
	list := &changeList{Prefix: r.prefix(), Paused: r.Param("since") != ""}
	page, err := r.do("KCHANGES", list.Prefix, "SINCE", cmp.Or(r.Param("since"), r.Param("follow"), tailStart), "COUNT", strconv.Itoa(pageRows))
	if err != nil {
		return list, err
	}
	entries := page.at(1).list()
	for _, e := range firstN(entries, 4*pageRows) { // One transaction can be far larger than a page.
		c := change{Time: timeOf(e.at(0).Int), Key: e.at(1).Text, Revision: e.at(2).Int, HasValue: len(e.Parts) > 3}
		c.Deleted, c.Value = c.HasValue && e.at(3).Nil(), wholeText(e.at(3))
		list.Changes = append(list.Changes, c)
	}
	slices.Reverse(list.Changes)
	if list.Next, list.Follow = page.at(0).Text, page.at(0).Text; list.Paused {
		return list, nil
	}
	if len(entries) >= pageRows {
		now, err := r.do("KCHANGES", list.Prefix, "COUNT", "1")
		if err != nil {
			return list, err
		}
		list.Follow = now.at(0).Text
	}
	return list, nil
}
