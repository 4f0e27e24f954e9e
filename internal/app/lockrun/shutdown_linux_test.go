package lockrun

import (
	"bufio"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
)

// The worker ends its task with SIGHUP, so the task's output shows who has signaled it.
func TestWorkerEndsItsOwnTask(t *testing.T) {
	for name, x := range map[string]struct {
		command string
		signal  syscall.Signal
		want    string
	}{
		"command":         {`sh worker`, syscall.SIGTERM, "hangup released 0"},
		"step":            {`sh -c 'sh worker; :'`, syscall.SIGTERM, "hangup released 143"},
		"step with &":     {`sh -c 'trap "exit 3" INT; sh worker & wait'`, syscall.SIGINT, "hangup released 3"},
		"step in a group": {`sh -c 'setsid sh worker; :'`, syscall.SIGTERM, "hangup released 143"},
	} {
		eachMode(t, name, func(t *testing.T, terminal bool) {
			s := newScript(t, terminal, "hold "+x.command+"; echo $?")
			s.write("worker", `trap 'sleep 0.2; kill -HUP $!; wait; exit 0' TERM; setsid step once & wait`)
			syscall.Kill(s.start().holder, x.signal)
			s.ends(x.want)
		})
	}
}

// runuser and su stop themselves if they see a child stop.
func TestCancellationStopsNoProcess(t *testing.T) {
	eachMode(t, "parent", func(t *testing.T, terminal bool) {
		s := newScript(t, terminal, `hold observer; echo $?`).start()
		syscall.Kill(s.holder, syscall.SIGTERM)
		s.ends("terminated released 0")
	})
}

// No Ctrl-C reaches a rollback in another group, or kills the command that runs it.
func TestCtrlCSparesRollback(t *testing.T) {
	t.Parallel()
	s := newScript(t, true, `mkfifo fifo; hold sh job; echo $?`)
	s.write("job", `trap 'trap : INT; timeout 100 sh -c "echo begun; cat fifo"; exit 3' INT; step`)
	s.start().interrupt()
	s.prints("interrupt")
	s.prints("begun")
	for range 2 {
		s.interrupt()
		time.Sleep(2 * repeatWindow)
	}
	s.feed("finished")
	s.ends("finished released 3")
}

func TestLeftoverIgnoresCtrlC(t *testing.T) {
	eachMode(t, "agent", func(t *testing.T, terminal bool) {
		s := newScript(t, terminal, `hold sh -c 'trap "exit 3" INT; setsid -f sh agent; while :; do sleep 0.05; done'; echo $?`)
		s.write("agent", `trap "" INT; trap "echo terminated; exit" TERM; echo $HOLDER; while :; do sleep 0.05; done`)
		s.start().interrupt()
		s.ends("terminated released 3")
	})
}

// The holder leads the session, as under `ssh -t`, so the kernel sends SIGHUP to no other process.
func TestTerminalHangsUp(t *testing.T) {
	longtest.SkipIfQuick(t)
	t.Parallel()
	for name, x := range map[string]struct{ job, want string }{
		"trap":  {`trap "exit 3" HUP; step once`, "hangup released"},
		"nohup": {`nohup step once; :`, "terminated released"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newScript(t, true, "exec hold sh -c '"+x.job+"'").start()
			s.keyboard.Close()
			s.ends(x.want)
		})
	}
}

func TestReloadSparesChildren(t *testing.T) {
	t.Parallel()
	s := newScript(t, true, `hold sh -c 'trap "echo reloaded" HUP; step once & until wait; do :; done'; echo $?`).start()
	syscall.Kill(s.holder, syscall.SIGHUP)
	s.prints("reloaded")
	syscall.Kill(s.holder, syscall.SIGTERM)
	s.ends("terminated released 143")
}

