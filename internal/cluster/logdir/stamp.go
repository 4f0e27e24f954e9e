package logdir

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

const (
	logStampName = "stamp"
	// runsMax is the number of runs that a stamp lists.
	runsMax = 64
)

func logStampPath(dataDir string) string   { return filepath.Join(Path(dataDir), logStampName) }
func storeStampPath(dataDir string) string { return filepath.Join(dataDir, "store", "LOG-STAMP") }

// stamp is the content of both files. The zero value stands for a missing file.
type stamp struct {
	Node string `json:"node"`
	Runs []run  `json:"runs"` // oldest first
	Sum  uint32 `json:"sum"`  // CRC-32C of the other fields
}

// run is the time from a start of the node to its stop.
type run struct {
	// ID is random. It distinguishes copies of a data directory that have run independently.
	ID string `json:"id"`
	// Number is that of the run's last stamp. The numbers rise across runs.
	Number uint64 `json:"number"`
}

func (s stamp) newest() run {
	if len(s.Runs) == 0 {
		return run{}
	}
	return s.Runs[len(s.Runs)-1]
}

// mayFollow reports whether s lists all of r, or no longer lists runs that old.
func (s stamp) mayFollow(r run) bool {
	if len(s.Runs) >= runsMax && r.Number < s.Runs[0].Number {
		return true
	}
	return slices.ContainsFunc(s.Runs, func(own run) bool { return own.ID == r.ID && own.Number >= r.Number })
}

func (s stamp) sum() uint32 {
	b := []byte(s.Node)
	for _, r := range s.Runs {
		b = fmt.Appendf(b, " %d %s", r.Number, r.ID)
	}
	return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli))
}

// readStamps reads in the reverse order of Stamp, so that a concurrent Stamp cannot make the log look outdated.
func readStamps(dataDir string) (store, log stamp, err error) {
	store, err = readStamp(storeStampPath(dataDir))
	if err == nil {
		log, err = readStamp(logStampPath(dataDir))
	}
	return store, log, err
}

func readStamp(path string) (s stamp, err error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err != nil {
		return s, err
	}
	if json.Unmarshal(b, &s) != nil || s.Sum != s.sum() {
		return s, fmt.Errorf("%s is damaged; if the log is this node's current one, remove log/stamp and store/LOG-STAMP", path)
	}
	return s, nil
}
