package keytree

import (
	"fmt"
	"testing"
)

func TestMeasureKeepsTheLargestOfManyFolders(t *testing.T) {
	const pages, perPage = 12, 10_000
	row := func(name string, bytes int64) Usage {
		return Usage{Name: name, Keys: 1, LiveBytes: bytes, HistoryBytes: 1}
	}
	page := 0
	folders, err := Measure("", "/", func([]string) (UsagePage, error) {
		page++
		var rows []Usage
		for i := range perPage {
			rows = append(rows, row(fmt.Sprint(page, "-", i, "/"), 1))
		}
		return UsagePage{Rows: append(rows, row("large/", 100)), Last: page == pages}, nil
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
