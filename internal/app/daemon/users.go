package daemon

import (
	"context"
	"sync"

	"github.com/rs/zerolog"

	"kahuna/commands"
)

// users keeps the handler's ACL users in sync with the cluster.
type users struct {
	stop    context.CancelFunc
	running sync.WaitGroup
}

// followUsers loads the users and reloads them on every change until close.
func followUsers(h *commands.Handler, log zerolog.Logger) *users {
	onError := func(err error) { log.Error().Err(err).Msg("failed to load ACL users; keeping the previous rules") }
	if err := h.Auth().Load(); err != nil {
		onError(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	u := &users{stop: cancel}
	u.running.Go(func() { h.Auth().Follow(ctx, onError) })
	return u
}

func (u *users) close() {
	u.stop()
	u.running.Wait()
}
