package stats

import (
	"maps"
	"slices"
	"strings"
	"sync"
)

// Errors counts error replies by prefix for INFO errorstats. An error in a retried transaction
// counts once per attempt.
type Errors struct {
	mu       sync.Mutex // guards the fields below
	total    int64
	byPrefix map[string]int64
}

// maxErrorPrefixes limits the distinct prefixes, because a script can invent any number. Further
// prefixes count only in the total.
const maxErrorPrefixes = 128

// ServerPrefixes are the prefixes of the server's own errors. They are exempt from that limit.
var ServerPrefixes = []string{
	"CLUSTERDOWN", "CONFLICT", "CROSSSLOT", "ERR", "EXECABORT", "LOADING", "MOVED", "NOAUTH", "NOPERM", "NOPROTO", "NOSCRIPT", "NOTBUSY",
	"TRYAGAIN", "UNBLOCKED", "UNCERTAIN", "WRONGPASS", "WRONGTYPE",
}

// Record counts an error reply.
func (e *Errors) Record(text string) {
	prefix, _, _ := strings.Cut(text, " ")
	if len(prefix) > 64 {
		prefix = prefix[:64]
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.total++
	if _, known := e.byPrefix[prefix]; !known {
		if len(e.byPrefix) >= maxErrorPrefixes && !slices.Contains(ServerPrefixes, prefix) {
			return
		}
		prefix = strings.Clone(prefix) // do not retain a script's error, which can be megabytes
	}
	if e.byPrefix == nil {
		e.byPrefix = map[string]int64{}
	}
	e.byPrefix[prefix]++
}

func (e *Errors) reset() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.total, e.byPrefix = 0, nil
}

// Counts returns the total number of errors and the number for each prefix.
func (e *Errors) Counts() (total int64, byPrefix map[string]int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.total, maps.Clone(e.byPrefix)
}
