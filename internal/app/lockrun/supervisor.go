package lockrun

import (
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	"kahuna/client"
)

// command is the supervisor's view of the process.
type command interface {
	signal(syscall.Signal)
	terminate()           // sends SIGTERM to it and its descendants
	kill()                // kills it and its descendants, even after it has exited
	end() <-chan struct{} // closed when it has exited
}

// supervisor watches a command and its locks until the command exits.
type supervisor struct {
	o         Options
	noun      string // "lock" or "lease"
	p         command
	typed     func() bool      // whether the terminal signals the command directly
	ends      time.Time        // lease expiry
	renewed   <-chan time.Time // new expiry times
	taken     chan error       // a lock was lost
	lost      error            // why the lock was lost, or nil
	graceEnds time.Time        // zero before SIGTERM
	termAt    *time.Timer
	killAt    *time.Timer
}

func newSupervisor(o Options, noun string, ends time.Time, p command, typed func() bool) *supervisor {
	w := &supervisor{o: o, noun: noun, p: p, typed: typed, ends: ends, taken: make(chan error, 1)}
	w.termAt, w.killAt = time.NewTimer(w.untilTerm()), time.NewTimer(w.untilKill())
	return w
}

// notRenewed returns the error for a renewal that no server confirmed in time.
func (w *supervisor) notRenewed() error {
	return fmt.Errorf("the %s could not be renewed in time", w.noun)
}

// untilKill returns the time until the command must be killed. Killing takes a moment.
func (w *supervisor) untilKill() time.Duration {
	return time.Until(w.ends) - client.Margin(w.o.TTL)
}

// untilTerm returns the time until the command must get SIGTERM to have its full grace period.
func (w *supervisor) untilTerm() time.Duration {
	if w.o.OnLost != Term {
		return w.untilKill()
	}
	return w.untilKill() - w.o.Grace
}

// watch returns when the command has exited.
func (w *supervisor) watch(signals <-chan os.Signal) {
	defer w.termAt.Stop()
	defer w.killAt.Stop()
	for {
		select {
		case <-w.p.end():
			w.killIfStopping()
			return
		case ends := <-w.renewed:
			w.renew(ends)
		case err := <-w.taken:
			w.lose(err)
		case <-w.termAt.C:
			w.lose(w.notRenewed())
		case <-w.killAt.C:
			w.lose(w.notRenewed())
			w.killIfStopping()
		case s := <-signals:
			w.pass(s.(syscall.Signal))
		}
	}
}

// stopping reports whether the command must end because the lock was lost.
func (w *supervisor) stopping() bool { return w.lost != nil && w.o.OnLost != Continue }

// killIfStopping kills a command that must end, or the descendants that it has left. Those of a command
// that exited on its own are left running.
func (w *supervisor) killIfStopping() {
	if w.stopping() {
		w.p.kill()
	}
}

// renew records a new lease expiry, which a suspend of the machine can have made earlier. It can shorten a
// termination in progress, but does not cancel it.
func (w *supervisor) renew(ends time.Time) {
	w.ends = ends
	switch {
	case w.lost == nil:
		w.termAt.Reset(w.untilTerm())
		w.killAt.Reset(w.untilKill())
	case !w.graceEnds.IsZero():
		w.killAt.Reset(min(w.untilKill(), time.Until(w.graceEnds)))
	}
}

// lose applies the OnLost policy. The grace period starts now but never extends beyond the lease.
func (w *supervisor) lose(why error) {
	if w.lost != nil {
		return
	}
	w.lost = why
	w.termAt.Stop()
	left := w.untilKill()
	switch {
	case w.o.OnLost == Continue:
		w.killAt.Stop()
		w.logf("%v; the command continues without the %s", why, w.noun)
	case w.o.OnLost == Kill || left <= 0:
		w.p.kill()
	default:
		w.logf("%v; stopping the command", why)
		w.graceEnds = time.Now().Add(min(left, w.o.Grace))
		w.killAt.Reset(time.Until(w.graceEnds))
		w.p.terminate()
	}
}

// pass forwards a signal to the command.
func (w *supervisor) pass(s syscall.Signal) {
	switch {
	case s == syscall.SIGTSTP:
		w.p.signal(s)
		syscall.Kill(os.Getpid(), syscall.SIGSTOP)
	case s == syscall.SIGCONT:
		w.resume()
	case !slices.Contains(keys, os.Signal(s)) || !w.typed():
		w.p.signal(s)
	}
}

// resume continues the command after a stop, unless its locks have expired meanwhile.
func (w *supervisor) resume() {
	if w.untilKill() <= 0 {
		w.lose(w.notRenewed())
	}
	if !w.stopping() {
		w.p.signal(syscall.SIGCONT)
	}
}

func (w *supervisor) logf(format string, args ...any) {
	fmt.Fprintf(w.o.Log, "kahuna: "+format+"\n", args...)
}
