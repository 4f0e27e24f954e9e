package lockrun

import (
	"encoding/gob"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strconv"
	"syscall"

	"kahuna/internal/app/exit"
	"kahuna/internal/app/lockrun/proctree"
)

// IsGuardian reports whether Lock or Lease has started this process. The program must then only call Guard.
func IsGuardian() bool {
	return len(os.Args) == 2 && slices.Contains(os.Environ(), proctree.HelperEnviron)
}

// Guard runs the job or a check of the parent process, and returns the guardian's exit code.
func Guard() int {
	setName(proctree.GuardianName)
	if os.Args[1] == checkArgument {
		os.Stdout.WriteString(guardCheck())
		return 0
	}
	fd, err := strconv.Atoi(os.Args[1])
	if err != nil {
		return exit.Usage
	}
	socket := openSocket(fd)
	send, decoder := sender(socket), gob.NewDecoder(socket)
	signals := listen(slices.Concat(ending, informational, []os.Signal{proctree.OuterLoss}))
	received := listen(slices.Clone(ending))
	send(report{Kind: reportReady})
	var spec jobSpec
	if decoder.Decode(&spec) == nil { // Otherwise the holder has given up.
		last := runJob(spec, receive[event](decoder), signals, send)
		signal.Stop(received) // It waits for the signals that are being delivered.
		if len(received) > 0 {
			last.Signal = (<-received).(syscall.Signal)
		}
		send(last)
	}
	return 0
}

// runJob starts and supervises the job. It returns the last report.
func runJob(spec jobSpec, events <-chan event, signals <-chan os.Signal, send func(any)) report {
	cmd := &exec.Cmd{Path: spec.Path, Args: spec.Args, Env: spec.Env, Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr,
		SysProcAttr: proctree.Attributes(!spec.Terminal, spec.OnLost == Continue)}
	p, err := proctree.Start(cmd)
	if err != nil {
		err = CannotRun(err)
		send(report{Kind: reportMessage, Text: err.Error()})
		return report{Kind: reportFailed, Status: exit.Code(err)}
	}
	if spec.Terminal { // The command has inherited the holder's process group, so the guardian can leave it.
		syscall.Setsid() // fails only for the leader of a group
	}
	send(report{Kind: reportStarted, PID: cmd.Process.Pid})
	w := newSupervisor(spec, p, send)
	if err := p.AdoptError(); err != nil {
		w.logf("cannot adopt orphaned processes: %v; they may outlive the %s, so end scripts with exec", err, spec.Noun)
	}
	if !w.watch(events, signals) {
		return report{Kind: reportFailed, Status: exit.Lost}
	}
	if w.stopping() {
		w.logf("the command was stopped: %s", w.lost)
		return report{Kind: reportFailed, Status: exit.Lost}
	}
	if w.aborted { // The command had no chance to handle this Ctrl-C.
		return report{Kind: reportDone, Status: interruptedStatus}
	}
	return report{Kind: reportDone, Status: p.Status()}
}
