package keytree

import (
	"fmt"
	"testing"

	"kahuna/client"
)

func TestMeasureKeepsTheLargestOfManyFolders(t *testing.T) {
	const pages, perPage = 12, 10_000
	row := func(name string, bytes int64) client.Reply {
		return client.Reply{Parts: []client.Reply{{Text: name}, {Int: 1}, {Int: bytes}, {Int: 1}}}
	}
	page := 0
	folders, err := Measure("", "/", func(...string) (next client.Reply, rows []client.Reply, err error) {
		page++
		for i := range perPage {
			rows = append(rows, row(fmt.Sprint(page, "-", i, "/"), 1))
		}
		next.Kind = '$'
		if page == pages {
			next.Kind = '_'
		}
		return next, append(rows, row("large/", 100)), nil
	})
	var total Usage
	for _, f := range folders {
		total.Add(f)
	}
	if err != nil || len(folders) > foldersMax+1 || total.Keys != pages*(perPage+1) || !folders[len(folders)-1].Rest {
		t.Errorf("got %d folders with %d keys, %v", len(folders), total.Keys, err)
	}
	if want := (Usage{Name: "large/", Keys: pages, LiveBytes: 100 * pages, HistoryBytes: pages}); folders[0] != want {
		t.Errorf("the first folder is %+v, want %+v", folders[0], want)
	}
}
