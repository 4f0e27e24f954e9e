package lockrun

import (
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	"kahuna/client"
	"kahuna/internal/app/lockrun/proctree"
)

const (
	// repeatWindow is the time within which a repeated terminating signal is dropped, because it would end the
	// cleanup that the first has started. timeout(1) and systemd cause such copies.
	repeatWindow = 200 * time.Millisecond
	// sampleIntervalMax keeps an idle guardian without a terminal cheap, because a machine can have hundreds.
	sampleIntervalMax = 2500 * time.Millisecond
)

// job is the supervisor's view of a proctree.Process.
type job interface {
	Signal(syscall.Signal)
	Cancel(proctree.CancelRequest)
	SampleSessions(frequent bool)
	ObserveLate()
	Forward(s syscall.Signal, delivered bool)
	TerminateAll(forwarded bool)
	TerminateOtherGroups()
	TerminateOrphans(waited time.Duration)
	TerminateBackground()
	SpareDaemons()
	KillLeftovers()
	Kill()
	Exited() <-chan struct{} // closed when the command has exited
	Ended() <-chan struct{}  // closed when the whole job has exited
	Signaled() bool
	Status() int
	Leftovers() []string
	RemainingDaemons() []string
}

// supervisor decides, in the guardian, which signals a job gets and when it has ended.
type supervisor struct {
	spec        jobSpec
	p           job
	send        func(any)      // to the holder
	ends        time.Time      // lease expiry
	lost        string         // why the lock was lost, or ""
	cancelled   syscall.Signal // the last terminating signal that the job got, or 0
	cancelledAt time.Time      // when it got that signal
	graceEnds   time.Time      // zero before a loss
	termAt      *time.Timer
	killAt      *time.Timer
	// hangupWithheld is set if the last terminating signal was a SIGHUP that only the command has got.
	hangupWithheld bool
	// groupCancelled is set once the command's group has got a terminating signal.
	groupCancelled bool
	// outerLost is set once an outer guardian has reported a loss.
	outerLost bool
	// aborted is set once SIGINT has killed the leftovers.
	aborted bool
	wait    leftoverWait
}

func newSupervisor(spec jobSpec, p job, send func(any)) *supervisor {
	w := &supervisor{spec: spec, p: p, send: send, ends: spec.Expiry.time()}
	w.termAt, w.killAt = time.NewTimer(w.untilTerm()), time.NewTimer(w.untilKill())
	return w
}

// notRenewed returns the reason for a loss if no server has confirmed a renewal in time.
func (w *supervisor) notRenewed() string {
	return fmt.Sprintf("the %s could not be renewed in time", w.spec.Noun)
}

// untilKill returns the time until the job must be killed. Killing takes a moment.
func (w *supervisor) untilKill() time.Duration {
	return time.Until(w.ends) - client.Margin(w.spec.TTL)
}

// untilTerm returns the time until the job must get SIGTERM to have its full grace period.
func (w *supervisor) untilTerm() time.Duration {
	if w.spec.OnLost != Term {
		return w.untilKill()
	}
	return w.untilKill() - w.spec.Grace
}

// sampleInterval returns the time until the next sample of the sessions. Without a terminal it grows with the job's age,
// because a script usually starts its daemons first.
func (w *supervisor) sampleInterval(age time.Duration) time.Duration {
	if w.spec.Terminal {
		return proctree.SampleInterval
	}
	return min(max(age/8, proctree.SampleInterval), sampleIntervalMax)
}

// watch returns true when the job has ended, or the command has exited normally. It returns false if the holder has died.
// signals are the guardian's own, as from a script's `kill $PPID`.
func (w *supervisor) watch(events <-chan event, signals <-chan os.Signal) bool {
	defer w.termAt.Stop()
	defer w.killAt.Stop()
	exit := w.p.Exited()
	began := time.Now()
	sample := time.After(proctree.SampleInterval)
	for {
		select {
		case <-sample:
			w.p.SampleSessions(w.spec.Terminal)
			sample = time.After(w.sampleInterval(time.Since(began)))
		case <-w.p.Ended():
			return true
		case <-exit: // The command may have reacted to a signal that the holder has not sent yet.
			exit = nil
			w.send(report{Kind: reportExited})
		case e, alive := <-events:
			if !alive {
				w.holderDied()
				return false
			}
			if w.handle(e) {
				return true
			}
		case s := <-signals:
			// Until the guardian has its own session, it gets the keyboard's signals together with the holder.
			if !w.spec.Terminal || !slices.Contains(keys, s) {
				w.passOwn(s.(syscall.Signal))
			}
		case <-w.termAt.C:
			w.lose(w.notRenewed())
		case <-w.killAt.C:
			w.lose(w.notRenewed())
			if w.stopping() {
				w.p.Kill()
			}
		case <-w.wait.pollAt:
			if w.pollLeftovers() {
				return true
			}
		case <-w.wait.hangupAt:
			w.cancel(event{Signal: syscall.SIGTERM})
		case <-w.wait.noticeAt:
			w.nameLeftovers()
		}
	}
}

