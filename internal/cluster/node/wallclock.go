package node

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// The cluster's clock begins with somebody's wall clock, and can't be turned back: if that one is an hour ahead, all that lasts less than an
// hour expires at once. So a node that comes to lead it, and whose wall clock is well ahead of what has been given out, asks the
// others. They agree when the cluster was down; when they do not, its clock is wrong. Normally nobody is asked.
const (
	// aheadMax is how far a wall clock may be ahead of the bound, unasked: after an election it is by less, as the bound is ahead itself.
	aheadMax   = 2 * time.Second
	askWallMax = time.Second
	// askWallMore is for how long the others are waited for when most have answered: nobody gets a timestamp meanwhile.
	askWallMore = 100 * time.Millisecond
)

// wall is what the wall clock says, or would if it were right. bound is the one in the log.
func (n *Node) wall(bound op.Timestamp) time.Time {
	own := n.cfg.Clock.Wall()
	if bound == 0 || op.FromUnixMilli(own.UnixMilli()) <= bound.Add(aheadMax.Milliseconds()) {
		return own
	}
	off := outvoted(n.askWalls())
	if off < -askWallMax { // less may be how long the answer took
		n.cfg.Logger.Warn().Dur("ahead-ms", -off).Msg("this machine's clock is ahead of those of the other nodes, which are believed: set it right")
	}
	return n.cfg.Clock.Wall().Add(off)
}

// askWalls asks all other nodes for how far their wall clocks are ahead of this one's.
func (n *Node) askWalls() (ahead []time.Duration) {
	ctx, cancel := context.WithTimeout(n.ctx, askWallMax)
	defer cancel()
	var mu sync.Mutex
	var asking sync.WaitGroup
	members := n.router.State().Members()
	for _, node := range members {
		if node == n.identity.Node() {
			continue
		}
		asking.Go(func() {
			answer, err := n.hub.Call(ctx, node, rpc.WallClock, nil)
			if err != nil {
				return
			}
			if milli, rest, err := takeUint(answer); err == nil && len(rest) == 0 {
				mu.Lock()
				defer mu.Unlock()
				ahead = append(ahead, time.UnixMilli(int64(milli)).Sub(n.cfg.Clock.Wall()))
				if len(ahead) == len(members)/2 { // most, with this node
					time.AfterFunc(askWallMore, cancel)
				}
			}
		})
	}
	asking.Wait()
	return ahead
}

// outvoted is by how much a clock is to be corrected, at most 0, given how far others are ahead of it: to the one in the middle, or of two
// the earlier.
func outvoted(ahead []time.Duration) time.Duration {
	all := append(slices.Clone(ahead), 0)
	slices.Sort(all)
	return min(0, all[(len(all)-1)/2])
}

func (n *Node) handleWall(context.Context, []byte) ([]byte, error) {
	return binary.AppendUvarint(nil, uint64(n.cfg.Clock.Wall().UnixMilli())), nil
}
