package lockrun

import (
	"context"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"kahuna/internal/app/exit"
)

// Result describes how Run has ended.
type Result struct {
	// Started is not set if the command could not be run, or a signal came first.
	Started bool
	// Status is the exit code that kahuna lock would have.
	Status int
	// Signal is the terminating signal that has arrived meanwhile, or 0. The job has got it.
	Signal syscall.Signal
}

// Run runs o.Command as a job without a lock, with input as its standard input. If ctx ends, the job is stopped as after a
// loss, and the cause is printed. Otherwise Run waits only for the command, also after a signal. It uses o.Environ and o.Log. The error has not been printed.
func Run(ctx context.Context, o Options, input *os.File) (Result, error) {
	terminal := OnTerminal()
	signals := listen(slices.Clone(ending))
	j := &holder{input: input, terminal: terminal, signals: signals, log: newMessageLog(o.Log)}
	defer j.log.close()
	o.Grace, o.OnLost = GraceDefault, Term
	status, err := j.runHeld(o, &held{renewer: unexpiring{ctx}, noun: "watch"})
	if exit.Silent(err) {
		status, err = exit.Code(err), nil
	}
	signal.Stop(signals)
	if s := j.earlySignal(); s != 0 {
		j.noteSignal(s)
	}
	return Result{Started: j.started, Status: status, Signal: j.lastSignal}, err
}
