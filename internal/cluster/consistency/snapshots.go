package consistency

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/base/clock"
	"kahuna/internal/state/fsm"
)

const (
	// snapshotsMax is the number of recent checks kept for a partition, since several may overlap.
	snapshotsMax = 8
	// abandonAfter is how long a snapshot is pinned or hashed without a request for its digest. A
	// replica that replays an old entry therefore hashes nothing.
	abandonAfter = 15 * time.Second

	// pairOverhead is the cost of visiting a key, in bytes of the hashing rate.
	pairOverhead = 128
	burstBytes   = 64 << 10
)

// snapshots holds the pinned states of this node's replicas, and computes their digests on request.
type snapshots struct {
	clock   clock.Clock
	limiter *rate.Limiter
	running *taskgroup.Stopper

	mu sync.Mutex
	by map[uint32][]*snapshot // oldest first
}

// snapshot is the local part of one check. It has a goroutine until done is closed.
type snapshot struct {
	*fsm.ChecksumSnapshot
	taken     time.Time
	cancel    context.CancelFunc
	idle      *time.Timer // calls cancel
	requested chan struct{}

	done   chan struct{} // closed when the fields below are set and the storage snapshot is released
	digest string
	err    error
}

func newSnapshots(clk clock.Clock, bytesPerSec int64) *snapshots {
	s := &snapshots{clock: clk, limiter: rate.NewLimiter(rate.Inf, 0), by: map[uint32][]*snapshot{}}
	if bytesPerSec > 0 {
		s.limiter = rate.NewLimiter(rate.Limit(bytesPerSec), burstBytes)
	}
	s.running = taskgroup.NewStopper(context.Background())
	return s
}

func (s *snapshots) add(id uint32, from *fsm.ChecksumSnapshot) {
	ctx, cancel := context.WithCancel(s.running.Context())
	snap := &snapshot{ChecksumSnapshot: from, taken: s.clock.Wall(), cancel: cancel, idle: time.AfterFunc(abandonAfter, cancel),
		requested: make(chan struct{}, 1), done: make(chan struct{})}
	s.running.Go(func() {
		snap.digest, snap.err = s.hash(ctx, snap)
		snap.Close()
		snap.idle.Stop()
		cancel()
		close(snap.done)
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	all := append(s.by[id], snap)
	if len(all) > snapshotsMax {
		all[0].cancel()
		all = all[1:]
	}
	s.by[id] = all
}

var errAbandoned = errors.New("the replica abandoned the check")

// hash waits for the first request, and then computes the digest at the node's rate.
func (s *snapshots) hash(ctx context.Context, snap *snapshot) (string, error) {
	select {
	case <-snap.requested:
	case <-ctx.Done():
		return "", errAbandoned
	}
	owed := 0
	digest, err := snap.Digest(func(bytes int) error {
		for owed += bytes + pairOverhead; owed >= burstBytes; owed -= burstBytes {
			if s.limiter.WaitN(ctx, burstBytes) != nil {
				return errAbandoned
			}
		}
		return nil
	})
	if err != nil {
		return "", err
	}
	return hex.EncodeToString(digest[:]), nil
}

// digest returns the digest of a check whose entry the replica has applied, or "" if ctx ends before
// it is ready. It fails if the replica's state has been replaced since the check.
func (s *snapshots) digest(ctx context.Context, id checkID) (string, error) {
	snap := s.find(id)
	if snap == nil || !snap.Current() {
		return "", fmt.Errorf("the replica has restarted or installed a snapshot since index %d", id.Index)
	}
	select {
	case <-snap.done:
		return snap.digest, snap.err
	case snap.requested <- struct{}{}:
	default:
	}
	snap.idle.Reset(abandonAfter)
	select {
	case <-snap.done:
		return snap.digest, snap.err
	case <-ctx.Done():
		return "", nil
	}
}

func (s *snapshots) find(id checkID) (found *snapshot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, snap := range s.by[id.Partition] {
		if snap.Index == id.Index {
			found = snap
		}
	}
	return found
}

// last returns the snapshot of the last check that a replica has applied, or nil.
func (s *snapshots) last(id uint32) *snapshot {
	s.mu.Lock()
	defer s.mu.Unlock()
	if all := s.by[id]; len(all) > 0 {
		return all[len(all)-1]
	}
	return nil
}

// retain forgets the snapshots of the partitions for which keep returns false.
func (s *snapshots) retain(keep func(id uint32) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.by, func(id uint32, _ []*snapshot) bool { return !keep(id) })
}
