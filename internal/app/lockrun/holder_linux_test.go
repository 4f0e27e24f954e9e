package lockrun

import (
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"kahuna/internal/base/testutil/longtest"
)

// jobs are scripts with one step that needs time to clean up.
var jobs = map[string]string{
	"sh":          `hold sh -c 'step once; echo next'`,
	"pipeline":    `hold bash -c 'sleep 100 | cat | step once; echo next'`,
	"timeout":     `hold sh -c 'timeout 100 step; echo next'`,
	"job control": `hold bash -c 'set -m; step once & wait; echo next'`,
	"orphan":      `hold sh -c 'sleep 100 & setsid -f step once; wait; echo next'`,
	"nested":      `hold sh -c 'hold sh -c "step once; echo next" >/dev/null; echo next'`,
}

// The step gets one signal, and the lock outlasts its cleanup.
func TestCancelledJob(t *testing.T) {
	for name, job := range jobs {
		eachMode(t, name, func(t *testing.T, terminal bool) {
			s := newScript(t, terminal, job+"; echo $?").start()
			syscall.Kill(s.holder, syscall.SIGTERM)
			s.ends("terminated released 143")
		})
	}
}

// The job is in the signaled group only on a terminal. Its shell exits normally, and before the step.
func TestSignalToTheGroup(t *testing.T) {
	eachMode(t, "trap", func(t *testing.T, terminal bool) {
		s := newScript(t, terminal, `trap : TERM; hold sh -c 'trap "exit 3" TERM; step once & wait'; echo $?`).start()
		s.guardian()
		syscall.Kill(-s.cmd.Process.Pid, syscall.SIGTERM)
		s.ends("terminated released 3")
	})
	eachMode(t, "under timeout", func(t *testing.T, terminal bool) {
		s := newScript(t, terminal, `timeout 100 hold sh -c 'step; echo next'; echo $?`).start()
		parent, err := parentOf(s.holder)
		s.check(err)
		syscall.Kill(parent, syscall.SIGALRM) // makes timeout(1) expire
		s.ends("terminated released 124")
	})
}

func TestSignalToTheGuardian(t *testing.T) {
	for signal, want := range map[syscall.Signal]string{syscall.SIGHUP: "terminated released 129", syscall.SIGKILL: "released 137"} {
		eachMode(t, signal.String(), func(t *testing.T, terminal bool) {
			s := newScript(t, terminal, jobs["orphan"]+"; echo $?").start()
			syscall.Kill(s.guardian(), signal)
			s.ends(want)
		})
	}
}

// After a loss, the whole job gets the grace period, whatever the state of standard error.
func TestLostJob(t *testing.T) {
	t.Parallel()
	for _, stderr := range []string{"open", "full", "closed"} {
		eachMode(t, stderr, func(t *testing.T, terminal bool) {
			s := newScript(t, terminal, jobs["sh"]+"; echo $?")
			out, in := s.pipe()
			s.cmd.Stderr = in
			switch stderr {
			case "full":
				size, err := unix.FcntlInt(in.Fd(), unix.F_GETPIPE_SZ, 0)
				s.check(err)
				in.Write(make([]byte, size))
			case "closed":
				out.Close()
			}
			syscall.Kill(s.start().holder, syscall.SIGALRM)
			s.ends("terminated released 74")
		})
	}
}

func TestKilledHolder(t *testing.T) {
	for name, job := range jobs {
		for _, target := range []string{"alone", "group"} {
			eachMode(t, name+", "+target, func(t *testing.T, terminal bool) {
				// The end of a session hangs up its terminal, which must not end the step.
				job := strings.NewReplacer("step once", "step stuck", "step", "step stuck", "echo next", ":").Replace(job)
				s := newScript(t, terminal, job+"; :").start()
				s.guardian()
				syscall.Kill(map[string]int{"alone": s.holder, "group": -s.cmd.Process.Pid}[target], syscall.SIGKILL)
				s.ends("")
			})
		}
	}
}