// Each script starts a daemon and a step. The step must end under the lock, and the daemon must outlive it.
func TestDaemonSurvives(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		daemon, rest string
		signal       syscall.Signal
		want         string
	}{
		"SIGINT":         {"setsid", `trap "exit 0" INT; step once &`, syscall.SIGINT, "terminated released 0"},
		"SIGINT, nohup":  {"nohup", `trap "exit 0" INT; step once &`, syscall.SIGINT, "terminated released 0"},
		"SIGHUP":         {"setsid", `trap "exit 0" HUP; step once &`, syscall.SIGHUP, "hangup released 0"},
		"SIGTERM":        {"setsid", `trap "exit 0" TERM; timeout 100 step &`, syscall.SIGTERM, "terminated released 0"},
		"step in nohup":  {"setsid", `trap "exit 0" TERM; nohup step once &`, syscall.SIGTERM, "terminated released 0"},
		"SIGPIPE":        {"setsid", `trap 'kill -PIPE $$' WINCH; step once &`, syscall.SIGWINCH, "terminated released 141"},
		"SIGPIPE, nohup": {"nohup", `trap 'kill -PIPE $$' WINCH; step once &`, syscall.SIGWINCH, "terminated released 141"},
		"kill 0":         {"setsid", `trap 'trap "" TERM; kill 0; wait $!; exit 0' WINCH; step once &`, syscall.SIGWINCH, "terminated released 0"},
	} {
		eachMode(t, name, func(t *testing.T, terminal bool) {
			s := newScript(t, terminal, `trap : TERM; mkfifo ready fifo; hold sh job; echo $?`)
			s.write("job", x.daemon+` sh -c 'echo >ready; exec cat fifo' & read line <ready; `+x.rest+` wait`)
			s.start().guardian()
			syscall.Kill(s.holder, x.signal)
			for word := range strings.FieldsSeq(x.want) {
				s.prints(word)
			}
			s.feed("alive")
			s.ends("alive")
		})
	}
}

// The script's own SIGTERM kills it, so it has failed and keeps no daemon.
func TestScriptDiesOfKillZero(t *testing.T) {
	eachMode(t, "daemon", func(t *testing.T, terminal bool) {
		s := newScript(t, terminal, `trap : TERM; mkfifo fifo; hold sh -c 'setsid step once & read line <fifo; kill 0'; echo $?`).start()
		s.guardian()
		time.Sleep(100 * time.Millisecond) // A newer daemon may be a reaction to the signal, and would get 10 s.
		s.feed("")
		s.ends("terminated released 143")
	})
}

// The step ignores SIGQUIT, because the script has started it with &.
func TestSIGQUITCancelsTheJob(t *testing.T) {
	eachMode(t, "background step", func(t *testing.T, terminal bool) {
		s := newScript(t, terminal, `hold sh -c 'trap "exit 3" QUIT; sh worker & wait'; echo $?`)
		s.write("worker", `trap "echo terminated; exit" TERM; echo $HOLDER; while :; do sleep 0.05; done`)
		syscall.Kill(s.start().holder, syscall.SIGQUIT)
		s.ends("terminated released 3")
	})
}

// These steps ignore SIGHUP or are in another session, but are not daemons.
func TestStepOfSuccessfulScriptEnds(t *testing.T) {
	t.Parallel()
	for name, job := range map[string]string{
		"holder under nohup":      `nohup hold sh -c 'trap "exit 0" INT; step once & wait'`,
		"command under nohup":     `hold nohup sh -c 'trap "exit 0" INT; step once & wait'`,
		"command ignores SIGHUP":  `hold sh -c 'trap "" HUP; trap "exit 0" INT; step once & wait'`,
		"command leads a session": `hold setsid sh -c 'trap "exit 0" INT; step once & wait'`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newScript(t, true, job+"; echo $?").start()
			s.interrupt()
			s.ends("terminated released 0")
		})
	}
}

// awaitNotice starts the script, sends SIGTERM, and waits until the holder names the leftover. It returns that message.
func (s *script) awaitNotice(leftover string) string {
	s.Helper()
	out, in := s.pipe()
	s.cmd.Stderr = in
	syscall.Kill(s.start().holder, syscall.SIGTERM)
	out.SetReadDeadline(time.Now().Add(30 * time.Second))
	notice, err := bufio.NewReader(out).ReadString('\n')
	if !strings.Contains(notice, ": "+leftover+" (") {
		s.Fatalf("the notice %q does not name %s; error %v", notice, leftover, err)
	}
	return notice
}

func TestCtrlCKillsLeftovers(t *testing.T) {
	t.Parallel()
	for _, status := range []int{0, 3} {
		eachMode(t, fmt.Sprint("status ", status), func(t *testing.T, terminal bool) {
			s := newScript(t, terminal, fmt.Sprintf(`trap : INT; mkfifo ready never fifo; hold sh job %d; echo $?`, status))
			s.write("job", `trap "exit $1" TERM
				if [ $1 = 0 ]; then setsid -f sh -c 'echo >ready; exec cat fifo'; read line <ready; fi
				(trap "" HUP TERM; echo $HOLDER; read line <never) & wait`)
			s.awaitNotice("sh")
			s.interrupt()
			s.prints("released")
			s.prints("130")
			if status == 0 {
				s.feed("alive")
				s.prints("alive")
			}
			s.ends("")
		})
	}
}

