package server

import "time"

// drainTime is how long after its last reply a client with Limits.Drain may still send a write. Such a client checks a
// connection that was idle for half a second with PING. The rest allows for a round trip.
const drainTime = 1500 * time.Millisecond

const errStopping = "TRYAGAIN the node is stopping; nothing was changed, use another node"

// drain ends a connection after Shutdown has begun. Without Limits.Drain it only returns cause. Otherwise it closes the
// session, and refuses the commands that are still on their way, so that their sender knows that they have not run.
func (c *conn) drain(cause error) error {
	if !c.session.Limits().Drain {
		return cause
	}
	c.closeSession()
	c.session = nil
	for {
		if cmds := c.nextBatch(); len(cmds) > 0 {
			for range cmds {
				c.w.Error(errStopping)
			}
			if err := c.out.send(true); err != nil {
				return err
			}
			c.releaseBatch()
			c.replied = time.Now()
			continue
		}
		end := later(c.replied, c.active).Add(drainTime)
		if c.scanner.err != nil || c.readErr != nil || !time.Now().Before(end) {
			return ErrClosed
		}
		c.nc.SetReadDeadline(end)
		c.readOnce()
	}
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