// Ctrl-Z and SIGSTOP end the renewals, but do not reach a step in another process group.
func TestStoppedHolder(t *testing.T) {
	eachMode(t, "expiry", func(t *testing.T, terminal bool) {
		s := newScript(t, terminal, `hold sh -c 'timeout 100 step stuck; echo next'; echo $?`).start()
		guardian := s.guardian()
		syscall.Kill(s.holder, syscall.SIGVTALRM)
		s.await("the end of the job", func() bool { return state(guardian) == "Z" || state(guardian) == "" })
		s.await("the end of the holder", func() bool { return syscall.Kill(s.holder, syscall.SIGCONT) != nil })
		s.ends("released 74")
	})
}

func TestStoppedGuardian(t *testing.T) {
	s := newScript(t, false, jobs["sh"]+"; echo $?").start()
	syscall.Kill(s.guardian(), syscall.SIGSTOP)
	syscall.Kill(s.holder, syscall.SIGALRM)
	s.ends("terminated released 74")
}

func TestCtrlC(t *testing.T) {
	for name, x := range map[string]struct{ job, want string }{
		"background":  {`hold sh -c 'trap "exit 130" INT; step once & wait'`, "terminated released"},
		"other group": {`hold sh -c 'setsid -f step once; exec sleep 100'`, "terminated released"},
		"nested":      {`hold hold sh -c 'trap "exit 130" INT; step once'`, "interrupt released released"},
		"own group":   {`hold timeout 100 step`, "interrupt released caller 0"},
		"handled":     {`hold step once`, "interrupt released caller 0"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newScript(t, true, x.job+"; echo caller $?").start()
			s.interrupt()
			s.ends(x.want)
		})
	}
}

// A caller that has not received the signal sees the usual status.
func TestInterruptOfTheHolderAlone(t *testing.T) {
	eachMode(t, "status", func(t *testing.T, terminal bool) {
		s := newScript(t, terminal, `hold sh -c 'trap "exit 130" INT; step once'; echo $?`).start()
		syscall.Kill(s.holder, syscall.SIGINT)
		s.ends("interrupt released 130")
	})
}

// A daemon that a normal exit leaves behind is no part of the job, nor is a child that the holder has inherited.
func TestOtherProcessesSurvive(t *testing.T) {
	for name, job := range map[string]string{
		"daemon":          `hold sh -c 'echo $HOLDER; cat fifo & :'`,
		"inherited child": `(cat fifo & exec hold sh -c 'echo $HOLDER; kill -9 $PPID; sleep 100')`,
	} {
		eachMode(t, name, func(t *testing.T, terminal bool) {
			newScript(t, terminal, `trap "" HUP; mkfifo fifo; `+job+`; echo alive >fifo`).start().ends("released alive")
		})
	}
}

func TestAsProcessOne(t *testing.T) {
	longtest.Need(t, "unshare")
	for signal, want := range map[syscall.Signal]string{syscall.SIGTERM: "terminated released 143", syscall.SIGINT: "interrupt released 130"} {
		eachMode(t, signal.String(), func(t *testing.T, terminal bool) {
			s := newScript(t, terminal, `unshare --pid --fork --mount-proc hold sh -c 'trap "exit 130" INT; step once; :'; echo $?`).start()
			unshare := childrenOf(s.cmd.Process.Pid)[0]
			syscall.Kill(childrenOf(unshare)[0], signal)
			s.ends(want)
		})
	}
}

func TestReleaseFindsTheLockGone(t *testing.T) {
	for job, want := range map[string]string{
		`GONE=term hold true`:                  "74",
		`GONE=kill hold false`:                 "74",
		`GONE=continue hold sh -c 'exit 3'`:    "3",
		`GONE=term hold sh -c 'kill -TERM $$'`: "143",
	} {
		s := newScript(t, false, `echo $$; `+job+` 2>log; echo $?; grep -c 'was lost before its release' log`).start()
		s.ends(want + " 1")
	}
}
