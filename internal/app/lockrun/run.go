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
)

const (
	// GraceDefault is the default of Options.Grace, if that is at most a third of the TTL.
	GraceDefault = 5 * time.Second
	// TTLDefault is the default of Options.TTL. The grace period shortens the time for a renewal, so with
	// client.TTLDefault a job would not survive an outage of 8 s.
	TTLDefault = 30 * time.Second
	// DrainDefault is the default of Options.Drain if there is a check.
	DrainDefault = 2 * time.Second
)

// OnLost selects what happens to the command when a lock or lease is lost.
type OnLost string

const (
	Term     OnLost = "term"     // SIGTERM, then SIGKILL after the grace period
	Kill     OnLost = "kill"     // SIGKILL at the last moment
	Continue OnLost = "continue" // only print a message
	Register OnLost = "register" // write the keys again on a new lease; only for Lease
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
	Quiet   bool      // Lock prints nothing about a long wait
	Check   Check     // only for Lease
	// Drain is the time between the removal of the keys of Lease and a terminating signal.
	Drain time.Duration
}

// renewer is the part of client.Hold and client.Lease that the holder needs.
type renewer interface {
	Context() context.Context
	Expiry() time.Time
	Renewed() <-chan time.Time
	RenewUntilReleased()
}

// unexpiring is the renewer of a job that depends on no lock or lease. Only the end of ctx stops that job.
type unexpiring struct{ ctx context.Context }

func (u unexpiring) Context() context.Context { return u.ctx }
func (unexpiring) Expiry() time.Time          { return time.Now().Add(client.Forever) }
func (unexpiring) Renewed() <-chan time.Time  { return nil }
func (unexpiring) RenewUntilReleased()        {}

// held is what the command runs under.
type held struct {
	renewer
	noun    string                      // "lock", "lease" or "watch"
	ttl     time.Duration               // its length, which for an adopted lease is not Options.TTL
	environ []string                    // describes it to the command
	release func(context.Context) error // nil for a job of Run
	// registration is nil without keys.
	registration *registration
}

// acquirer acquires locks or a lease. After an error nothing is held.
type acquirer func(context.Context, *client.Pool, *messageLog) (*held, error)

// interruptedStatus is the exit code after SIGINT.
const interruptedStatus = 128 + int(syscall.SIGINT)

// run acquires, runs the job and releases. If SIGINT has ended one of these steps, run may end the process.
func run(ctx context.Context, o Options, acquire acquirer) error {
	terminal := OnTerminal()
	signals := listen(forwarded(terminal))
	defer signal.Stop(signals)
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // The job would inherit signal.Ignore.
	j := &holder{input: os.Stdin, terminal: terminal, signals: signals, log: newMessageLog(o.Log)}
	err := j.run(ctx, o, acquire)
	j.log.close()
	if j.interrupted && exit.Code(err) == interruptedStatus {
		dieOfInterrupt(terminal)
	}
	return err
}

func (j *holder) run(ctx context.Context, o Options, acquire acquirer) error {
	pool := client.NewPool(o.Client)
	defer pool.Close()
	var h *held
	err := untilSignal(ctx, j.signals, func(ctx context.Context) (err error) {
		h, err = acquire(ctx, pool, j.log)
		return err
	})
	j.interrupted = exit.Code(err) == interruptedStatus
	if h == nil {
		return err
	}
	if h.ttl != o.TTL {
		o.TTL, o.Grace = h.ttl, min(o.Grace, h.ttl/3)
	}
	h.environ = append(h.environ, "KAHUNA_ADDR="+cmp.Or(o.Addr, strings.Join(o.Client.Addrs, ",")))
	status := 0
	if err == nil {
		status, err = j.runHeld(o, h)
	}
	cancelled := err != nil || slices.Contains(ending, os.Signal(syscall.Signal(status-128)))
	interrupted, failed := release(ctx, h, j.signals, cancelled)
	switch {
	case failed == nil || err != nil:
	case errors.Is(failed, client.ErrLost):
		j.log.print(fmt.Sprintf("the %s was lost before its release, so check the command's result: %v", h.noun, failed))
		if o.OnLost != Continue && !cancelled {
			status = exit.Lost
		}
	default:
		j.log.print(fmt.Sprintf("failed to release the %s; it expires within %v: %v", h.noun, o.TTL, failed))
	}
	if interrupted && !j.interrupted { // The command had no chance to handle this Ctrl-C.
		j.interrupted, status = true, interruptedStatus
	}
	if status != 0 {
		return exit.With(status, nil)
	}
	return err
}

// release releases h. It waits for a slow cluster unless the run was cancelled or a terminating signal arrives.
// It reports whether that signal was SIGINT.
func release(ctx context.Context, h *held, signals <-chan os.Signal, cancelled bool) (interrupted bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if cancelled {
		cancel() // The client still tries for two seconds.
	}
	ended := untilSignal(ctx, signals, func(ctx context.Context) error {
		err = h.release(ctx)
		return nil
	})
	return exit.Code(ended) == interruptedStatus, err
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

// runHeld runs the command of o under h, and returns the exit code.
func (j *holder) runHeld(o Options, h *held) (int, error) {
	cmd := exec.Command(o.Command[0], o.Command[1:]...)
	if cmd.Err != nil && !errors.Is(cmd.Err, exec.ErrDot) { // If PATH contains ".", follow it, as a shell does.
		return 0, CannotRun(cmd.Err)
	}
	return j.runJob(jobSpec{Path: cmd.Path, Args: cmd.Args, Env: slices.Concat(o.Environ, h.environ), Terminal: j.terminal,
		Noun: h.noun, TTL: o.TTL, Grace: o.Grace, OnLost: o.OnLost, Unheld: h.release == nil}, h)
}

// CannotRun returns the error for a command that did not start, with the exit code that a shell would give.
func CannotRun(err error) error {
	code := exit.CannotRun
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, os.ErrNotExist) {
		code = exit.NotFound
	}
	return exit.With(code, fmt.Errorf("cannot run the command: %w", err))
}
