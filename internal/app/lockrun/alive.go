package lockrun

import (
	"context"
	"errors"
	"time"

	"kahuna/client"
	"kahuna/internal/base/clock"
)

// aliveInterval is how often a server is asked for a sign of life while a lock is waited for at it.
const aliveInterval = 10 * time.Second

// errSilent is why a wait at a server is given up.
var errSilent = errors.New("the server does not answer any more")

// whileAlive runs a call that may wait for long, and ends it when its server does not answer others. One that is stopped or hangs can't
// be told by the connection, which its kernel keeps.
func (h *holder) whileAlive(ctx context.Context, call func(context.Context) error) error {
	if err := h.ping(ctx, h.c); err != nil { // so that it is known which server is asked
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

// silent tells whether a server gives no answer, not even that it refuses.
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
