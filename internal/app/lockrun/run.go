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
	"strconv"
	"strings"
	"syscall"
	"time"

	"kahuna/client"
	"kahuna/internal/base/text"
)

// OnLost selects what happens to the command when a lock is lost or cannot be renewed in time.
type OnLost string

const (
	Term     OnLost = "term"     // SIGTERM, then SIGKILL after the grace period
	Kill     OnLost = "kill"     // SIGKILL at the last moment
	Continue OnLost = "continue" // only print a message
)

// Options configures Run.
type Options struct {
	Lock   Lock
	Client client.Options
	// Addr is the command's KAHUNA_ADDR. If it is empty, the command gets Client.Addrs.
	Addr    string
	Command []string
	Environ []string // the KAHUNA_LOCK_ variables are added
	Stdin   *os.File
	Stdout  *os.File
	Stderr  *os.File
	Grace   time.Duration // between SIGTERM and SIGKILL, within the lease; at most TTL/2
	OnLost  OnLost
	Log     io.Writer // messages for the user
}

// Run acquires the locks, runs the command and releases the locks. It returns the command's exit
// status, which is 128+n if signal n killed it. Its error is a *HeldError, *SignalError,
// *LostError, *StartError or a client error.
func Run(ctx context.Context, o Options) (status int, err error) {
	terminal := onTerminal()
	signals := listen(terminal)
	defer signal.Stop(signals)
	h := newHolder(o.Lock, o.Client)
	defer h.close()
	if err := acquireUntil(ctx, h, signals); err != nil {
		if held := (*HeldError)(nil); !errors.As(err, &held) {
			h.release(ctx)
		}
		return 0, err
	}
	status, err = runHeld(ctx, o, h, signals, terminal)
	if failed := h.release(ctx); failed != nil && err == nil {
		fmt.Fprintf(o.Log, "kahuna: failed to release the lock; it expires within %v: %s\n", o.Lock.TTL, text.Escape(failed.Error()))
	}
	return status, err
}

// acquireUntil acquires the locks unless a terminating signal arrives first.
func acquireUntil(ctx context.Context, h *holder, signals <-chan os.Signal) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	done := make(chan error, 1)
	go func() { done <- h.acquire(ctx) }()
	for {
		select {
		case err := <-done:
			if end := (*SignalError)(nil); errors.As(context.Cause(ctx), &end) {
				return end // even if the lock was just granted; the command has not started
			}
			return err
		case s := <-signals:
			switch {
			case slices.Contains(ending, s):
				cancel(&SignalError{s.(syscall.Signal)})
			case s == syscall.SIGTSTP:
				syscall.Kill(os.Getpid(), syscall.SIGSTOP)
			}
		}
	}
}

// runHeld runs the command while the leases are renewed.
func runHeld(ctx context.Context, o Options, h *holder, signals <-chan os.Signal, terminal bool) (int, error) {
	cmd := exec.Command(o.Command[0], o.Command[1:]...)
	if errors.Is(cmd.Err, exec.ErrDot) {
		cmd.Err = nil // PATH contains ".": follow it, as a shell does
	}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = o.Stdin, o.Stdout, o.Stderr
	cmd.Env = append(slices.Clone(o.Environ), environment(o, h)...)
	p, err := start(cmd, !terminal, o.OnLost == Continue)
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithCancel(ctx)
	w := newSupervisor(o, h, p, func() bool { return terminal && foreground() })
	go w.keepAlive(ctx)
	w.watch(signals)
	cancel()
	<-w.kept
	h.ends = w.ends
	if w.lost != nil && o.OnLost != Continue {
		return 0, &LostError{w.lost}
	}
	return p.status(), nil
}

// environment returns the variables that describe the locks to the command. Names and tokens are
// space-separated, in command-line order.
func environment(o Options, h *holder) []string {
	var tokens []string
	for _, name := range o.Lock.Names {
		tokens = append(tokens, strconv.FormatInt(h.tokens[name], 10))
	}
	return []string{
		"KAHUNA_LOCK_NAME=" + strings.Join(o.Lock.Names, " "),
		"KAHUNA_LOCK_TOKEN=" + strings.Join(tokens, " "),
		"KAHUNA_LOCK_OWNER=" + o.Lock.Owner,
		"KAHUNA_LOCK_TTL_MS=" + millis(o.Lock.TTL),
		"KAHUNA_ADDR=" + cmp.Or(o.Addr, strings.Join(o.Client.Addrs, ",")),
	}
}
