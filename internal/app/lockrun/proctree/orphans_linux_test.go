package proctree

import (
	"bufio"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// preamble defines the script $idle, which prints its PID and waits. It also defines the
// function spin, which waits for a trap without starting a process.
const preamble = `export idle='echo $$; exec sleep 100'; spin() { while :; do :; done; }; `

// nextProcess reads a PID.
func nextProcess(t *testing.T, out *bufio.Reader) descendant {
	t.Helper()
	var pid int
	if _, err := fmt.Fscanln(out, &pid); err != nil {
		t.Fatal(err)
	}
	r, found := lookUp(pid)
	if !found {
		t.Fatalf("process %d has ended", pid)
	}
	return r
}

func awaitEnd(t *testing.T, pid int) {
	t.Helper()
	for limit := time.Now().Add(30 * time.Second); inTable(pid); time.Sleep(pollInterval) {
		if time.Now().After(limit) {
			t.Fatalf("timed out waiting for the end of process %d", pid)
		}
	}
}

// cancelled runs a script until it prints a PID, sends SIGTERM, and waits for its exit. It returns the process with that PID.
func cancelled(t *testing.T, text string) (*Process, *bufio.Reader, descendant) {
	t.Helper()
	p, out := shell(t, false, preamble+text)
	r := nextProcess(t, out)
	p.Cancel(CancelRequest{Signal: syscall.SIGTERM})
	<-p.exited
	return p, out, r
}

func isLeftover(p *Process, r descendant) bool {
	return slices.ContainsFunc(p.leftovers(), func(l descendant) bool { return l.pid == r.pid })
}

// A step that is forked after the reading of the process table gets the signal, and a cleanup does not.
func TestSignalReachesLateFork(t *testing.T) {
	for name, ending := range map[string]string{"parent waits": "wait; exit", "parent exits": "exit"} {
		t.Run(name, func(t *testing.T) {
			p, out := shell(t, false, preamble+`trap 'sh -c "$idle" &' USR1; trap 'sh -c "$idle" & `+ending+`' TERM; echo $$; spin`)
			command := nextProcess(t, out)
			stale := p.recipients(nil)
			command.signal(syscall.SIGUSR1)
			step := nextProcess(t, out)
			var cleanup descendant
			// A last entry delays the second reading until the cleanup runs.
			p.sendSingly(syscall.SIGTERM, append(stale, descendant{pid: -1}), func(r descendant) bool {
				if r.pid == -1 {
					cleanup = nextProcess(t, out)
				}
				return r.pid != -1
			})
			awaitEnd(t, step.pid)
			if p.reached[cleanup.id()] {
				t.Error("the cleanup got the signal")
			}
		})
	}
}

func TestOrphanDelays(t *testing.T) {
	for name, x := range map[string]struct {
		script string
		second bool // the orphan is the second process that prints its PID
		want   time.Duration
	}{
		"step":                     {`timeout 100 sh -c "$idle" & wait`, false, 0},
		"daemon":                   {`setsid sh -c "$idle" & wait`, false, 0},
		"daemon beside a step":     {`trap "" TERM; sleep 100 & trap - TERM; setsid sh -c "$idle" & wait`, false, 30 * time.Second},
		"new group":                {`trap 'timeout 100 sh -c "$idle" & exit 1' TERM; echo $$; spin`, true, 30 * time.Second},
		"group lost its leader":    {`trap 'kill -9 $!; wait; exit 1' TERM; timeout 100 sh -c "$idle" & spin`, false, 10 * time.Second},
		"session lost its leader":  {`trap 'kill $!; wait; exit 1' TERM; setsid sh -c 'sh -c "$idle"; :' & spin`, false, 10 * time.Second},
		"step under su":            {`printf su >/proc/$$/comm; trap 'kill $!; wait; exit 1' TERM; setsid sh -c 'sh -c "$idle"; :' & spin`, false, 0},
		"daemon beside its reader": {`setsid sh -c "$idle" | (trap "" TERM; exec cat) & wait`, false, 0},
		"daemon has forked twice":  {`echo $(setsid sh -c 'exec 2>/dev/null; sleep 100 >&2 & echo $!'); spin`, false, 0},
		"leader has ended unseen":  {`echo $(setsid sh -c 'sleep 100 >&2 & echo $!'); spin`, false, 10 * time.Second},
		"handler under su": {`printf su >/proc/$$/comm; trap 'kill $!; wait; exit 1' TERM
			export step='trap exit TERM; echo $$; while :; do :; done'; setsid sh -c 'sh -c "$step"; :' & spin`, false, 0},
		"trap under su": {`printf su >/proc/$$/comm; trap 'kill $!; wait; exit 1' TERM
			setsid sh -c 'trap exit TERM; sh -c "$idle" & wait' & spin`, false, 10 * time.Second},
		"step under runuser": {`printf runuser >/proc/$$/comm; trap 'kill $!; wait; exit 1' TERM
			setsid sh -c 'sh -c "$idle"; :' & spin`, false, 0},
		"EXIT trap under su": {`printf su >/proc/$$/comm; trap 'kill $!; wait; exit 1' TERM
			setsid bash -c 'trap : EXIT; sh -c "$idle" & wait' & spin`, false, 10 * time.Second},
		"only the handler of SIGHUP remains under su": {`printf su >/proc/$$/comm; trap 'kill $!; wait; exit 1' TERM
			setsid sh -c 'trap : HUP; sh -c "$idle" & wait' & spin`, false, 10 * time.Second},
		"trap under su has reset itself": {`printf su >/proc/$$/comm; trap 'kill $!; wait; exit 1' TERM
			setsid sh -c 'trap "trap - TERM" TERM; kill $$; sh -c "$idle" & wait' & spin`, false, 0},
		"relayed signal": {`trap 'kill -USR1 $!' TERM; trap 'exit 1' USR2
			setsid sh -c 'trap "sleep 100 & kill -USR2 $PPID" USR1; echo $$; while :; do :; done' & spin`, false, 10 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := exec.LookPath("bash"); err != nil && strings.Contains(x.script, "bash") {
				t.Skip("bash is not installed")
			}
			p, out, r := cancelled(t, x.script)
			if x.second {
				r = nextProcess(t, out)
			}
			p.TerminateOrphans(x.want - 1)
			if len(p.terminated) > 0 || p.reached[r.id()] {
				t.Errorf("the orphan got SIGTERM before %v", x.want)
			}
			p.TerminateOrphans(x.want)
			awaitEnd(t, r.pid)
		})
	}
}

