package health

import (
	"cmp"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"kahuna/internal/op"
)

const (
	// commitWindow is the time that the Commits of a report cover.
	commitWindow = time.Minute
	// A node reports up to contendedKeysSent keys. That is more than contendedKeysShown, because a user may
	// be allowed to read only some.
	contendedKeysSent  = 100
	contendedKeysShown = 10
)

// Commits counts the write commands and transactions of clients that have committed.
type Commits struct {
	Total    uint64 `json:"total"`
	Crossing uint64 `json:"cross_partition"` // those whose commit spanned several partitions
}

// CrossingShare returns the share of the commits that crossed partitions, such as "2.5%".
func (c Commits) CrossingShare() string {
	pct := 100 * float64(c.Crossing) / float64(max(1, c.Total))
	if 0 < pct && pct < 0.1 {
		return "less than 0.1%"
	}
	return strconv.FormatFloat(pct, 'f', 1, 64) + "%"
}

// commitLog holds the node's counters at each SampleInterval of the last commitWindow, oldest first.
type commitLog []Commits

func (l *commitLog) add(counters Commits) {
	*l = append(*l, counters)
	*l = (*l)[max(0, len(*l)-int(commitWindow/SampleInterval)):]
}

// recent returns by how much the counters have risen since the oldest entry.
func (l commitLog) recent(counters Commits) Commits {
	if len(l) == 0 {
		return counters
	}
	return Commits{counters.Total - l[0].Total, counters.Crossing - l[0].Crossing}
}

// Contention is a stored name and how often transactions across partitions have recently met on it at one node.
type Contention struct {
	Name  []byte
	Count uint64
}

// ContendedKey is a key, lock or sequence on which transactions across partitions have recently conflicted or waited.
type ContendedKey struct {
	Key string `json:"key"`
	// Binary holds the key if it is not valid UTF-8, because JSON then changes Key.
	Binary []byte `json:"key_base64,omitempty"`
	DB     int    `json:"db"`
	Count  uint64 `json:"count"` // decays with time
}

// Name returns the exact bytes of the key.
func (k ContendedKey) Name() string { return cmp.Or(string(k.Binary), k.Key) }

// addTransactions adds a node's commits and contention to the report.
func (r *Report) addTransactions(node *summary) {
	r.Commits.Total += node.Commits.Total
	r.Commits.Crossing += node.Commits.Crossing
	if r.contention == nil {
		r.contention = map[string]uint64{}
	}
	for _, c := range node.Contention {
		r.contention[string(c.Name)] += c.Count
	}
}

// ShowContendedKeys fills ContendedKeys with the most contended of the keys for which mayRead is true. Without
// this call, a report shows no key.
func (r *Report) ShowContendedKeys(mayRead func(key []byte) bool) {
	var keys []ContendedKey
	for stored, count := range r.contention {
		name := op.ClientName([]byte(stored))
		if !mayRead(name) {
			continue
		}
		k := ContendedKey{Key: string(name), DB: int(op.DatabaseOf([]byte(stored))), Count: count}
		if !utf8.Valid(name) {
			k.Binary = name
		}
		keys = append(keys, k)
	}
	slices.SortFunc(keys, func(a, b ContendedKey) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Key, b.Key), cmp.Compare(a.DB, b.DB))
	})
	r.ContendedKeys = keys[:min(len(keys), contendedKeysShown)]
}
