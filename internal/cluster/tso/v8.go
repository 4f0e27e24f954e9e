package tso

import (
	"context"

	"kahuna/internal/guard"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// Only cluster version 8 needs this file. Its requests for timestamps have no guard.Notice, so the oracle takes each for
// a change of everything, and the caller gets no answers. A node sends them until it has heard of version 9.

var (
	// Late copy: it allocates timestamps that no node uses, and refuses the guards of earlier facts.
	timestampsMethodV8 = rpc.NewMethod[timestampsRequestV8, timestampsResponseV8](rpc.TimestampsV8)
	// Late copy: see timestampsMethodV8.
	unconfirmedMethodV8 = rpc.NewMethod[rpc.Uint, unconfirmedResponseV8](rpc.TimestampsUnconfirmedV8)
)

type timestampsRequestV8 struct {
	count uint64
	voter rpc.Raw
}

type timestampsResponseV8 struct {
	first op.Timestamp
	term  uint64 `codec:"omitempty"`
}

type unconfirmedResponseV8 struct {
	first  op.Timestamp
	term   uint64
	voters []string `codec:"rest"`
}

func unannounced(count uint64) request { return request{count, guard.Notice{Everything: true}} }

func (s *Service) registerV8() {
	timestampsMethodV8.Handle(s.deps.Endpoint, func(ctx context.Context, req timestampsRequestV8) (timestampsResponseV8, error) {
		resp, err := s.handleTimestamps(ctx, timestampsRequest{unannounced(req.count), req.voter})
		return timestampsResponseV8{resp.first, resp.term}, err
	})
	unconfirmedMethodV8.Handle(s.deps.Endpoint, func(ctx context.Context, count rpc.Uint) (unconfirmedResponseV8, error) {
		resp, err := s.handleUnconfirmed(ctx, unannounced(uint64(count)))
		return unconfirmedResponseV8{resp.first, resp.term, resp.voters}, err
	})
}

// callTimestamps calls timestampsMethod, or its predecessor.
func (s *Service) callTimestamps(ctx context.Context, node string, req timestampsRequest) (grant, error) {
	if s.deps.Routes.State().Version >= op.V9 {
		return timestampsMethod.Call(ctx, s.deps.Endpoint, node, req)
	}
	resp, err := timestampsMethodV8.Call(ctx, s.deps.Endpoint, node, timestampsRequestV8{req.count, req.voter})
	return grant{first: resp.first, term: resp.term}, err
}

// callUnconfirmed calls unconfirmedMethod, or its predecessor.
func (s *Service) callUnconfirmed(ctx context.Context, node string, req request) (unconfirmedResponse, error) {
	if s.deps.Routes.State().Version >= op.V9 {
		return unconfirmedMethod.Call(ctx, s.deps.Endpoint, node, req)
	}
	resp, err := unconfirmedMethodV8.Call(ctx, s.deps.Endpoint, node, rpc.Uint(req.count))
	return unconfirmedResponse{grant{first: resp.first, term: resp.term}, resp.voters}, err
}
