package tso

import (
	"context"

	"kahuna/internal/net/rpc"
	"kahuna/internal/net/rpc/rpctest"
	"kahuna/internal/op"
)

// Fetch requests timestamps from a node at an address.
func (s *Service) Fetch(ctx context.Context, node, addr string, n int) (op.Timestamp, error) {
	s.deps.Endpoint.AddAddress(node, addr)
	g, err := s.fetch(ctx, node, request{count: uint64(n)})
	return g.first, err
}

// FetchAskingVoters requests a timestamp from a distant node at an address. It leaves the state of
// the service's own requests alone.
func (s *Service) FetchAskingVoters(ctx context.Context, node, addr string) (op.Timestamp, bool) {
	s.deps.Endpoint.AddAddress(node, addr)
	own := &Service{cfg: s.cfg, deps: s.deps, local: s.local, voters: voterMemory{state: voterState{needed: true}}}
	_, _ = unconfirmedMethod.Call(ctx, s.deps.Endpoint, node, request{count: 1}) // This measures the round trip.
	own.fetchAskingVoters(ctx, node, request{count: 1})                          // This learns the term and the voters.
	g, ok := own.fetchAskingVoters(ctx, node, request{count: 1})
	return g.first, ok
}

// Call sends a timestamp request with the given body.
func (s *Service) Call(ctx context.Context, node string, body []byte) ([]byte, error) {
	return rpctest.Call(ctx, s.deps.Endpoint, node, rpc.Timestamps, body)
}

// FastPathEnabled reports whether a local partition uses the fast path.
func (s *Service) FastPathEnabled(id uint32) bool {
	epoch, _ := s.deps.Replica(id).LeaderEpoch()
	return epoch.Term > 0 && s.oracle.enabled(epoch)
}

// ForgetWitness keeps Close from storing the record, as if the process crashed.
func (s *Service) ForgetWitness() {
	s.witness.mu.Lock()
	defer s.witness.mu.Unlock()
	s.witness.record.complete = false
}

// WitnessComplete reports whether a new leader can rely on this node's record.
func (s *Service) WitnessComplete() bool { return s.witness.get().complete }
