package lockrun

import (
	"os"
	"os/signal"
	"slices"
	"syscall"
)

var (
	// ending are the signals that terminate a process by default. They also end the wait for a
	// lock.
	ending = []os.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM}
	// informational are forwarded signals whose meaning depends on the command.
	informational = []os.Signal{syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGWINCH}
	// keys are the signals that a terminal delivers to the command directly. In the foreground they
	// are not forwarded, or the command would get them twice. One sent only to this process cannot
	// be distinguished and is dropped too.
	keys = []os.Signal{syscall.SIGINT, syscall.SIGQUIT, syscall.SIGWINCH}
)

// listen subscribes to the signals that are forwarded. Signals ignored at startup, as under nohup,
// stay ignored for the command too. On a terminal, job control is left to the terminal.
func listen(terminal bool) chan os.Signal {
	all := append(slices.Clone(ending), informational...)
	if !terminal {
		all = append(all, syscall.SIGTSTP, syscall.SIGCONT)
	}
	all = slices.DeleteFunc(all, signal.Ignored)
	signals := make(chan os.Signal, 64)
	if len(all) > 0 { // with an empty list, Notify relays every signal
		signal.Notify(signals, all...)
	}
	return signals
}
