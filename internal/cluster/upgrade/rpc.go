package upgrade

import (
	"context"
	"errors"
	"fmt"

	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// The messages are JSON, so that builds of all later versions can exchange them.
var (
	// Late copy: it only reads.
	buildRPC = rpc.NewJSONMethod[buildRequest, Build](rpc.BuildInfo)
	// Late copy: it names a version, and the pin only rises. The node checks its build and settings when the
	// request arrives, and a finalization that fails reports that nodes may be pinned.
	pinRPC = rpc.NewJSONMethod[pinRequest, rpc.Empty](rpc.PinVersion)
)

// buildRequest asks for a node's Build. The node responds once it knows that the cluster has
// reached version Await.
type buildRequest struct{ Await op.ClusterVersion }

// Build describes the binary that a node runs.
type Build struct {
	Name       string
	MaxVersion op.ClusterVersion // the highest cluster version that it supports
	Manual     bool              // see Config.Manual
}

// pinRequest asks a node to pin its data directory to a version.
type pinRequest struct {
	Version   op.ClusterVersion
	Automatic bool // no operator asked for it
}

func (s *Service) handleBuild(ctx context.Context, req buildRequest) (Build, error) {
	select {
	case <-s.deps.Version.Reached(min(req.Await, op.Newest)):
		return Build{Name: s.cfg.Build, MaxVersion: op.Newest, Manual: s.cfg.Manual}, nil
	case <-ctx.Done():
		return Build{}, ctx.Err()
	}
}

func (s *Service) handlePin(ctx context.Context, req pinRequest) (resp rpc.Empty, err error) {
	switch {
	case req.Version > op.Newest:
		return resp, fmt.Errorf("its build supports only cluster version %s", op.Newest)
	case req.Automatic && s.cfg.Manual:
		return resp, errors.New("it has upgrade-finalize set to manual")
	}
	return resp, s.deps.Confirm(ctx, req.Version)
}
