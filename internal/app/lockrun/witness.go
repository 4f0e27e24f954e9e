package lockrun

import (
	"fmt"
	"io"
	"os/exec"
	"syscall"

	"kahuna/internal/app/lockrun/proctree"
)

// witnessScript prints an empty line when it is ready, and then the number of each terminating signal.
const witnessScript = `trap "" USR1 USR2; for s in 1 2 3 15; do trap "echo $s" $s; done; echo; read line; :`

// witness is an idle process that records the terminating signals of the holder's process group.
//
// On a terminal, the command is in that group. It has already received a signal that went to the group, as from
// Ctrl-C or `kill %1`, but not one that went to the holder alone. The holder cannot tell them apart by itself.
// The witness is a shell, which runs its pending traps before it exits, so the answer does not depend on timing.
type witness struct {
	cmd *exec.Cmd
	in  io.Closer
	out io.Reader
}

// startWitness returns nil if it cannot start a shell.
func startWitness() *witness {
	cmd := exec.Command("/bin/sh", "-c", witnessScript)
	cmd.Env = []string{proctree.HelperEnviron}
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if inErr != nil || outErr != nil || cmd.Start() != nil {
		return nil
	}
	out.Read(make([]byte, 1)) // After an error, stop returns no signals.
	return &witness{cmd, in, out}
}

// stop ends the witness, which may be nil, and returns the signals that it has received.
func (w *witness) stop() (signals []syscall.Signal) {
	if w == nil {
		return nil
	}
	w.in.Close()
	w.cmd.Process.Signal(syscall.SIGCONT) // Ctrl-Z may have stopped it.
	defer w.cmd.Wait()                    // fails if package proctree has already reaped it
	for {
		var s syscall.Signal
		if _, err := fmt.Fscan(w.out, &s); err != nil {
			return signals
		}
		signals = append(signals, s)
	}
}
