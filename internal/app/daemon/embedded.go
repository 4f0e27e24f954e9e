package daemon

import (
	"context"
	"net"
	"sync"

	"github.com/rs/zerolog"

	"kahuna/internal/app/config"
	"kahuna/internal/cluster/backup"
	"kahuna/internal/cluster/node"
	"kahuna/internal/redis/audit"
	"kahuna/server"
	"kahuna/txn/coord"
)

// Embedded serves clients from a node that the caller opens and closes. It has the components that Run
// puts on top of a node, so a simulation tests the sessions of a real server.
type Embedded struct {
	k       *kahunaNode
	serving sync.WaitGroup
}

// Embed returns the server for the node that the caller will open with c, and adds its callbacks to c.
func Embed(cfg *config.Config, c *node.Config) *Embedded {
	k := &kahunaNode{cfg: cfg, log: zerolog.Nop(), memory: newClientPool(cfg), audit: audit.New(zerolog.Nop())}
	c.Register, c.OnChanges, c.OnLease = k.register, k.changed, k.leaseDue
	return &Embedded{k: k}
}

// Start serves the clients of l, whose address must be a *net.TCPAddr, from the open node.
func (e *Embedded) Start(n *node.Node, l net.Listener) {
	e.k.node = n
	e.k.startServices(&ports{client: l, cluster: l, peer: l, admin: l}, backup.Plan{}, &logLevel{})
	e.serving.Go(func() {
		_ = e.k.server.Serve(l, server.PortMain) // The caller owns the listener, and so knows its errors.
	})
}

// Coordinator returns the transaction coordinator of the started server.
func (e *Embedded) Coordinator() *coord.Coordinator { return e.k.coord }

// Close stops the server. It aborts the running commands when ctx ends. The node stays open.
func (e *Embedded) Close(ctx context.Context) {
	_ = e.k.server.Shutdown(ctx) // It fails only with the error of ctx.
	e.serving.Wait()
	e.k.stopServices()
}
