package lockrun

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"kahuna/client"
	"kahuna/internal/app/exit"
	"kahuna/internal/base/text"
)

// OnLost selects what happens to the command when a lock or lease is lost.
type OnLost string

const (
	Term     OnLost = "term"     // SIGTERM, then SIGKILL after the grace period
	Kill     OnLost = "kill"     // SIGKILL at the last moment
	Continue OnLost = "continue" // only print a message
)

// Options configures Lock and Lease.
type Options struct {
	TTL    time.Duration // of the locks or the lease
	Client client.Options
	// Addr is the command's KAHUNA_ADDR. If it is empty, the command gets Client.Addrs.
	Addr    string
	Command []string
	Environ []string      // the KAHUNA_LOCK_ or KAHUNA_LEASE_ variables are added
	Grace   time.Duration // between SIGTERM and SIGKILL, within the lease; at most TTL/2
	OnLost  OnLost
	Log     io.Writer // messages for the user
}

// renewer is the part of client.Hold and client.Lease that the supervisor needs.
type renewer interface {
	Context() context.Context
	Expiry() time.Time
	Renewed() <-chan time.Time
	RenewUntilReleased()
}

// held is what the command runs under.
type held struct {
	renewer
	noun    string        // "lock" or "lease"
	ttl     time.Duration // its length, which for an adopted lease is not Options.TTL
	environ []string      // describes it to the command
	release func(context.Context) error
}

// acquirer acquires locks or a lease. After an error nothing is held.
type acquirer func(context.Context, *client.Pool) (*held, error)

// run acquires, runs the command and releases.
func run(ctx context.Context, o Options, acquire acquirer) error {
	terminal := onTerminal()
	signals := listen(terminal)
	defer signal.Stop(signals)
	pool := client.NewPool(o.Client)
	defer pool.Close()
	var h *held
	err := untilSignal(ctx, signals, func(ctx context.Context) (err error) {
		h, err = acquire(ctx, pool)
		return err
	})
	if h == nil {
		return err
	}
	if h.ttl != o.TTL {
		o.TTL, o.Grace = h.ttl, min(o.Grace, h.ttl/3)
	}
	status := 0
	if err == nil {
		status, err = runHeld(o, h, signals, terminal)
	}
	interrupted := err != nil || slices.Contains(ending, os.Signal(syscall.Signal(status-128)))
	if failed := release(ctx, h, signals, interrupted); failed != nil && err == nil {
		fmt.Fprintf(o.Log, "kahuna: failed to release the %s; it expires within %v: %s\n", h.noun, o.TTL, text.Escape(failed.Error()))
	}
	if status != 0 {
		return exit.With(status, nil)
	}
	return err
}

// release releases h. It waits for a slow cluster unless the run was interrupted or a terminating signal arrives.
func release(ctx context.Context, h *held, signals <-chan os.Signal, interrupted bool) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if interrupted {
		cancel() // The client still tries for two seconds.
	}
	untilSignal(ctx, signals, func(ctx context.Context) error {
		err = h.release(ctx)
		return nil
	})
	return err
}

// untilSignal runs acquire, and cancels it if a terminating signal arrives.
func untilSignal(ctx context.Context, signals <-chan os.Signal, acquire func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	done := make(chan error, 1)
	go func() { done <- acquire(ctx) }()
	for {
		select {
		case err := <-done:
			return cmp.Or(context.Cause(ctx), err) // A signal wins even over a grant; the command has not started.
		case s := <-signals:
			switch {
			case slices.Contains(ending, s):
				cancel(exit.With(128+int(s.(syscall.Signal)), nil))
			case s == syscall.SIGTSTP:
				syscall.Kill(os.Getpid(), syscall.SIGSTOP)
			}
		}
	}
}

// runHeld runs the command while the leases are renewed.
func runHeld(o Options, h *held, signals <-chan os.Signal, terminal bool) (int, error) {
	cmd := exec.Command(o.Command[0], o.Command[1:]...)
	if errors.Is(cmd.Err, exec.ErrDot) {
		cmd.Err = nil // PATH contains ".": follow it, as a shell does
	}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.Env = slices.Concat(o.Environ, h.environ, []string{"KAHUNA_ADDR=" + cmp.Or(o.Addr, strings.Join(o.Client.Addrs, ","))})
	h.RenewUntilReleased() // the command may outlive the context, with Continue
	p, err := start(cmd, !terminal, o.OnLost == Continue)
	if err != nil {
		return 0, err
	}
	w := newSupervisor(o, h.noun, h.Expiry(), p, func() bool { return terminal && foreground() })
	if p.adoptErr != nil {
		w.logf("cannot adopt orphaned processes: %v; they may outlive the %s, so end scripts with exec", p.adoptErr, h.noun)
	}
	w.renewed = h.Renewed()
	defer context.AfterFunc(h.Context(), func() { w.taken <- context.Cause(h.Context()) })()
	w.watch(signals)
	if w.stopping() {
		return 0, exit.With(exit.Lost, fmt.Errorf("the command was stopped: %w", w.lost))
	}
	return p.status(), nil
}
