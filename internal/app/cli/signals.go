package cli

import (
	"context"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/app/config"
	"kahuna/internal/app/exit"
	"kahuna/internal/base/async/taskgroup"
)

// signalDebounce is the period in which further signals count as the first. For example, timeout(1)
// signals the process and then its process group.
const signalDebounce = 500 * time.Millisecond

// signalPolicy says how a command responds to SIGTERM and SIGINT.
type signalPolicy struct {
	log zerolog.Logger
	// exit ends the process at a repeated signal. The code is 128 plus the signal number.
	exit func(code int)
	// ignoreRepeatedTerm lets only SIGINT force the exit. Kubernetes can repeat its SIGTERM while a node
	// waits until the cluster can lose it.
	ignoreRepeatedTerm bool
}

// untilSignal returns a context that ends at the first SIGTERM or SIGINT. Another signal after
// signalDebounce forces the exit. release stops the signal handling.
func untilSignal(parent context.Context, p signalPolicy) (ctx context.Context, release func()) {
	ctx, cancel := context.WithCancel(parent)
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	watching := taskgroup.NewStopper(context.Background())
	watching.Go(func() { p.watch(signals, watching.Context().Done(), cancel) })
	return ctx, func() {
		signal.Stop(signals)
		watching.Stop()
		cancel()
	}
}

func (p signalPolicy) watch(signals <-chan os.Signal, done <-chan struct{}, cancel func()) {
	force := "send the signal again to exit immediately"
	if p.ignoreRepeatedTerm {
		force = "send SIGINT to exit immediately"
	}
	var first time.Time
	for {
		select {
		case <-done:
			return
		case s := <-signals:
			switch {
			case first.IsZero():
				first = time.Now()
				p.log.Info().Stringer("signal", s).Msg("shutting down; " + force)
				cancel()
			case time.Since(first) < signalDebounce:
			case s == syscall.SIGTERM && p.ignoreRepeatedTerm:
				p.log.Info().Stringer("signal", s).Msg("already shutting down; " + force)
			default:
				p.log.Warn().Stringer("signal", s).Msg("exiting immediately")
				p.exit(128 + int(s.(syscall.Signal)))
				return
			}
		}
	}
}

// reloadOnHangup calls load at every SIGHUP and sends the result on reloads. It logs an invalid
// configuration and sends nothing for it. stop ends the signal handling. It does not wait for load,
// which can hang in the file system.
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
		running.Cancel()
	}
}

// signalGrace is how long a command may go on after a deferred signal.
const signalGrace = time.Second

// deferSignal makes the first SIGINT, SIGTERM or SIGHUP arrive on a channel instead of ending the process. It calls abort
// after signalGrace, and ends the process after twice that time. Further signals have no effect, because timeout(1) sends
// its signal twice. A signal that the process ignores stays ignored. release restores the usual handling, and returns the
// signal if the caller has not received it.
func deferSignal(abort func()) (first <-chan os.Signal, release func() os.Signal) {
	caught, passed, released := make(chan os.Signal, 1), make(chan os.Signal, 1), make(chan struct{})
	for _, s := range []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP} {
		if !signal.Ignored(s) {
			signal.Notify(caught, s)
		}
	}
	var passing sync.WaitGroup
	passing.Go(func() {
		defer close(passed)
		s, ok := <-caught
		if !ok {
			return
		}
		passed <- s
		end := func() {
			signal.Stop(caught)
			raise(s)
		}
		for _, step := range []func(){abort, end} {
			select {
			case <-released:
				return
			case <-time.After(signalGrace):
				step()
			}
		}
	})
	return passed, func() os.Signal {
		signal.Stop(caught)
		close(caught)
		close(released)
		passing.Wait()
		return <-passed
	}
}

// raise ends the process by a signal that it has deferred, so that a calling shell sees the same status as without
// the deferral. It returns only if the signal has no effect, as in process 1 of a container.
func raise(s os.Signal) error {
	if self, err := os.FindProcess(os.Getpid()); err == nil && self.Signal(s) == nil {
		time.Sleep(time.Second) // Another thread may get the signal.
	}
	return exit.With(128+int(s.(syscall.Signal)), nil)
}
