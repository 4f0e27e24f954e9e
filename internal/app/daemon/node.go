package daemon

import (
	"context"
	"net"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"kahuna/internal/app/config"
	"kahuna/server"
)

// clients serves client connections on all ports. *server.Server implements it.
type clients interface {
	// Serve takes ownership of l and serves it until Shutdown. It then returns server.ErrClosed,
	// immediately if Shutdown was called first.
	Serve(l net.Listener, port server.PortKind) error
	// Shutdown stops accepting, waits for running commands until ctx ends, and closes all
	// connections.
	Shutdown(ctx context.Context) error
}

// runningNode is what run needs from a node.
type runningNode interface {
	// Ready returns nil if the node can serve commands, and otherwise the reasons, joined. It does
	// not block.
	Ready() error
	// Failed delivers the node's fatal error, if any. The channel is never closed.
	Failed() <-chan error
	Collector() prometheus.Collector
	Clients() clients
	Console() http.Handler
	// AwaitSafeStop blocks while the cluster cannot lose this node. It calls report with each new
	// reason, and returns the last one if ctx ends first. Clients are still served.
	AwaitSafeStop(ctx context.Context, report func(reason error)) error
	// DisconnectCrowd moves a commands.Crowd to the other nodes, if there is one. Clients are still served.
	DisconnectCrowd(ctx context.Context)
	// DrainLeaders transfers this node's leaderships to other nodes until ctx ends. Clients are
	// still served.
	DrainLeaders(ctx context.Context)
	// IsMaster reports whether the Sentinel ports name this node.
	IsMaster() bool
	// HandOverMaster makes the Sentinel ports name another node, if they name this one.
	HandOverMaster(ctx context.Context)
	// AbortCommands ends the work that commands wait for even after their connections have ended.
	AbortCommands()
	// Close stops the node and makes the store durable. The clients must have been shut down.
	Close() error
}

// opener opens the node in the locked directory cfg.DataDir. The node takes ownership of ports.peer
// and only reads the addresses of the other listeners. An opener may give up when ctx ends, and
// leaves nothing running after an error.
type opener func(ctx context.Context, cfg *config.Config, ports *ports, log zerolog.Logger) (runningNode, error)
