// Package upgrade raises the cluster version once every member runs a build that supports it.
//
// Finalization has three phases:
//
//  1. Ask every member for its build. Nothing has changed if one is too old or does not respond.
//  2. Have every member pin its data directory, after which an older build refuses to open it. A
//     member that was rolled back since phase 1 fails this phase.
//  3. Write the version to the cluster state, on the condition that the state has not changed since
//     phase 1. A node that joined in the meantime is therefore checked too.
//
// So no data of the new version exists before all members have lost the ability to roll back.
//
// A cluster below op.Oldest is upgraded differently; see offline.go.
package upgrade

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/async/notify"
	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/base/clock/backoff"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/upgrade/clusterversion"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// Config configures a Service.
type Config struct {
	Self placement.Node
	Join []string // peer addresses of members
	// Oldest is the lowest version at which the node serves. Only tests set it below op.Oldest.
	Oldest op.ClusterVersion
	Build  string // identifies this node's binary to operators
	// Manual keeps the whole cluster from finalizing by itself.
	Manual bool
	Logger zerolog.Logger
}

// Deps is what a Service needs from the rest of the node.
type Deps struct {
	Endpoint *rpc.Endpoint
	Meta     *meta.Store
	Version  *clusterversion.Tracker
	// Pin durably marks the data directory as requiring a build that supports the version.
	Pin    func(op.ClusterVersion) error
	Pinned func() op.ClusterVersion
	// Confirm is Pin for a finalization. It may need the meta group.
	Confirm   func(context.Context, op.ClusterVersion) error
	Routes    func() *router.Routes
	LeadsMeta func() bool
}

// Service reports this node's build and finalizes upgrades.
type Service struct {
	cfg  Config
	deps Deps
	led  chan struct{} // signals that this node has become the meta leader

	waiting atomic.Pointer[waiting] // set until AwaitMembers returns
}

// New returns a Service and registers its RPC handlers.
func New(cfg Config, deps Deps) *Service {
	s := &Service{cfg: cfg, deps: deps, led: make(chan struct{}, 1)}
	buildRPC.Handle(deps.Endpoint, s.handleBuild)
	pinRPC.Handle(deps.Endpoint, s.handlePin)
	rosterRPC.Handle(deps.Endpoint, s.handleRoster)
	return s
}

// ErrBlocked reports that a member prevents finalization. The cluster version was not changed.
var ErrBlocked = errors.New("cannot finalize the upgrade")

// The delay between automatic attempts doubles from retryMin to retryMax.
const (
	retryMin = 5 * time.Millisecond
	retryMax = time.Second
)

// callTimeout limits one round of calls to the members.
const callTimeout = 2 * time.Second

// Run finalizes the upgrade as soon as possible while this node leads the meta group. It returns
// when no automatic finalization is left or ctx ends. A member does not announce that its build was
// replaced, so Run has to ask periodically.
func (s *Service) Run(ctx context.Context) {
	logged := ""
	for pauses := backoff.New(retryMin, retryMax); s.awaitLeadership(ctx); {
		var err error
		if !s.cfg.Manual {
			err = s.finalize(ctx, true)
		}
		if errors.Is(err, ErrBlocked) && err.Error() != logged {
			logged = err.Error()
			s.cfg.Logger.Info().Str("reason", logged).Stringer("version", s.deps.Version.Get()).Msg("the cluster version cannot rise yet")
		}
		if s.Pending() != nil {
			_ = s.raiseToOldest(ctx) // The loop checks the effect.
		}
		if !pauses.Pause(ctx) {
			return
		}
	}
}

// awaitLeadership waits until this node leads the meta group. It returns false once no automatic
// finalization is left or ctx has ended.
func (s *Service) awaitLeadership(ctx context.Context) bool {
	for ctx.Err() == nil && s.deps.Version.Get() < op.Newest {
		if s.cfg.Manual && s.deps.Routes().State.Version >= s.cfg.Oldest {
			return false
		}
		if s.deps.LeadsMeta() {
			return true
		}
		select {
		case <-s.led:
		case <-s.deps.Version.Reached(op.Newest):
		case <-ctx.Done():
		}
	}
	return false
}