// handle applies an event, and reports whether the job needs no more supervision.
func (w *supervisor) handle(e event) (done bool) {
	switch e.Kind {
	case eventRenewed:
		w.renew(e.Expiry.time())
	case eventLost:
		w.lose(e.Reason)
	case eventSignal:
		w.pass(e)
	case eventForwarded:
		return w.commandExited()
	}
	return false
}

// holderDied kills the job without a grace period, because a holder that restarts with the same owner gets the lock at once.
func (w *supervisor) holderDied() {
	if w.spec.OnLost != Continue && !w.spec.Unheld {
		w.p.Kill()
		<-w.p.Ended()
	}
}

// stopping reports whether the job must end because the lock was lost.
func (w *supervisor) stopping() bool { return w.lost != "" && w.spec.OnLost != Continue }

// renew records a new lease expiry, which a suspend of the machine can have made earlier. It can shorten a
// termination in progress, but does not cancel it.
func (w *supervisor) renew(ends time.Time) {
	w.ends = ends
	switch {
	case w.lost == "":
		w.termAt.Reset(w.untilTerm())
		w.killAt.Reset(w.untilKill())
	case !w.graceEnds.IsZero():
		w.killAt.Reset(min(w.untilKill(), time.Until(w.graceEnds)))
	}
}

// lose applies the OnLost policy. The grace period starts now but never extends beyond the lease.
func (w *supervisor) lose(why string) {
	if w.lost != "" {
		return
	}
	w.lost = why
	w.termAt.Stop()
	if w.stopping() {
		w.wait = leftoverWait{}
	}
	left := w.untilKill()
	switch {
	case w.spec.OnLost == Continue:
		w.killAt.Stop()
		w.logf("%s; the command continues without the %s", why, w.spec.Noun)
	case w.spec.OnLost == Kill || left <= 0:
		w.p.Kill()
	default:
		w.graceEnds = time.Now().Add(min(left, w.spec.Grace))
		w.killAt.Reset(time.Until(w.graceEnds))
		w.p.TerminateAll(w.gotWithin(syscall.SIGTERM, w.spec.Grace)) // A second SIGTERM would end a cleanup.
		w.logf("%s; stopping the command", why)
	}
}

// passOwn forwards a signal that the guardian has received. Its sender may have signaled every process, as systemd does.
func (w *supervisor) passOwn(s syscall.Signal) {
	w.pass(event{Signal: s})
	if w.groupCancelled && w.cancelled == s && !w.wait.active() {
		w.p.ObserveLate()
	}
}

// pass forwards the signal of e to the job.
func (w *supervisor) pass(e event) {
	s := e.Signal
	mayReload := s == syscall.SIGHUP && !e.Delivered && !e.HungUp && !w.wait.active()
	escalates := w.wait.active() && time.Since(w.cancelledAt) > repeatWindow
	switch {
	case s == proctree.OuterLoss: // The holder forwards the SIGTERM for the command's group.
		if !w.outerLost {
			w.outerLost = true
			w.p.TerminateAll(true)
		}
	case s == syscall.SIGCONT:
		w.resume()
	case s == syscall.SIGTERM && w.stopping(): // It has got one. In an outage, an outer holder sends another.
	case s != syscall.SIGHUP && w.gotWithin(s, repeatWindow+e.Withheld): // Each SIGHUP may ask for a reload.
	case s == syscall.SIGINT && escalates:
		w.abort()
	case s == syscall.SIGTERM && escalates && !w.outerLost:
		w.p.TerminateOtherGroups()
		w.cancel(e)
	case mayReload && w.spec.Terminal:
		w.p.Signal(s)
		w.cancelled, w.cancelledAt = s, time.Now()
		w.hangupWithheld = true
	case slices.Contains(ending, os.Signal(s)):
		w.cancel(e)
	default:
		w.p.Signal(s)
	}
}

// cancel forwards a terminating signal to the command's group.
func (w *supervisor) cancel(e event) {
	s := e.Signal
	if w.wait.active() && w.groupCancelled { // A signal during the wait turns no daemon into a step.
		w.p.Forward(s, e.Delivered)
	} else {
		w.p.Cancel(proctree.CancelRequest{Signal: s, Delivered: e.Delivered, Noticed: e.Noticed})
	}
	w.groupCancelled = true
	w.cancelled, w.cancelledAt = s, time.Now()
	w.hangupWithheld = false
	switch {
	case s == syscall.SIGTERM:
		w.wait.hangupAt = nil
	case s == syscall.SIGHUP && w.wait.active() && w.wait.hangupAt == nil:
		w.wait.hangupAt = time.After(hangupDelay)
	}
}

// gotWithin reports whether the job's last terminating signal was s, at most d ago.
func (w *supervisor) gotWithin(s syscall.Signal, d time.Duration) bool {
	return w.cancelled == s && time.Since(w.cancelledAt) <= d
}

// resume continues the command after a stop, unless its locks have expired meanwhile.
func (w *supervisor) resume() {
	if w.untilKill() <= 0 {
		w.lose(w.notRenewed())
	}
	if !w.stopping() {
		w.p.Signal(syscall.SIGCONT)
	}
}

func (w *supervisor) logf(format string, args ...any) {
	w.send(report{Kind: reportMessage, Text: fmt.Sprintf(format, args...)})
}
