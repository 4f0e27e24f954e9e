package server

import "time"

// drainTime is how long after its last reply a client with Limits.Drain may still send a write. Such a client checks a
// connection that was idle for half a second with PING. The rest allows for a round trip. It is short because the clients
// of a single node cannot renew their locks until that has stopped and started again.
const drainTime = 750 * time.Millisecond

const errStopping = "TRYAGAIN the node is stopping; nothing was changed, use another node"

// drain ends a connection after Shutdown has begun. Without Limits.Drain it only returns cause. Otherwise it closes the
// session, and refuses the commands that are still on their way, so that their sender knows that they have not run.
func (c *conn) drain(cause error) error {
	if !c.session.Limits().Drain {
		return cause
	}
	c.closeSession()
	c.session = nil
	// A refusal does not extend the time, or retries would keep the node from stopping.
	end := c.active.Add(drainTime)
	if c.replied.After(c.active) {
		end = c.replied.Add(drainTime)
	}
	for {
		if cmds := c.nextBatch(); len(cmds) > 0 {
			for range cmds {
				c.w.Error(errStopping)
			}
			if err := c.out.send(true); err != nil {
				return err
			}
			c.releaseBatch()
			continue
		}
		if c.scanner.midCommand() {
			end = c.active.Add(drainTime)
		}
		if c.scanner.err != nil || c.readErr != nil || !time.Now().Before(end) {
			return ErrClosed
		}
		c.nc.SetReadDeadline(end)
		c.readOnce()
	}
}
