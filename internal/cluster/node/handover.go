package node

import (
	"context"
	"sync"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/net/rpc"
)

const (
	handOversAtOnce = 16
	heirPatience    = 300 * time.Millisecond
)

// DrainLeaders transfers this node's leaderships to other voters before it stops, which spares
// their groups an election timeout. The node keeps the leaderships that have not moved when ctx is
// done, and accepts no more transfers.
func (n *Node) HandOver(ctx context.Context) {
	n.stopping.Store(true)
	var led []*partition.Replica
	for _, r := range n.Replicas() {
		if r.Group().Status().Leader {
			led = append(led, r)
		}
	}
	heirs := n.heirs(ctx, led)
	free := make(chan struct{}, handOversAtOnce)
	var handing sync.WaitGroup
	for _, r := range led {
		free <- struct{}{}
		handing.Go(func() {
			n.handOver(ctx, r, heirs)
			<-free
		})
	}
	handing.Wait()
}

// transferees returns the set of other voters of the groups that accept a leadership.
func (n *Node) heirs(ctx context.Context, led []*partition.Replica) *sync.Map {
	asked, heirs := map[string]bool{n.identity.Node(): true}, new(sync.Map)
	var asking sync.WaitGroup
	for _, r := range led {
		for _, p := range r.Group().Status().Peers {
			if !p.Voter || asked[p.ID] {
				continue
			}
			asked[p.ID] = true
			asking.Go(func() {
				if n.inherits(ctx, p.ID) == nil {
					heirs.Store(p.ID, nil)
				}
			})
		}
	}
	asking.Wait()
	return heirs
}

var asHeir = []byte{1}

// AcceptsLeadership reports whether a node responds and is not shutting down. A transfer to any
// other node would leave the group without a leader for an election timeout.
func (n *Node) inherits(ctx context.Context, node string) error {
	ctx, cancel := context.WithTimeout(ctx, heirPatience)
	defer cancel()
	_, err := n.hub.Call(ctx, node, rpc.Leaders, asHeir)
	return err
}

// transferAway tries each transferee in turn until one takes the leadership.
func (n *Node) handOver(ctx context.Context, r *partition.Replica, heirs *sync.Map) {
	for _, p := range r.Group().Status().Peers {
		if _, there := heirs.Load(p.ID); !there || !p.Voter {
			continue
		}
		err := r.Group().TransferLeadership(ctx, p.ID)
		if err == nil || ctx.Err() != nil {
			return
		}
		n.cfg.Logger.Debug().Err(err).Uint32("partition", r.ID()).Str("to", p.ID).Msg("leadership transfer failed")
	}
}
