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

// oneStop is for how long signals belong to the first one: timeout, for one, signals the process and then its whole group.
const oneStop = 500 * time.Millisecond

// untilSignal gives a context that ends at the first SIGTERM or SIGINT. At one after oneStop, exit ends the process at once, with
// the code that a shell gives a process which died of that signal. release takes the signals back and joins the goroutine.
func untilSignal(parent context.Context, log zerolog.Logger, exit func(code int)) (ctx context.Context, release func()) {
	ctx, cancel := context.WithCancel(parent)
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	done := make(chan struct{})
	var joined sync.WaitGroup
	joined.Go(func() { watch(signals, done, cancel, log, exit) })
	return ctx, func() {
		signal.Stop(signals)
		close(done)
		joined.Wait()
		cancel()
	}
}

func watch(signals <-chan os.Signal, done <-chan struct{}, cancel func(), log zerolog.Logger, exit func(code int)) {
	var first time.Time
	for {
		select {
		case <-done:
			return
		case s := <-signals:
			switch {
			case first.IsZero():
				first = time.Now()
				log.Info().Stringer("signal", s).Msg("stopping; once more to stop at once")
				cancel()
			case time.Since(first) >= oneStop:
				log.Warn().Stringer("signal", s).Msg("stopping at once")
				exit(128 + int(s.(syscall.Signal)))
				return
			}
		}
	}
}
