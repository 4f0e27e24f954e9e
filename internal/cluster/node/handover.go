package node

import (
	"context"
	"sync"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/net/rpc"
)

const (
	handOversAtOnce = 16                     // leaderships that a node gives away at a time
	heirPatience    = 300 * time.Millisecond // for a node to say that it is there
)

// HandOver gives what this node leads to other members that vote, so that nobody has to notice that it is gone, and then to wait for an
// election, when it stops. What nobody has taken when ctx ends it goes on to lead. It is offered no more from then on.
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

// heirs are the nodes that have a vote in one of the groups and would take it over.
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

// asHeir is the body of rpc.Leaders that asks whether a node would lead more. Older builds take no notice of it.
var asHeir = []byte{1}

// inherits is nil if a node answers and is not about to stop. A leadership that is offered to another one is in nobody's hands for as long as
// an election takes.
func (n *Node) inherits(ctx context.Context, node string) error {
	ctx, cancel := context.WithTimeout(ctx, heirPatience)
	defer cancel()
	_, err := n.hub.Call(ctx, node, rpc.Leaders, asHeir)
	return err
}

// handOver offers a leadership to one heir after the other.
func (n *Node) handOver(ctx context.Context, r *partition.Replica, heirs *sync.Map) {
	for _, p := range r.Group().Status().Peers {
		if _, there := heirs.Load(p.ID); !there || !p.Voter {
			continue
		}
		err := r.Group().TransferLeadership(ctx, p.ID)
		if err == nil || ctx.Err() != nil {
			return
		}
		n.cfg.Logger.Debug().Err(err).Uint32("partition", r.ID()).Str("to", p.ID).Msg("a leadership was not taken")
	}
}
