package console

import (
	"net/http"
	"time"

	"kahuna/internal/app/keytree"
)

// usageTime limits the scan of a page, so that the reply arrives before the admin port's write timeout.
const usageTime = time.Minute

type usageList struct {
	Prefix string
	Path   []folder
	Rows   []keytree.Usage
}

// usagePage shows the figures of "kahuna kv du" for the largest folders below a prefix.
func usagePage(r *request) (any, error) {
	r.Title, r.static = "Disk usage", true
	list := &usageList{Prefix: r.prefix()}
	list.Path = folders(list.Prefix)
	rows, err := keytree.Measure(list.Prefix, separators, func(command []string) (page keytree.UsagePage, err error) {
		if time.Since(r.Now) > usageTime {
			return page, &problem{Status: http.StatusServiceUnavailable, Title: "This prefix takes more than a minute to measure",
				Hint: `Choose a folder below it, or run "kahuna kv du".`}
		}
		reply, err := r.do(command...)
		page.Next, page.Last = reply.at(0).Text, reply.at(0).Nil()
		for _, row := range reply.at(1).list() {
			page.Rows = append(page.Rows, keytree.Usage{Name: row.at(0).Text, Keys: row.at(1).Int, LiveBytes: row.at(2).Int, HistoryBytes: row.at(3).Int})
		}
		return page, err
	})
	if list.Rows = rows; len(rows) > pageRows {
		rest := keytree.Usage{Rest: true}
		for _, small := range rows[pageRows:] {
			rest.Add(small)
		}
		list.Rows = append(rows[:pageRows], rest)
	}
	return list, err
}
