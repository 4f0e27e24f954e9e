package keytree

import (
	"cmp"
	"maps"
	"slices"
)

// foldersMax bounds the folders that Measure keeps.
const foldersMax = 50_000

// Usage is the stored size of a folder's keys, before compression and for one replica.
type Usage struct {
	// Name is the prefix itself for the keys that are in none of its folders.
	Name         string
	Keys         int64
	LiveBytes    int64
	HistoryBytes int64
	// Rest marks the sum of the smaller folders, if there are too many. It has no Name, and can include parts of the others.
	Rest bool
}

// Add adds the figures of another folder.
func (u *Usage) Add(other Usage) {
	u.Keys += other.Keys
	u.LiveBytes += other.LiveBytes
	u.HistoryBytes += other.HistoryBytes
}

// UsagePage is a reply of KUSAGE.
type UsagePage struct {
	Rows []Usage
	// Next is the position after the page, unless Last is set.
	Next string
	Last bool
}

// Measure returns the folders directly below a prefix, largest first. Each character of separators ends a folder's name.
// readPage sends a command.
func Measure(prefix, separators string, readPage func(command []string) (UsagePage, error)) ([]Usage, error) {
	folders, rest := map[string]Usage{}, Usage{Rest: true}
	for after := []string(nil); ; {
		page, err := readPage(append([]string{"KUSAGE", prefix, "SEPARATORS", separators}, after...))
		if err != nil {
			return nil, err
		}
		for _, sum := range page.Rows {
			sum.Add(folders[sum.Name])
			folders[sum.Name] = sum
		}
		if len(folders) > foldersMax {
			for _, small := range largestFirst(folders)[foldersMax/2:] {
				rest.Add(small)
				delete(folders, small.Name)
			}
		}
		if page.Last {
			break
		}
		after = []string{"AFTER", page.Next}
	}
	all := largestFirst(folders)
	if rest.LiveBytes+rest.HistoryBytes > 0 {
		all = append(all, rest)
	}
	return all, nil
}

func largestFirst(folders map[string]Usage) []Usage {
	return slices.SortedFunc(maps.Values(folders), func(a, b Usage) int {
		return cmp.Or(cmp.Compare(b.LiveBytes+b.HistoryBytes, a.LiveBytes+a.HistoryBytes), cmp.Compare(a.Name, b.Name))
	})
}
