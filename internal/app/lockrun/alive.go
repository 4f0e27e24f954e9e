package lockrun

import (
	"context"
	"errors"
	"time"

	"kahuna/client"
	"kahuna/internal/base/clock"
)

// aliveInterval is the interval of liveness checks during a wait.
const aliveInterval = 10 * time.Second

// errSilent aborts a wait at an unresponsive server.
var errSilent = errors.New("the server stopped responding")

// whileAlive runs a blocking call and cancels it if its server stops replying to PING. The
// connection alone does not reveal a frozen server, because its kernel keeps the socket open.
func (h *holder) whileAlive(ctx context.Context, call func(context.Context) error) error {
	if err := h.ping(ctx, h.c); err != nil { // connects, so that Addr is known
		return err
	}
	o := h.o
	o.Addrs = []string{h.c.Addr()}
	ctx, cancel := context.WithCancelCause(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		c := client.New(o)
		defer c.Close()
		for clock.Pause(ctx, aliveInterval) {
			if h.silent(ctx, c) {
				cancel(errSilent)
			}
		}
	}()
	err := call(ctx)
	cancel(nil)
	<-done
	return err
}

// silent reports whether the server sends no reply at all. An error reply counts as a reply.
func (h *holder) silent(ctx context.Context, c *client.Client) bool {
	ctx, cancel := context.WithTimeout(ctx, 2*callTimeout)
	defer cancel()
	err := c.Try(ctx, client.Policy{Attempt: callTimeout, Repeatable: true}, func(ctx context.Context) error { return h.ping(ctx, c) })
	refused := (*client.ServerError)(nil)
	return err != nil && !errors.As(err, &refused)
}

func (h *holder) ping(ctx context.Context, c *client.Client) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	_, err := c.Do(ctx, "PING")
	return err
}
