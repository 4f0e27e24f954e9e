package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/net/rpc"
	"kahuna/internal/state/fsm"
)

// The clock's resident is a partition whose leader leads the clock too, and takes timestamps for its entries without a word from others:
// one round between nodes less for each write. There is one while the cluster has a single partition. With several, one without a leader
// could hold up all others.
//
// The invariant is that of the clock: no entry bears a timestamp below one that was given out before the entry's operations came. A node that
// was deposed as the clock's leader, and does not know it, must not take any for entries, so the next one gives out nothing before the partition's
// leader, confirmed by a quorum, has said that it takes none by itself any more (vacate). That covers everybody:
//
//   - who led the partition before may still take some, but what bears them does not come into the log any more;
//   - who leads it again later is admitted only after a quorum has confirmed that he leads the clock (settle), which it does not while there
//     is a newer leader;
//   - who finds two partitions in the cluster's state asks nobody, but of a split the partition's leader knows before that has it. The
//     residence is of one epoch of the range, which had all names, and of which the state was found later to have no other.
//
// A member of an older build would not ask, so there is no resident beside one.

const (
	vacateRetry = 20 * time.Millisecond
	vacateTime  = 5 * time.Second // until the cluster's state is looked at again
	// apartMax is for how many rounds of the controller the clock and the only partition may have different leaders.
	apartMax = 10
)

// settle admits the only partition as the clock's resident, if it is led here too. If it is led elsewhere for long, the clock follows it.
func (n *Node) settle(ctx context.Context, s *placement.State) {
	if len(s.Ranges) != 1 || !n.allVacate(ctx, s) {
		n.oracle.vacate()
		return
	}
	r := n.Replica(s.Ranges[0].ID)
	if r == nil || !r.Leads() {
		n.followPartition(ctx, s)
		return
	}
	n.apart = 0
	tenure, whole := r.Tenure()
	if !whole || n.oracle.houses(tenure) {
		return
	}
	vacated := n.oracle.vacancies()
	if n.confirmMeta(ctx) != nil {
		return
	}
	if _, now, err := n.clockFound(); err == nil && len(now.Ranges) == 1 {
		n.oracle.admit(tenure, vacated)
	}
}

// followPartition hands the leadership of the clock to the node that leads the only partition.
func (n *Node) followPartition(ctx context.Context, s *placement.State) {
	leader := n.router.KnownLeader(s.Ranges[0].ID)
	i := slices.IndexFunc(s.Nodes, func(m placement.Node) bool { return m.ID == leader && m.Status == placement.Active })
	if i < 0 || !slices.Contains(s.MetaVoters, leader) || n.cfg.KeepLeaders {
		n.apart = 0
		return
	}
	if n.apart++; n.apart < apartMax {
		return
	}
	n.apart = 0
	n.cfg.Logger.Info().Str("to", leader).Msg("the clock goes where the only partition is led")
	if err := n.order(ctx, n.identity.Node(), transferOrder{fsm.Meta, leader}); err != nil {
		n.cfg.Logger.Debug().Err(err).Msg("the clock was not taken")
	}
}

// allVacate tells whether all members have the resident vacate before they lead the clock. Each is asked once for each of its starts. The
// controller waits for it, so that one that is silent may not hold it up for long.
func (n *Node) allVacate(ctx context.Context, s *placement.State) bool {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	for _, id := range s.Members() {
		if id == n.identity.Node() {
			continue
		}
		seen, known := n.sights.get(id)
		if !known {
			return false
		}
		life := seen.sight.version().life // 0: which start this is has yet to be said
		if life != 0 && n.vacating[id] == life {
			continue
		}
		if _, err := n.hub.Call(ctx, id, rpc.FastPathSupported, nil); err != nil {
			return false
		}
		n.vacating[id] = life
	}
	return true
}

// vacate has the clock's former leader take no more timestamps for a resident, before this node gives out any. All members are asked for who leads
// the only partition, which ends its residence there (handleWhoIs), until one says that it does. Nobody waits for another's answer: the one that
// led before may have hung. False: nobody has said so for long, and the members may be others by now, or ctx has ended.
func (n *Node) vacate(ctx context.Context, s *placement.State) bool {
	if len(s.Ranges) != 1 {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, vacateTime)
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel()
	vacated := make(chan struct{}, len(s.Nodes))
	for _, node := range s.Members() {
		asking.Go(func() {
			for len(n.whoIs(ctx, node, s.Ranges[0].ID)) == 0 {
				if !clock.Pause(ctx, vacateRetry) {
					return
				}
			}
			vacated <- struct{}{}
		})
	}
	select {
	case <-vacated:
		return true
	case <-ctx.Done():
		return false
	}
}

func (n *Node) handleVacates(context.Context, []byte) ([]byte, error) { return nil, nil }
