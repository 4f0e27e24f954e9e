package lockrun

import (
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
	terminal bool
	signals  <-chan os.Signal
	log      *messageLog
	send     func(any) // to the guardian
	witness  *witness  // nil without a terminal or a shell
	// registration is nil without a check.
	registration *registration
	// interrupted is set once SIGINT has arrived.
	interrupted bool
}

// runJob has a guardian run the job while h is renewed. It returns the exit code when h can be released.
func (j *holder) runJob(spec jobSpec, h *held) (int, error) {
	guardian, socket, err := startGuardian(j.terminal)
	if err != nil {
		return 0, exit.With(exit.CannotRun, fmt.Errorf("cannot start the process that guards the command: %w", err))
	}
	j.send = sender(socket)
	j.groupSignals() // starts the first witness
	defer func() {
		if slices.Contains(j.witness.stop(), syscall.SIGINT) {
			j.interrupted = true
		}
		socket.Close()
		<-guardian.Exited()
	}()
	reports := receive[report](gob.NewDecoder(socket))
	<-reports // reportReady
	if s := j.earlySignal(); s != 0 {
		j.interrupted = s == syscall.SIGINT
		return 128 + int(s), nil
	}
	h.RenewUntilReleased() // the job may outlive the context, with Continue
	spec.Expiry = instantOf(h.Expiry())
	j.send(spec)
	if h.registration != nil {
		j.registration = h.registration
		stopChecks := j.registration.start(spec.Env, j.log)
		defer stopChecks()
	}
	return j.serve(h, guardian, reports)
}

// startGuardian starts this program again, and returns the socket that connects the two.
func startGuardian(terminal bool) (*proctree.Process, *os.File, error) {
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
		Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr, SysProcAttr: &syscall.SysProcAttr{Setsid: !terminal}})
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
		select {
		case s := <-j.signals:
			j.forward(s.(syscall.Signal))
		case r, alive := <-reports:
			switch {
			case !alive:
				return j.killUnguarded(guardian, command), nil
			case r.Kind == reportStarted:
				command = r.PID
			case r.Kind == reportMessage:
				j.log.print(r.Text)
			case r.Kind == reportExited:
				command = 0
				j.forwardMerged(nil)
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
		j.interrupted = j.interrupted || s == syscall.SIGINT
		j.sendEnding(event{Kind: eventSignal, Signal: s, Delivered: slices.Contains(delivered, s), Noticed: noticed, HungUp: hungUp})
	}
}

// sendEnding sends a terminating signal to the guardian. With a check, it first removes the keys, unless the signal may ask
// for a reload. A signal that the job has already got does not wait for the removal, because the guardian must observe the job at once.
func (j *holder) sendEnding(e event) {
	if j.registration != nil && e.Signal != syscall.SIGHUP {
		began := time.Now()
		j.registration.withdraw(!e.Delivered)
		e.Withheld = time.Since(began)
	}
	j.send(e)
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
