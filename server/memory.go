package server

import (
	"errors"
	"time"

	"kahuna/internal/base/memory"
)

// A command is in memory several times before it is applied: in the input buffer, in its arguments
// and in a log entry. Each argument can also become an operation with a result.
const (
	commandCopies = 3
	argumentCost  = 256
)

// CommandCost returns the memory that is reserved for a command of the given wire size.
func CommandCost(bytes, args int) int { return bytes*commandCopies + args*argumentCost }

// admit reserves memory for the scanner's frames and its current command. Only the first command of
// a batch waits, and the client is not read meanwhile. Any other command that does not fit starts
// the next batch, for which admit returns false.
func (c *conn) admit(bytes int, first bool) (ok bool, refusal string) {
	if !first {
		return c.account.TrySpare(memory.Input, bytes), ""
	}
	if c.account.Try(memory.Input, bytes) {
		return true, ""
	}
	defer c.extendTimeouts(time.Now())
	switch err := c.account.Wait(c.ctx, memory.Input, bytes); {
	case errors.Is(err, memory.ErrTooLarge):
		return true, "ERR " + err.Error()
	case err != nil:
		return true, "TRYAGAIN " + err.Error()
	}
	return true, ""
}

// releaseBatch releases the memory of a batch whose replies have been sent.
func (c *conn) releaseBatch() {
	c.account.Set(memory.Input, 0)
	c.account.Set(memory.Reply, 0)
	c.limitSpare()
}

// spareBytesFree is the size of the buffers that a connection may always keep between batches.
const spareBytesFree = 16 << 10

// slotBytes is the size of a frame and its Command.
const slotBytes = 112

// limitSpare frees the connection's large buffers unless the server has room to keep them for the
// next batch.
func (c *conn) limitSpare() {
	if c.account == nil {
		return
	}
	spare := max(0, len(c.scanner.buf)+c.w.Cap()+cap(c.scanner.frames)*slotBytes-spareBytesFree)
	if spare == c.spare {
		return
	}
	if !c.srv.spare.take(spare - c.spare) {
		c.srv.spare.take(-c.spare)
		spare = 0
		c.scanner.shrinkToFit()
		c.batch.cmds = nil
		if c.w.Len() == 0 {
			c.w.Release()
		}
	}
	c.spare = spare
}

// releaseMemory releases everything that a closed connection held.
func (c *conn) releaseMemory() {
	c.scanner.free()
	c.account.Close()
	c.srv.spare.take(-c.spare)
	c.out.chargePushed(-int(c.out.pushedBytes.Load()))
}
