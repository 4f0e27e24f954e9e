package lockrun

import (
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"
)

var (
	// ending are the signals that terminate a process by default. They also end the wait for a
	// lock.
	ending = []os.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM}
	// informational are forwarded signals whose meaning depends on the command.
	informational = []os.Signal{syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGWINCH}
	// keys are the terminating signals that a keyboard sends.
	keys = []os.Signal{syscall.SIGINT, syscall.SIGQUIT}
)

// forwarded returns the signals that the holder forwards. On a terminal, job control is left to the terminal.
func forwarded(terminal bool) []os.Signal {
	all := slices.Concat(ending, informational)
	if !terminal {
		all = append(all, syscall.SIGTSTP, syscall.SIGCONT)
	}
	return all
}

// listen subscribes to signals. Those ignored at startup, as under nohup, stay ignored for the command too.
func listen(all []os.Signal) chan os.Signal {
	all = slices.DeleteFunc(all, signal.Ignored)
	signals := make(chan os.Signal, 64)
	if len(all) > 0 { // with an empty list, Notify relays every signal
		signal.Notify(signals, all...)
	}
	return signals
}

// dieOfInterrupt ends this process by SIGINT. A shell that has received the same signal ends its script only
// then, and takes an exit code to mean that the signal was handled. The function returns if no caller can have
// received the signal, or if this is process 1, which cannot kill itself.
func dieOfInterrupt(terminal bool) {
	pid := os.Getpid()
	if pid == 1 || !terminal && syscall.Getpgrp() == pid {
		return
	}
	signal.Reset(syscall.SIGINT)
	syscall.Kill(pid, syscall.SIGINT)
	time.Sleep(5 * time.Second) // Another thread may handle the signal.
}

// OnTerminal reports whether this process has a controlling terminal.
func OnTerminal() bool {
	tty, err := os.Open("/dev/tty")
	if err != nil {
		return false
	}
	tty.Close()
	return true
}