func TestDaemonGetsSIGINTAfterSIGTERM(t *testing.T) {
	p, out := shell(t, false, preamble+`setsid sh -c "trap '' TERM; $idle" | cat`)
	daemon := nextProcess(t, out)
	p.Cancel(CancelRequest{Signal: syscall.SIGINT})
	p.Signal(syscall.SIGKILL) // Some shells wait for the pipeline.
	<-p.exited
	synctest.Test(t, func(t *testing.T) {
		p.TerminateOrphans(cleanupDelay)
		time.Sleep(10*time.Second - 1)
		p.TerminateOrphans(cleanupDelay)
		if len(p.interrupted) > 0 {
			t.Error("the daemon got SIGINT less than 10 s after SIGTERM")
		}
		time.Sleep(time.Nanosecond)
		p.TerminateOrphans(cleanupDelay)
	})
	awaitEnd(t, daemon.pid)
}

func TestDaemonGetsNoSIGINTWithoutCtrlC(t *testing.T) {
	p, _, daemon := cancelled(t, `setsid sh -c "trap '' TERM; $idle" & wait`)
	p.terminated[daemon.group] = time.Now().Add(-time.Hour)
	p.TerminateOrphans(time.Hour)
	if len(p.interrupted) > 0 {
		t.Error("the daemon got SIGINT")
	}
}

