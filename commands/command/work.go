package command

import (
	"context"

	"kahuna/internal/base/cpugate"
	"kahuna/internal/cluster/router"
)

// Work attributes a session's long reads and scripts to it at the CPU gate, and its writes in their turns.
type Work struct {
	cpugate.Client
	Writer router.Writer
	// attributed is parent with the client. It is cached because most calls have the same context.
	parent, attributed context.Context
}

// Context returns a context whose long work belongs to the session.
func (w *Work) Context(ctx context.Context) context.Context {
	if ctx != w.parent && ctx != w.attributed {
		w.parent, w.attributed = ctx, cpugate.WithClient(router.WithWriter(ctx, &w.Writer), &w.Client)
	}
	return w.attributed
}
