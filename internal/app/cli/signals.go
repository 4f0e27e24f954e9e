package cli

import (
	"context"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/rs/zerolog"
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
	done := make(chan struct{})
	var joined sync.WaitGroup
	joined.Go(func() { watchSignals(signals, done, cancel, log, exit) })
	return ctx, func() {
		signal.Stop(signals)
		close(done)
		joined.Wait()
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