func TestOnlyBackgroundStepsGetSIGTERM(t *testing.T) {
	for script, want := range map[string]bool{
		`sh -c "$idle" & wait`:        true,
		`sh -c "$idle"; :`:            false,
		`setsid sh -c "$idle" & wait`: false,
	} {
		t.Run("", func(t *testing.T) {
			p, out := shell(t, true, preamble+script)
			step := nextProcess(t, out)
			p.TerminateBackground()
			if got := p.reached[step.id()]; got != want {
				t.Errorf("%s: got SIGTERM %t, want %t", script, got, want)
			}
		})
	}
}

// The script relays the signal to the leader of the step's session, as runuser does.
func TestStepInOtherSessionIsNotSpared(t *testing.T) {
	p, _, step := cancelled(t, `trap 'kill $!; wait; exit 0' TERM; setsid sh -c 'sh -c "$idle"; :' & spin`)
	p.SpareDaemons()
	if !isLeftover(p, step) {
		t.Error("the step is spared")
	}
}

// The runner ends the leader of its step's session faster than the guardian reads the process table, which the
// runner's other children make long. The step does not have the job's standard error.
func TestStepOfQuickRunnerIsNotSpared(t *testing.T) {
	for range 5 {
		t.Run("", func(t *testing.T) {
			p, out := shell(t, true, preamble+`trap 'kill -9 $!; exit 0' TERM
				for i in $(seq 100); do sleep 100 & done
				setsid sh -c 'sh -c "$idle"; :' 2>/dev/null & wait`)
			step := nextProcess(t, out)
			p.Cancel(CancelRequest{Signal: syscall.SIGTERM})
			<-p.exited
			awaitEnd(t, step.session)
			p.SpareDaemons()
			if !isLeftover(p, step) {
				t.Error("the step is spared")
			}
		})
	}
}

// The leader of a session has ended before the guardian learns of the signal.
func TestSessionWithoutLeader(t *testing.T) {
	ctrlC := func(p *Process) {
		p.Cancel(CancelRequest{Signal: syscall.SIGINT, Delivered: true, Noticed: CurrentMoment()})
	}
	toHolder := func(p *Process) { p.Cancel(CancelRequest{Signal: syscall.SIGTERM}) }
	toAll := func(p *Process) { toHolder(p); p.ObserveLate() }
	for name, x := range map[string]struct {
		signal      func(*Process)
		redirection string
		spared      bool
	}{
		"step, Ctrl-C":                  {ctrlC, "", false},
		"step, SIGTERM to all":          {toAll, "", false},
		"daemon, Ctrl-C":                {ctrlC, "exec 2>/dev/null;", true},
		"daemon, SIGTERM to all":        {toAll, "exec 2>/dev/null;", true},
		"daemon, SIGTERM to the holder": {toHolder, "", true},
	} {
		t.Run(name, func(t *testing.T) {
			p, out := shell(t, false, preamble+x.redirection+`setsid sh -c 'sh -c "$idle" &'; :`)
			r := nextProcess(t, out)
			<-p.exited
			awaitEnd(t, r.session)
			x.signal(p)
			p.SpareDaemons()
			if isLeftover(p, r) == x.spared {
				t.Errorf("spared %t, want %t", !x.spared, x.spared)
			}
		})
	}
}

