package logdir

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/fs/fsync"
)

// Stamper writes the stamps of one run of a node. It is not safe for concurrent use.
type Stamper struct {
	dataDir, node, runID string
	logger               zerolog.Logger
	// failing is set if the last attempt has failed.
	failing bool
}

// NewStamper returns a Stamper for a data directory that has a store and a log, and has passed Check.
func NewStamper(dataDir, node string, logger zerolog.Logger) *Stamper {
	return &Stamper{dataDir: dataDir, node: node, runID: rand.Text(), logger: logger}
}

// Stamp makes Check refuse all earlier copies of the log. It only logs a failure, because Check still accepts the log
// after one, and a node must be able to start and stop on a full disk.
func (s *Stamper) Stamp() {
	err := s.write()
	if err != nil && !s.failing {
		s.logger.Warn().Err(err).Msg("cannot stamp the log, so the next start may accept an outdated copy of it; check the disk and its free space")
	}
	s.failing = err != nil
}

// Run calls Stamp periodically until ctx is done.
func (s *Stamper) Run(ctx context.Context, interval time.Duration) {
	for clock.Pause(ctx, interval) {
		s.Stamp()
	}
}

func (s *Stamper) write() error {
	store, log, err := readStamps(s.dataDir)
	if err != nil {
		return err
	}
	own := run{ID: s.runID, Number: max(store.newest().Number, log.newest().Number) + 1}
	runs := slices.DeleteFunc(log.Runs, func(r run) bool { return r.ID == s.runID })
	runs = append(runs, own)
	next := stamp{Node: s.node, Runs: runs[max(0, len(runs)-runsMax):]}
	next.Sum = next.sum()
	b, err := json.Marshal(next)
	if err != nil {
		return err
	}
	if err := fsync.WriteFile(logStampPath(s.dataDir), b); err != nil {
		return err
	}
	return fsync.WriteFile(storeStampPath(s.dataDir), b)
}
