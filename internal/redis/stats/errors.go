package stats

import (
	"maps"
	"strings"
	"sync"
)

// errorCounts are how many errors clients were answered, by the first word, for INFO errorstats. An error of a transaction that was run
// again counts each time.
type Errors struct {
	mu       sync.Mutex // guards what follows; taken only for errors
	total    int64
	byPrefix map[string]int64
}

// errorPrefixesMax bounds how many first words are told apart, for a script may make up any; further ones count in the total only.
const maxErrorPrefixes = 128

// note counts an error.
func (e *Errors) Record(text string) {
	prefix, _, _ := strings.Cut(text, " ")
	if len(prefix) > 64 {
		prefix = prefix[:64]
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.total++
	if _, known := e.byPrefix[prefix]; !known {
		if len(e.byPrefix) >= maxErrorPrefixes {
			return
		}
		prefix = strings.Clone(prefix) // the text of a script's error may be megabytes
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
