package keytree

import (
	"cmp"
	"maps"
	"slices"

	"kahuna/client"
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

// Measure returns the folders directly below a prefix, largest first. Each character of separators ends a folder's name.
// readPage sends a command, and returns the two parts of its reply.
func Measure(prefix, separators string, readPage func(command ...string) (next client.Reply, rows []client.Reply, err error)) ([]Usage, error) {
	folders, rest := map[string]Usage{}, Usage{Rest: true}
	for after := []string(nil); ; {
		next, rows, err := readPage(append([]string{"KUSAGE", prefix, "SEPARATORS", separators}, after...)...)
		if err != nil {
			return nil, err
		}
		for _, row := range rows {
			sum := Usage{Name: row.Parts[0].Text, Keys: row.Parts[1].Int, LiveBytes: row.Parts[2].Int, HistoryBytes: row.Parts[3].Int}
			sum.Add(folders[sum.Name])
			folders[sum.Name] = sum
		}
		if len(folders) > foldersMax {
			for _, small := range largestFirst(folders)[foldersMax/2:] {
				rest.Add(small)
				delete(folders, small.Name)
			}
		}
		if next.Nil() {
			break
		}
		after = []string{"AFTER", next.Text}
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
