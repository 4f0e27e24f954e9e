package sentinel

import (
	"context"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/status/nodestatus"
	"kahuna/internal/net/rpc"
)

const (
	// announceTime is how long a stopping master serves after every handover, while the other nodes announce the switch.
	announceTime = 250 * time.Millisecond
	// SwitchTime is how long a client may need to learn of a switch. Redisson asks a Sentinel once a second, and then
	// opens its new connections before it leaves the old ones.
	SwitchTime = 3 * time.Second
	// clientsPoll is the interval at which a former master checks whether its clients have left.
	clientsPoll = 50 * time.Millisecond
)

// Late copy: it only reads.
var portUsedRPC = rpc.NewMethod[rpc.Empty, rpc.Uint](rpc.SentinelPortUsed)

func (s *Service) servePortUsed(context.Context, rpc.Empty) (rpc.Uint, error) {
	if s.current.Load() != nil && s.deps.PortUsed() { // Before Start, current is nil.
		return 1, nil
	}
	return 0, nil
}

// HandOver makes this node unfit. If it is the master, it names another node.
func (s *Service) HandOver(ctx context.Context) {
	s.stopping.Store(true)
	r, version, err := s.local()
	if err != nil || r.Master != s.deps.NodeID {
		return
	}
	if found, _ := s.replace(ctx, r, version); found { // If the write has failed, the meta leader replaces this node.
		s.replacedAt.Store(new(time.Now()))
		clock.Pause(ctx, announceTime)
	}
}

// AwaitSwitch blocks while Sentinel clients may still take this node for the master. Their connections to the main port
// look like any others, so it assumes that there are such clients if any Sentinel port is in use.
func (s *Service) AwaitSwitch(ctx context.Context) {
	replacedAt := s.replacedAt.Load()
	if replacedAt == nil {
		return
	}
	ctx, cancel := context.WithDeadline(ctx, replacedAt.Add(SwitchTime))
	defer cancel()
	if ctx.Err() != nil || !s.deps.HasClients() || !s.anyPortUsed(ctx) {
		return
	}
	s.deps.Logger.Info().Msg("serving until the Sentinel clients have had time to switch to the new master")
	for s.deps.HasClients() && s.successorServes(ctx) && clock.Pause(ctx, clientsPoll) {
	}
}

func (s *Service) anyPortUsed(ctx context.Context) bool {
	if s.deps.PortUsed() {
		return true
	}
	r, _, _ := s.local()
	for id := range r.Nodes {
		if id == s.deps.NodeID || s.deps.Status.Unreachable(id) {
			continue
		}
		// A node before 1.7.0 returns an error.
		if used, _ := portUsedRPC.CallWithin(ctx, s.endpoint, id, nodestatus.PollTimeout, rpc.Empty{}); used != 0 {
			return true
		}
	}
	return false
}

// successorServes returns false if the clients have nowhere to go, as when the whole cluster stops.
func (s *Service) successorServes(ctx context.Context) bool {
	r, _, err := s.local()
	if err != nil {
		return false
	}
	if r.Master == s.deps.NodeID { // The local replica has not applied the switch yet.
		return true
	}
	f, _ := s.ask(ctx, r.Master)
	return f != unfit
}
