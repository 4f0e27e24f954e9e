package proctree

import (
	"fmt"
	"io"
	"syscall"
	"testing"
	"time"
)

// A descendant is killed although its parent has exited.
func TestKillReachesOrphans(t *testing.T) {
	for name, script := range map[string]string{
		"subshell":    `(trap "" TERM; sleep 40 &); echo; sleep 40`,
		"own session": `(trap "" TERM; setsid sh -c 'sleep 40 &'); echo; sleep 40`,
		"trap":        `trap 'sleep 40 & exit' TERM; echo; while :; do sleep 0.01; done`,
	} {
		for _, group := range []bool{true, false} {
			t.Run(fmt.Sprint(name, ", group ", group), func(t *testing.T) {
				p, out := shell(t, group, script)
				out.ReadString('\n')
				p.TerminateAll(false)
				<-p.exited
				p.Kill()
				if _, err := io.ReadAll(out); err != nil {
					t.Error(err)
				}
			})
		}
	}
}

// SIGSTOP does not cancel a fork in progress, so a child can appear after its parent got the signal.
func TestKillDuringForks(t *testing.T) {
	p, out := shell(t, false, `for a in 1 2 3 4; do (echo; for b in 1 2 3 4 5 6 7 8; do sleep 40 & done; wait) & done; wait`)
	out.ReadString('\n')
	p.Kill()
	if _, err := io.ReadAll(out); err != nil {
		t.Error(err)
	}
}

// The members of the shared group are signaled singly, while they keep forking.
func TestForwardDuringForks(t *testing.T) {
	for range 10 {
		p, out := shell(t, false, `for a in 1 2 3 4; do (echo; for b in 1 2 3 4 5 6 7 8; do sleep 40 & done; wait) & done; wait`)
		out.ReadString('\n')
		p.Forward(syscall.SIGTERM, false)
		if _, err := io.ReadAll(out); err != nil {
			t.Fatal(err)
		}
		<-p.ended
	}
}

// An orphan that exits leaves no zombie, and its status is not the command's.
func TestOrphansAreReaped(t *testing.T) {
	p, _ := shell(t, true, `pid=$(sh -c 'sleep 0.05; exit 3' & echo $!); while [ -e /proc/$pid ]; do sleep 0.01; done; exit 7`)
	select {
	case <-p.ended:
	case <-time.After(30 * time.Second):
		t.Fatal("the orphan is still in the process table")
	}
	if p.Status() != 7 {
		t.Errorf("status %d, want 7", p.Status())
	}
}
