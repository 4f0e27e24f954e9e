package lockrun

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"
)

const (
	// detachDelay is the time that a daemon has to leave the session, if the command has started it just before its exit.
	detachDelay = 500 * time.Millisecond
	// noticeDelay is how long leftovers may outlive the command before the user is told.
	noticeDelay = time.Second
	// hangupDelay is how long leftovers may outlive SIGHUP and the command before they get SIGTERM.
	// Many programs ignore SIGHUP, or reload.
	hangupDelay = 5 * time.Second
	// pollInterval is the shortest time between two readings of the process table.
	pollInterval = 20 * time.Millisecond
	// pollIntervalMax bounds the time between two readings of the process table, which grows during a long wait.
	pollIntervalMax = time.Second
	// namesMax is the number of leftovers that a message names.
	namesMax = 10
)

// leftoverWait is the supervisor's wait for the rest of a cancelled job. It is zero while the
// command runs, and once the job is being stopped after a loss.
type leftoverWait struct {
	// signalsFrom is the time from which the leftovers get signals.
	signalsFrom time.Time
	// sparing is set if the command keeps its daemons.
	sparing bool
	// groupSignaled is set once endCommandGroup has run.
	groupSignaled bool

	pollAt, noticeAt, hangupAt <-chan time.Time
}

func (l *leftoverWait) active() bool { return !l.signalsFrom.IsZero() }

// commandExited starts the wait for leftovers, and reports whether the job has ended. The processes that
// a command leaves behind are no part of the job after a normal exit.
//
// A signal that the command's group has survived cannot be told from one that began a long shutdown. So the exit
// status decides whether the daemons are spared.
func (w *supervisor) commandExited() (done bool) {
	if w.stopping() {
		return false
	}
	exitedNormally := w.cancelled == 0 && !w.p.Signaled()
	if (exitedNormally || w.spec.Unheld) && !w.outerLost {
		return true
	}
	w.wait = leftoverWait{signalsFrom: time.Now(), noticeAt: time.After(noticeDelay)}
	outputClosed := w.cancelled == 0 && w.p.Status() == 128+int(syscall.SIGPIPE)
	if (w.p.Status() == 0 || outputClosed) && !w.outerLost {
		w.p.SpareDaemons()
		w.wait.sparing = true
		w.wait.signalsFrom = time.Now().Add(detachDelay)
	}
	return w.pollLeftovers()
}

// pollLeftovers sends the signals that are due, and reports whether the job has ended. It must
// poll, because a process is not notified when it adopts an orphan.
func (w *supervisor) pollLeftovers() (done bool) {
	if daemons := w.p.RemainingDaemons(); len(daemons) > 0 {
		w.nameDaemons(daemons)
		return true
	}
	elapsed := time.Since(w.wait.signalsFrom)
	if elapsed >= 0 {
		if !w.wait.groupSignaled {
			w.wait.groupSignaled = true
			w.explainSteps()
			w.endCommandGroup()
		}
		w.p.TerminateOrphans(elapsed)
	}
	w.wait.pollAt = time.After(min(max(elapsed/10, pollInterval), pollIntervalMax))
	return false
}

// endCommandGroup signals the members of the command's group that the last signal has missed, or that ignore it.
func (w *supervisor) endCommandGroup() {
	switch w.cancelled {
	case 0: // The command alone was killed.
		w.cancel(event{Signal: syscall.SIGTERM})
	case syscall.SIGINT, syscall.SIGQUIT:
		w.p.TerminateBackground()
	case syscall.SIGHUP:
		if w.hangupWithheld {
			w.cancel(event{Signal: syscall.SIGHUP})
		}
		w.wait.hangupAt = time.After(hangupDelay)
	}
}

// explainSteps names the processes that a command loses although it keeps its daemons.
func (w *supervisor) explainSteps() {
	if !w.wait.sparing {
		return
	}
	if steps := w.p.Leftovers(); len(steps) > 0 {
		w.logf("the command exited with %d after a signal, but its cancelled steps must end%s; to keep a service running, start it with setsid", w.p.Status(), listed(steps))
	}
}

// nameDaemons names the processes that outlive a cancelled job. A step for which the script has not waited can be among them.
func (w *supervisor) nameDaemons(daemons []string) {
	if w.p.Status() == 0 {
		w.logf("the command exited with 0 after a signal; its daemons keep running without the %s%s", w.spec.Noun, listed(daemons))
	}
}

// nameLeftovers tells the user what the supervisor waits for.
func (w *supervisor) nameLeftovers() {
	w.logf("the command has exited; keeping the %s until its remaining processes have ended%s; press Ctrl-C or send SIGINT to kill them",
		w.spec.Noun, listed(w.p.Leftovers()))
}

// abort kills the leftovers. The wait continues for those that belong to another user.
func (w *supervisor) abort() {
	w.aborted = true
	w.logf("killing the command's remaining processes%s", listed(w.p.Leftovers()))
	w.p.KillLeftovers()
}

// listed returns a colon and the names of processes, or "" if there are none.
func listed(processes []string) string {
	if len(processes) == 0 {
		return ""
	}
	names := slices.Clone(processes[:min(len(processes), namesMax)])
	if len(processes) > namesMax {
		names = append(names, fmt.Sprintf("and %d more", len(processes)-namesMax))
	}
	return ": " + strings.Join(names, ", ")
}