// BecameMetaLeader makes Run attempt the finalization. It does not block.
func (s *Service) BecameMetaLeader() { notify.Send(s.led) }

// Finalize raises the cluster to the newest version of this build, and waits until the reachable
// members know. It returns ErrBlocked or an error of package router.
func (s *Service) Finalize(ctx context.Context) error { return s.finalize(ctx, false) }

func (s *Service) finalize(ctx context.Context, automatic bool) error {
	for {
		state, revision, err := s.deps.Meta.State(ctx)
		if err != nil {
			return err
		}
		if state == nil {
			return fmt.Errorf("%w: the cluster is still being created", router.ErrTryAgain)
		}
		if state.Version < op.Newest {
			if err := s.raise(ctx, state, revision, automatic); errors.Is(err, meta.ErrVersion) {
				continue
			} else if err != nil {
				return err
			}
		}
		// A member that does not respond learns the version from the meta log.
		_ = each(ctx, state.Members(), func(ctx context.Context, node string) error {
			_, err := buildRPC.Call(ctx, s.deps.Endpoint, node, buildRequest{Await: op.Newest})
			return err
		})
		return nil
	}
}

// raise runs the three phases on one revision of the cluster state.
func (s *Service) raise(ctx context.Context, state *placement.State, revision uint64, automatic bool) error {
	check := func(ctx context.Context, node string) error {
		name := state.DisplayName(node)
		switch b, err := buildRPC.Call(ctx, s.deps.Endpoint, node, buildRequest{}); {
		case err != nil:
			return fmt.Errorf("node %s is unreachable; start it, or remove it with NODE LEAVE", name)
		case b.MaxVersion < op.Newest:
			return fmt.Errorf("node %s runs build %s, which supports only cluster version %s; upgrade it", name, b.Name, b.MaxVersion)
		case b.Manual && automatic:
			return fmt.Errorf("node %s has upgrade-finalize set to manual; run NODE FINALIZE", name)
		}
		return nil
	}
	pin := func(ctx context.Context, node string) error {
		if _, err := pinRPC.Call(ctx, s.deps.Endpoint, node, pinRequest{Version: op.Newest, Automatic: automatic}); err != nil {
			return fmt.Errorf("node %s did not confirm the new version (%w); other nodes may no longer be able to roll back", state.DisplayName(node), err)
		}
		return nil
	}
	for _, phase := range []func(context.Context, string) error{check, pin} {
		if err := each(ctx, state.Members(), phase); err != nil {
			return fmt.Errorf("%w: %s", ErrBlocked, strings.ReplaceAll(err.Error(), "\n", "; "))
		}
	}
	next := state.Clone()
	next.Version = op.Newest
	if _, err := s.deps.Meta.Put(ctx, meta.StateKey, next.Encode(), revision); err != nil {
		return err
	}
	s.cfg.Logger.Info().Stringer("version", next.Version).Msg("raised the cluster version; older builds can no longer run in this cluster")
	return nil
}

// Builds returns the builds of those nodes that respond.
func (s *Service) Builds(ctx context.Context, nodes []string) map[string]Build {
	var mu sync.Mutex
	builds := map[string]Build{}
	_ = each(ctx, nodes, func(ctx context.Context, node string) error {
		b, err := buildRPC.Call(ctx, s.deps.Endpoint, node, buildRequest{})
		if err == nil {
			mu.Lock()
			defer mu.Unlock()
			builds[node] = b
		}
		return err
	})
	return builds
}

// each calls fn for all nodes concurrently and joins the errors in the order of the nodes.
func each(ctx context.Context, nodes []string, fn func(ctx context.Context, node string) error) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	errs := taskgroup.Map(nodes, func(node string) error { return fn(ctx, node) })
	return errors.Join(errs...)
}