// Samples from before Ctrl-C tell a step from a daemon, wherever its standard error goes.
func TestSampledSessionWithoutLeader(t *testing.T) {
	for name, x := range map[string]struct {
		redirection        string
		attached, detached int
		rare, spared       bool
	}{
		"step with a log file":                     {"2>/dev/null", 2, 1, false, false},
		"daemon with standard error":               {"", 2, 2, false, true},
		"daemon that was starting":                 {"2>/dev/null", 1, 0, false, true},
		"rare samples, daemon with standard error": {"", 2, 2, true, true},
		"rare samples, daemon with a log file":     {"2>/dev/null", 2, 0, true, true},
		"rare samples, step":                       {"", 2, 1, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			p, out := shell(t, false, preamble+`setsid sh -c 'sh -c "$idle"; :' `+x.redirection+` & wait`)
			r := nextProcess(t, out)
			if _, ok := descendantsOf(r.session); !ok {
				t.Skip("the kernel does not list children")
			}
			for range x.attached {
				p.SampleSessions(!x.rare)
			}
			syscall.Kill(r.session, syscall.SIGKILL)
			<-p.exited
			awaitEnd(t, r.session)
			for range x.detached {
				p.SampleSessions(!x.rare)
			}
			p.Cancel(CancelRequest{Signal: syscall.SIGINT, Delivered: true, Noticed: CurrentMoment()})
			p.SpareDaemons()
			if isLeftover(p, r) == x.spared {
				t.Errorf("spared %t, want %t", !x.spared, x.spared)
			}
		})
	}
}

// The step ignores SIGHUP, and has no handler during its cleanup. Its child is newer than the signal.
func TestCleanupIsNotSpared(t *testing.T) {
	p, out := shell(t, true, preamble+`trap : TERM; trap 'exit 0' USR1
		nohup sh -c 'clean() { trap - TERM; sh -c "$idle"; }; trap clean TERM; echo $$; while :; do :; done' & spin`)
	step := nextProcess(t, out)
	p.Cancel(CancelRequest{Signal: syscall.SIGTERM})
	child := nextProcess(t, out)
	p.cmd.Process.Signal(syscall.SIGUSR1)
	<-p.exited
	p.SpareDaemons()
	if !isLeftover(p, step) {
		t.Error("the step is spared")
	}
	step.signal(syscall.SIGKILL)
	awaitEnd(t, step.pid)
	if !isLeftover(p, child) {
		t.Error("the step's child is spared")
	}
}

// The holder notices Ctrl-C only after the process has started.
func TestProcessStartedAroundCtrlC(t *testing.T) {
	for name, x := range map[string]struct {
		olderStep    string
		lag, runsFor time.Duration
		spared       bool
	}{
		"command continues": {"", 50 * time.Millisecond, time.Second, true},
		"command exits":     {"", 50 * time.Millisecond, time.Second - tick, false},
		"older than Ctrl-C": {"", 60 * time.Millisecond, time.Second, false},
		"one of two steps":  {"sleep 100 & sleep 0.03; ", 50 * time.Millisecond, time.Second, false},
	} {
		t.Run(name, func(t *testing.T) {
			p, out := shell(t, false, preamble+x.olderStep+`sh -c "$idle" &`)
			r := nextProcess(t, out)
			<-p.exited
			p.Cancel(CancelRequest{Signal: syscall.SIGINT, Delivered: true, Noticed: Moment{Ticks: r.began}.minus(-x.lag)})
			p.exitedAt = p.cancellation.earliest.minus(-x.runsFor)
			p.SpareDaemons()
			if isLeftover(p, r) == x.spared {
				t.Errorf("spared %t, want %t", !x.spared, x.spared)
			}
		})
	}
}

func TestBackgroundRollbackFinishesUnderTheLock(t *testing.T) {
	p, out, _ := cancelled(t, `trap 'sh -c "$idle" & exit 0' TERM; echo $$; spin`)
	rollback := nextProcess(t, out)
	p.exitedAt = p.cancellation.earliest.minus(tick - survivalTime)
	p.SpareDaemons()
	if !isLeftover(p, rollback) {
		t.Error("the rollback is spared")
	}
	p.TerminateOrphans(time.Hour)
	if p.reached[rollback.id()] {
		t.Error("the rollback got SIGTERM")
	}
}
