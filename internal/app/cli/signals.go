package cli

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/app/config"
	"kahuna/internal/base/async/taskgroup"
)

// signalDebounce is the period in which further signals count as the first. For example, timeout(1)
// signals the process and then its process group.
const signalDebounce = 500 * time.Millisecond

// untilSignal returns a context that ends at the first SIGTERM or SIGINT. Another signal after
// signalDebounce calls exit with 128 plus the signal number. release stops the signal handling.
func untilSignal(parent context.Context, log zerolog.Logger, exit func(code int)) (ctx context.Context, release func()) {
	ctx, cancel := context.WithCancel(parent)
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	watching := taskgroup.NewStopper(context.Background())
	watching.Go(func() { watchSignals(signals, watching.Context().Done(), cancel, log, exit) })
	return ctx, func() {
		signal.Stop(signals)
		watching.Stop()
		cancel()
	}
}

func watchSignals(signals <-chan os.Signal, done <-chan struct{}, cancel func(), log zerolog.Logger, exit func(code int)) {
	var first time.Time
	for {
		select {
		case <-done:
			return
		case s := <-signals:
			switch {
			case first.IsZero():
				first = time.Now()
				log.Info().Stringer("signal", s).Msg("shutting down; send the signal again to exit immediately")
				cancel()
			case time.Since(first) >= signalDebounce:
				log.Warn().Stringer("signal", s).Msg("exiting immediately")
				exit(128 + int(s.(syscall.Signal)))
				return
			}
		}
	}
}

// reloadOnHangup calls load at every SIGHUP and sends the result on reloads. It logs an invalid
// configuration and sends nothing for it. stop ends the signal handling.
func reloadOnHangup(load func() (*config.Config, error), log zerolog.Logger) (reloads <-chan *config.Config, stop func()) {
	hangups, loaded := make(chan os.Signal, 1), make(chan *config.Config)
	signal.Notify(hangups, syscall.SIGHUP)
	running := taskgroup.NewStopper(context.Background())
	running.Go(func() {
		for range hangups {
			cfg, err := load()
			if err != nil {
				log.Error().Err(err).Msg("cannot reload the settings; keeping the current ones")
				continue
			}
			select {
			case loaded <- cfg:
			case <-running.Context().Done():
			}
		}
	})
	return loaded, func() {
		signal.Stop(hangups)
		close(hangups)
		running.Stop()
	}
}
