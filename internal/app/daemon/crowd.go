package daemon

import (
	"context"
	"slices"
)

// DisconnectCrowd implements runningNode. The node stays ready meanwhile, because a load balancer would otherwise cut
// all connections at once.
func (k *kahunaNode) DisconnectCrowd(ctx context.Context) {
	crowd := k.handler.Load().Crowd()
	if len(crowd) == 0 || !k.reachesPeer() {
		return
	}
	k.log.Info().Int("connections", len(crowd)).Msg("disconnecting waiting TLS clients gradually before the shutdown")
	drainLeaders(ctx, k) // The clients' routes would lead them back to a leader.
	// With the default timeout, this ends before the 10 s after which Docker kills a container.
	crowd.Disconnect(ctx, k.cfg.ShutdownTimeout/10*9, k.reachesPeer)
}

func (k *kahunaNode) reachesPeer() bool {
	status := k.node.Status()
	return slices.ContainsFunc(status.Peers(), func(peer string) bool { return !status.Unreachable(peer) })
}
