package tso

import (
	"context"
	"slices"
	"sync"
	"time"

	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

const (
	// uncheckedAheadMax is how far the wall clock may be ahead of the bound without a check. After
	// an ordinary election it is ahead by less, because the bound itself lies in the future.
	uncheckedAheadMax = 2 * time.Second
	// wallClockTimeout limits the poll of the other nodes' wall clocks.
	wallClockTimeout = time.Second
	// wallClockGrace is how long the poll continues after a majority has responded. It is short
	// because the cluster has no timestamps meanwhile.
	wallClockGrace = 100 * time.Millisecond
)

// wallClockMethod returns a node's wall clock in Unix milliseconds.
var wallClockMethod = rpc.NewMethod[rpc.Empty, rpc.Uint](rpc.WallClock)

// checkedWallClock returns the wall time from which a new leader starts.
//
// Timestamps cannot go back, so a leader whose wall clock is an hour ahead would at once expire
// every key and snapshot hold with less than an hour left. A leader whose clock is well ahead of the
// bound therefore compares it with the other nodes' clocks. They agree if the cluster was down, and
// they outvote it if it is wrong.
func (s *Service) checkedWallClock(bound op.Timestamp) time.Time {
	own := s.deps.Clock.Wall()
	if bound == 0 || op.FromUnixMilli(own.UnixMilli()) <= bound.Add(uncheckedAheadMax.Milliseconds()) {
		return own
	}
	offset := correction(s.pollWallClocks())
	if offset < -wallClockTimeout { // A smaller offset may be network delay.
		s.deps.Logger.Warn().Dur("ahead-ms", -offset).
			Msg("wall clock is ahead of the other nodes; using their time for timestamps; correct this machine's clock")
	}
	return s.deps.Clock.Wall().Add(offset)
}

// pollWallClocks returns how far the wall clock of each responding node is ahead of the local one.
func (s *Service) pollWallClocks() (ahead []time.Duration) {
	ctx, cancel := context.WithTimeout(s.ctx, wallClockTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	members := s.deps.Routes.State().Members()
	for _, node := range members {
		if node == s.cfg.NodeID {
			continue
		}
		wg.Go(func() {
			milli, err := wallClockMethod.Call(ctx, s.deps.Endpoint, node, rpc.Empty{})
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			ahead = append(ahead, time.UnixMilli(int64(milli)).Sub(s.deps.Clock.Wall()))
			if len(ahead) == len(members)/2 { // With this node, that is a majority.
				time.AfterFunc(wallClockGrace, cancel)
			}
		})
	}
	wg.Wait()
	return ahead
}

// correction returns the offset that sets the local clock back to the lower median of all clocks,
// given how far the others are ahead of it. It is never positive.
func correction(ahead []time.Duration) time.Duration {
	all := append(slices.Clone(ahead), 0)
	slices.Sort(all)
	return min(0, all[(len(all)-1)/2])
}

func (s *Service) handleWallClock(context.Context, rpc.Empty) (rpc.Uint, error) {
	return rpc.Uint(s.deps.Clock.Wall().UnixMilli()), nil
}
