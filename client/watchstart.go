package client

import "context"

// watchStart is a request for the present, which all watches share that begin before it is sent.
type watchStart struct {
	done     chan struct{} // closed when position is set
	position int64         // 0 after a failure
}

// startWatch moves a cursor to the present. It avoids the connection of the watches, where it could wait for a large
// page or a silent server, and miss the writes of that time. If the request of another watch fails, the cursor stays
// at 0, and its first request for a page finds the present.
func (p *Pool) startWatch(ctx context.Context, cursor *feedCursor) error {
	p.mu.Lock()
	sends := p.unsentStart == nil
	if sends {
		p.unsentStart = &watchStart{done: make(chan struct{})}
	}
	start := p.unsentStart
	p.mu.Unlock()

	var err error
	if sends {
		err = p.sendStart(ctx, start, cursor)
	}
	select {
	case <-start.done:
		if start.position != 0 {
			cursor.advance(start.position)
		}
	case <-ctx.Done():
	}
	return err
}

// sendStart uses KCHANGES, because the user may lack the permission for TIMESTAMP.
func (p *Pool) sendStart(ctx context.Context, start *watchStart, cursor *feedCursor) error {
	stopSharing := func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.unsentStart == start {
			p.unsentStart = nil
		}
	}
	defer close(start.done)
	defer stopSharing()
	return p.retry(ctx, "", true, func(ctx context.Context, c *Client) error {
		stopSharing()
		r, err := p.doBounded(ctx, c, true, cursor.command("KCHANGES")...)
		if err == nil {
			err = r.checkPage("KCHANGES")
		}
		if err == nil {
			start.position = r.Parts[0].Int
		}
		return err
	})
}
