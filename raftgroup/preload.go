package raftgroup

import (
	"errors"
	"io"
	"io/fs"
	"os"
)

// preloading is a stream on its way through GroupConfig.Preload to the spool.
type preloading struct {
	*io.PipeWriter
	ended chan error
}

// preload begins that, if the replica is blank; else it is nil. Raft asks on its main goroutine, which takes no entries until the stream has ended.
func (g *Group) preload(spool io.Writer) *preloading {
	if g.cfg.Preload == nil || !g.blank() {
		return nil
	}
	if _, err := os.Stat(g.snapshots.spoolPath()); !errors.Is(err, fs.ErrNotExist) {
		return nil // one that was left may count on what was preloaded for it
	}
	r, w := io.Pipe()
	p := &preloading{w, make(chan error, 1)}
	go func() {
		err := guarded(func() error { return g.cfg.Preload(r, spool) })
		_ = r.CloseWithError(err)
		p.ended <- err
	}()
	return p
}

// end ends the stream, which is whole unless there is a cause, and waits for Preload. p may be nil.
func (p *preloading) end(cause error) error {
	if p == nil {
		return nil
	}
	_ = p.CloseWithError(cause)
	return <-p.ended
}
