package daemon

import (
	"context"
	"slices"
	"time"
)

// crowdTimeMax keeps a shutdown within the 30 s that supervisors commonly allow.
const crowdTimeMax = 10 * time.Second

// DisconnectCrowd implements runningNode. The node stays ready meanwhile, because a load balancer would otherwise cut
// all connections at once.
func (k *kahunaNode) DisconnectCrowd(ctx context.Context) {
	crowd, status := k.handler.Load().Crowd(), k.node.Status()
	reachable := func(peer string) bool { return !status.Unreachable(peer) }
	if len(crowd) == 0 || !slices.ContainsFunc(status.Peers(), reachable) {
		return
	}
	k.log.Info().Int("connections", len(crowd)).Msg("disconnecting blocked TLS clients gradually before the shutdown")
	drainLeaders(ctx, k) // The clients' routes would lead them back to a leader.
	crowd.Disconnect(ctx, min(k.cfg.ShutdownTimeout, crowdTimeMax))
}
