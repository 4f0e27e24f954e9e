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

	"kahuna/internal/base/clock"
	"kahuna/internal/state/fsm"
)

const (
	// imagesMax is the number of recent checks kept for a partition, since several may overlap.
	imagesMax = 8
	// abandonAfter is how long an image is pinned or hashed without a request for its digest. A
	// replica that replays an old entry therefore hashes nothing.
	abandonAfter = 15 * time.Second

	// pairOverhead is the cost of visiting a key, in bytes of the hashing rate.
	pairOverhead = 128
	burstBytes   = 64 << 10
)

// images holds the images of this node's replicas, and computes their digests on request.
type images struct {
	clock   clock.Clock
	limiter *rate.Limiter
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu sync.Mutex
	by map[uint32][]*image // oldest first
}

// image is the local part of one check. It has a goroutine until done is closed.
type image struct {
	*fsm.Image
	taken     time.Time
	cancel    context.CancelFunc
	idle      *time.Timer // calls cancel
	requested chan struct{}

	done   chan struct{} // closed when the fields below are set and the storage snapshot is released
	digest string
	err    error
}

func newImages(clk clock.Clock, bytesPerSec int64) *images {
	s := &images{clock: clk, limiter: rate.NewLimiter(rate.Inf, 0), by: map[uint32][]*image{}}
	if bytesPerSec > 0 {
		s.limiter = rate.NewLimiter(rate.Limit(bytesPerSec), burstBytes)
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

func (s *images) close() {
	s.cancel()
	s.running.Wait()
}

func (s *images) add(id uint32, from *fsm.Image) {
	ctx, cancel := context.WithCancel(s.ctx)
	im := &image{Image: from, taken: s.clock.Wall(), cancel: cancel, idle: time.AfterFunc(abandonAfter, cancel),
		requested: make(chan struct{}, 1), done: make(chan struct{})}
	s.running.Go(func() {
		im.digest, im.err = s.hash(ctx, im)
		im.Close()
		im.idle.Stop()
		cancel()
		close(im.done)
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	all := append(s.by[id], im)
	if len(all) > imagesMax {
		all[0].cancel()
		all = all[1:]
	}
	s.by[id] = all
}

var errAbandoned = errors.New("the replica abandoned the check")

// hash waits for the first request, and then computes the digest at the node's rate.
func (s *images) hash(ctx context.Context, im *image) (string, error) {
	select {
	case <-im.requested:
	case <-ctx.Done():
		return "", errAbandoned
	}
	owed := 0
	digest, err := im.Digest(func(bytes int) error {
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
func (s *images) digest(ctx context.Context, id checkID) (string, error) {
	im := s.find(id)
	if im == nil || !im.Current() {
		return "", fmt.Errorf("the replica has restarted or installed a snapshot since index %d", id.Index)
	}
	select {
	case <-im.done:
		return im.digest, im.err
	case im.requested <- struct{}{}:
	default:
	}
	im.idle.Reset(abandonAfter)
	select {
	case <-im.done:
		return im.digest, im.err
	case <-ctx.Done():
		return "", nil
	}
}

func (s *images) find(id checkID) (found *image) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, im := range s.by[id.Partition] {
		if im.Index == id.Index {
			found = im
		}
	}
	return found
}

// last returns the image of the last check that a replica has applied, or nil.
func (s *images) last(id uint32) *image {
	s.mu.Lock()
	defer s.mu.Unlock()
	if all := s.by[id]; len(all) > 0 {
		return all[len(all)-1]
	}
	return nil
}

// retain forgets the images of the partitions for which keep returns false.
func (s *images) retain(keep func(id uint32) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.by, func(id uint32, _ []*image) bool { return !keep(id) })
}