// A loss gives a grace period to the groups that an earlier SIGTERM has omitted.
func TestLossDuringShutdown(t *testing.T) {
	t.Parallel()
	eachMode(t, "task", func(t *testing.T, terminal bool) {
		s := newScript(t, terminal, `hold sh -c 'trap "echo asked" TERM; setsid step once & until wait; do :; done'; echo $?`).start()
		syscall.Kill(s.holder, syscall.SIGTERM)
		s.prints("asked")
		syscall.Kill(s.holder, syscall.SIGALRM)
		s.ends("terminated released 74")
	})
	eachMode(t, "spared daemon", func(t *testing.T, terminal bool) {
		s := newScript(t, terminal, `mkfifo ready fifo; hold sh job; echo $?`)
		s.write("job", `trap "exit 0" TERM; (trap "" TERM; echo >ready; read line <fifo) & read line <ready; setsid step once & wait`)
		s.awaitNotice("sh")
		syscall.Kill(s.holder, syscall.SIGALRM)
		s.prints("terminated")
		s.feed("")
		s.ends("released 74")
	})
}

// The inner shell waits for its step before it acts on SIGTERM.
func TestLossReachesNestedJob(t *testing.T) {
	eachMode(t, "other group", func(t *testing.T, terminal bool) {
		s := newScript(t, terminal, `hold hold sh -c 'trap "exit 1" TERM; setsid step once; :'; echo $?`).start()
		syscall.Kill(s.holder, syscall.SIGALRM)
		s.ends("terminated released released 74")
	})
}

func TestSecondSIGTERMReachesAllLeftovers(t *testing.T) {
	t.Parallel()
	eachMode(t, "parent survives", func(t *testing.T, terminal bool) {
		s := newScript(t, terminal, `hold sh -c 'sh job; :'; echo $?`)
		s.write("job", `trap "exit 1" TERM; setsid step once; :`)
		s.awaitNotice("sh")
		syscall.Kill(s.holder, syscall.SIGTERM)
		s.ends("terminated released 143")
	})
}

// The script continues after the signal, and starts a service that stays in the command's group.
func TestUncancelledServiceSurvives(t *testing.T) {
	t.Parallel()
	eachMode(t, "started after the signal", func(t *testing.T, terminal bool) {
		s := newScript(t, terminal, `trap "" HUP; mkfifo fifo; hold sh job; echo $?`)
		s.write("job", `trap 'sleep 1.5; cat fifo & exit 0' TERM; echo $HOLDER; while :; do :; done`)
		syscall.Kill(s.start().holder, syscall.SIGTERM)
		s.prints("released")
		s.prints("0")
		s.feed("alive")
		s.ends("alive")
	})
}

// The name of a process can contain any byte.
func TestNoticeEscapesNames(t *testing.T) {
	t.Parallel()
	for status, advice := range map[string]string{"0": "start it with setsid", "3": "press Ctrl-C"} {
		t.Run("status "+status, func(t *testing.T) {
			t.Parallel()
			s := newScript(t, false, `mkfifo fifo; hold sh job `+status)
			s.write("job", `trap "exit $1" TERM
				(trap "" TERM; printf 'a\033[2J\n)\377' >/proc/self/comm; echo $HOLDER; read line <fifo) & wait`)
			if notice := s.awaitNotice(`a\x1b[2J\n)\xff`); !strings.Contains(notice, advice) {
				t.Errorf("the notice %q lacks %q", notice, advice)
			}
			s.feed("")
			s.ends("released")
		})
	}
}

// The readers of a daemon's output neither keep the lock nor end before the daemon.
func TestDaemonKeepsItsReaders(t *testing.T) {
	const daemon = `setsid sh -c 'echo $HOLDER; exec cat fifo'`
	for name, start := range map[string]string{
		"output of the script": `exec > >(tee -i log); ` + daemon,
		"in a subshell":        `cd . && ` + daemon + ` | tee -i log`,
		"named pipe":           `mkfifo out; tee -i log <out & ` + daemon + ` >out`,
		"pipeline":             daemon + ` | tee -i log | tee -i copy`,
	} {
		eachMode(t, name, func(t *testing.T, terminal bool) {
			s := newScript(t, terminal, `trap "" HUP; mkfifo fifo; hold bash job; echo $?`)
			s.write("job", `trap "exit 0" INT; `+start+` & while :; do :; done`)
			syscall.Kill(s.start().holder, syscall.SIGINT)
			s.prints("released")
			s.prints("0")
			s.feed("alive")
			s.ends("alive")
		})
	}
}

func TestSparedDaemonsAreNamed(t *testing.T) {
	t.Parallel()
	s := newScript(t, false, `mkfifo fifo; hold sh job`)
	s.write("job", `trap "exit 0" TERM; setsid sh -c 'echo $HOLDER; read line <fifo' & wait`)
	if notice := s.awaitNotice("sh"); !strings.Contains(notice, "without the lock") {
		t.Errorf("the notice is %q", notice)
	}
	s.feed("")
	s.ends("released")
}
