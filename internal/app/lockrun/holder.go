package lockrun

import (
	"cmp"
	"context"
	"encoding/gob"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"time"

	"kahuna/internal/app/exit"
	"kahuna/internal/app/lockrun/proctree"
)

// groupDelay is how long the holder waits on a terminal to see whether a signal also goes to its process group.
// timeout(1) signals its child first, and then the group.
const groupDelay = 50 * time.Millisecond

// holder is the side of a job in the process that holds the lock.
type holder struct {
	input    *os.File // the command's standard input
	terminal bool
	signals  <-chan os.Signal
	log      *messageLog
	send     func(any) // to the guardian
	witness  *witness  // nil without a terminal or a shell
	// registration is nil unless it must be withdrawn before the next terminating signal.
	registration *registration
	// withheld is nil unless a signal waits for the withdrawal.
	withheld *withheldSignal
	// interrupted is set once SIGINT has arrived.
	interrupted bool
	// lastSignal is the last terminating signal that has arrived here or at the guardian, or 0.
	lastSignal syscall.Signal
	// started is set once the command has started.
	started bool
}

// withheldSignal is a terminating signal that the job gets after the withdrawal of its registration.
type withheldSignal struct {
	event   event
	since   time.Time
	drained <-chan error // see registration.withdraw
}

// runJob has a guardian run the job while h is renewed. It returns the exit code when h can be released.
func (j *holder) runJob(spec jobSpec, h *held) (int, error) {
	guardian, socket, err := startGuardian(j.input, j.terminal)
	if err != nil {
		return 0, exit.With(exit.CannotRun, fmt.Errorf("cannot start the process that guards the command: %w", err))
	}
	j.send = sender(socket)
	j.groupSignals() // starts the first witness
	defer func() {
		for _, s := range j.witness.stop() {
			j.noteSignal(s)
		}
		socket.Close()
		<-guardian.Exited()
	}()
	reports := receive[report](gob.NewDecoder(socket))
	<-reports // reportReady
	if s := j.earlySignal(); s != 0 {
		j.noteSignal(s)
		return 128 + int(s), nil
	}
	h.RenewUntilReleased() // the job may outlive the context, with Continue
	spec.Expiry = instantOf(h.Expiry())
	j.send(spec)
	if h.registration != nil {
		stop := h.registration.start(spec.Env, j.log)
		defer stop()
		if h.registration.withdraws() {
			j.registration = h.registration
		}
	}
	return j.serve(h, guardian, reports)
}

// startGuardian starts this program again, and returns the socket that connects the two.
func startGuardian(input *os.File, terminal bool) (*proctree.Process, *os.File, error) {
	path, err := executable()
	if err != nil {
		return nil, nil, err
	}
	ours, theirs, err := socketPair()
	if err != nil {
		return nil, nil, err
	}
	defer theirs.Close()
	p, err := proctree.Start(&exec.Cmd{Path: path, Args: []string{proctree.GuardianName, fmt.Sprint(theirs.Fd())}, Env: []string{proctree.HelperEnviron},
		Stdin: input, Stdout: os.Stdout, Stderr: os.Stderr, SysProcAttr: &syscall.SysProcAttr{Setsid: !terminal}})
	if err != nil {
		ours.Close()
		return nil, nil, err
	}
	return p, ours, nil
}

// earlySignal returns a terminating signal that has arrived before the start of the command, or 0.
func (j *holder) earlySignal() syscall.Signal {
	for len(j.signals) > 0 {
		if s := <-j.signals; slices.Contains(ending, s) {
			return s.(syscall.Signal)
		}
	}
	return 0
}

// serve exchanges messages with the guardian until the job has ended, and returns the exit code.
func (j *holder) serve(h *held, guardian *proctree.Process, reports <-chan report) (int, error) {
	done := make(chan struct{})
	defer close(done)
	go j.sendRenewals(h, guardian, done)
	command := 0 // its PID while it runs
	for {
		var drained <-chan error
		if j.withheld != nil {
			drained = j.withheld.drained
		}
		select {
		case s := <-j.signals:
			j.forward(s.(syscall.Signal))
		case err := <-drained:
			if err != nil {
				j.log.print(err.Error())
			}
			j.sendWithheld()
		case r, alive := <-reports:
			j.lastSignal = cmp.Or(j.lastSignal, r.Signal)
			switch {
			case !alive:
				return j.killUnguarded(guardian, command), nil
			case r.Kind == reportStarted:
				command = r.PID
				j.started = true
			case r.Kind == reportMessage:
				j.log.print(r.Text)
			case r.Kind == reportExited:
				command = 0
				j.forwardMerged(nil)
				j.sendWithheld()
				j.send(event{Kind: eventForwarded})
			case r.Kind == reportDone:
				return r.Status, nil
			case r.Kind == reportFailed:
				return 0, exit.With(r.Status, nil)
			}
		}
	}
}

