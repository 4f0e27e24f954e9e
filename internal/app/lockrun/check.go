package lockrun

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"kahuna/internal/app/lockrun/proctree"
)

const (
	// checkArgument is the argument of a guardian that runs a check.
	checkArgument = "check"
	// checkSucceeded is that guardian's output after a success. Any other output describes a failure.
	checkSucceeded = "exit status 0"
	// tailBytes is how much of a check's output is kept for a message.
	tailBytes = 200
)

// Check is a shell command that decides whether the keys of a lease exist.
type Check struct {
	Command  string        // empty if there is no check
	Interval time.Duration // between the starts of two runs
	Timeout  time.Duration // of one run
}

// run runs the check under a guardian of its own, and returns when all its processes have ended. The end of ctx kills them.
//
// The guardian's session keeps the terminal's signals away. The result arrives on a pipe, because package proctree
// reaps all children of the holder and discards their exit status.
func (c Check) run(ctx context.Context, environ []string) error {
	path, err := executable()
	if err != nil {
		return err
	}
	var result strings.Builder
	var output tail
	guardian := &exec.Cmd{Path: path, Args: []string{proctree.GuardianName, checkArgument}, Env: []string{proctree.HelperEnviron},
		Stdout: &result, Stderr: &output, SysProcAttr: &syscall.SysProcAttr{Setsid: true}}
	link, err := guardian.StdinPipe()
	if err != nil {
		return err
	}
	if err := guardian.Start(); err != nil {
		return err
	}
	defer guardian.Process.Release() // A failed Wait keeps a descriptor open.
	defer context.AfterFunc(ctx, func() { link.Close() })()
	sender(link)(jobSpec{Path: "/bin/sh", Args: []string{"sh", "-c", c.Command}, Env: environ})
	guardian.Wait()
	switch result.String() {
	case checkSucceeded:
		return nil
	case "":
		return fmt.Errorf("its parent process %s has died", proctree.GuardianName)
	}
	return errors.New(strings.TrimSuffix(result.String()+": "+output.lastLine(), ": "))
}

// guardCheck runs the check that standard input describes, and returns its result. It kills what remains of the check
// when the shell has exited or the holder has closed standard input.
func guardCheck() string {
	specs := receive[jobSpec](gob.NewDecoder(os.Stdin))
	spec := <-specs // If the holder has given up, Start rejects the empty path.
	p, err := proctree.Start(&exec.Cmd{Path: spec.Path, Args: spec.Args, Env: spec.Env, Stdout: os.Stderr, Stderr: os.Stderr,
		SysProcAttr: proctree.Attributes(true, false)})
	if err != nil {
		return err.Error()
	}
	select {
	case <-p.Exited():
	case <-specs:
	}
	select {
	case <-p.Ended(): // This usual case needs no reading of the process table.
	case <-time.After(pollInterval):
		p.Kill()
		<-p.Ended()
	}
	return fmt.Sprint("exit status ", p.Status())
}

// tail is a writer that keeps the last tailBytes.
type tail []byte

func (t *tail) Write(p []byte) (int, error) {
	all := append(*t, p...)
	*t = all[max(0, len(all)-tailBytes):]
	return len(p), nil
}

func (t tail) lastLine() string {
	text := bytes.TrimSpace(t)
	return string(text[bytes.LastIndexAny(text, "\r\n")+1:])
}