// sendRenewals tells the guardian of each renewal and of a loss, until done is closed.
func (j *holder) sendRenewals(h *held, guardian *proctree.Process, done <-chan struct{}) {
	lost := h.Context().Done()
	for {
		select {
		case ends := <-h.Renewed():
			j.send(event{Kind: eventRenewed, Expiry: instantOf(ends)})
		case <-lost:
			lost = nil
			guardian.Signal(syscall.SIGCONT) // Someone may have stopped it.
			j.send(event{Kind: eventLost, Reason: context.Cause(h.Context()).Error()})
		case <-done:
			return
		}
	}
}

// killUnguarded kills the job of a guardian that has died, and returns the exit code.
func (j *holder) killUnguarded(guardian *proctree.Process, command int) int {
	if command != 0 { // Without a process table, this is all that can be found.
		syscall.Kill(-command, syscall.SIGKILL)
		syscall.Kill(command, syscall.SIGKILL)
	}
	<-guardian.Exited()
	for guardian.Kill(); len(guardian.Leftovers()) > 0; guardian.Kill() {
		time.Sleep(pollInterval)
	}
	j.log.print(fmt.Sprintf("the command was killed, because its parent process %s ended with status %d", proctree.GuardianName, guardian.Status()))
	return max(guardian.Status(), exit.Lost)
}

// forward sends a signal to the guardian.
func (j *holder) forward(s syscall.Signal) {
	if slices.Contains(ending, os.Signal(s)) {
		j.forwardMerged([]syscall.Signal{s})
		return
	}
	j.send(event{Kind: eventSignal, Signal: s})
	if s == syscall.SIGTSTP {
		syscall.Kill(os.Getpid(), syscall.SIGSTOP)
	}
}

// forwardMerged sends the terminating signals of received, and those that are pending, once each.
func (j *holder) forwardMerged(received []syscall.Signal) {
	noticed := proctree.CurrentMoment()
	delivered := j.groupSignals()
	if len(received)+len(delivered)+len(j.signals) == 0 {
		return
	}
	if j.terminal {
		time.Sleep(groupDelay)
		delivered = append(delivered, j.groupSignals()...)
	}
	received = append(received, delivered...)
	for range len(j.signals) {
		if s := <-j.signals; slices.Contains(ending, s) {
			received = append(received, s.(syscall.Signal))
		} else {
			j.forward(s.(syscall.Signal))
		}
	}
	if j.terminal && j.witness == nil { // These most likely come from the keyboard.
		delivered = append(delivered, syscall.SIGINT, syscall.SIGQUIT)
	}
	hungUp := j.terminal && !OnTerminal()
	slices.Sort(received)
	for _, s := range slices.Compact(received) {
		j.noteSignal(s)
		j.sendEnding(event{Kind: eventSignal, Signal: s, Delivered: slices.Contains(delivered, s), Noticed: noticed, HungUp: hungUp})
	}
}

// noteSignal records that a terminating signal has arrived.
func (j *holder) noteSignal(s syscall.Signal) {
	j.lastSignal = s
	j.interrupted = j.interrupted || s == syscall.SIGINT
}

// sendEnding sends a terminating signal to the guardian. The first one withdraws the registration and waits for that,
// unless it may ask for a reload. A signal that the job has already got does not wait, because the guardian must observe the
// job at once. A later signal ends the wait, unless it is a copy.
func (j *holder) sendEnding(e event) {
	mayReload := e.Signal == syscall.SIGHUP
	if j.registration != nil && !mayReload {
		drained := j.registration.withdraw()
		j.registration = nil
		if !e.Delivered {
			j.withheld = &withheldSignal{e, time.Now(), drained}
			return
		}
	}
	if w := j.withheld; w != nil && !mayReload {
		isCopy := e.Signal == w.event.Signal && time.Since(w.since) <= repeatWindow
		if isCopy && !e.Delivered {
			return
		}
		if e.Signal == w.event.Signal {
			j.withheld = nil
			e.Withheld = time.Since(w.since)
		}
		j.sendWithheld()
	}
	j.send(e)
}

// sendWithheld sends the withheld signal, if there is one.
func (j *holder) sendWithheld() {
	if w := j.withheld; w != nil {
		j.withheld = nil
		w.event.Withheld = time.Since(w.since)
		j.send(w.event)
	}
}

// groupSignals returns the terminating signals that the process group on a terminal has received since the last call.
func (j *holder) groupSignals() []syscall.Signal {
	if !j.terminal {
		return nil
	}
	previous := j.witness
	j.witness = startWitness()
	return previous.stop()
}
