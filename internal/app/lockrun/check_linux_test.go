package lockrun

import (
	"context"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"
)

// fakeRegistration returns a registration for the check in $CHECK, or nil. It prints each update after a while.
func fakeRegistration() *registration {
	check := Check{Command: os.Getenv("CHECK"), Interval: 10 * time.Millisecond, Timeout: time.Minute}
	if check.Command == "" {
		return nil
	}
	update := func(ctx context.Context, decide func() keyChange) error {
		what := map[keyChange]string{writeKeys: "written", removeKeys: "removed"}[decide()]
		select {
		case <-time.After(6 * groupDelay): // outlasts the cleanup of a step
			fmt.Println(what)
		case <-ctx.Done():
		}
		return nil
	}
	drain, _ := time.ParseDuration(os.Getenv("DRAIN")) // 0 without the variable
	return &registration{check: check, run: check.run, drain: drain, repairInterval: time.Hour, keys: fakeKeys{updater: update}}
}

// checkScript runs a job with a check, and waits for the keys.
func checkScript(t *testing.T, terminal bool, check, job string) *script {
	s := newScript(t, terminal, job)
	s.cmd.Env = append(s.cmd.Env, "CHECK="+check)
	s.start().prints("written")
	return s
}

// service is a job that reports signals. It creates the file "started" once it has printed the holder's PID.
const service = `hold sh -c 'trap "echo signaled; exit 3" TERM INT QUIT; trap "echo reloaded" HUP; echo $HOLDER; : >started
	while :; do sleep 0.02; done'; echo $?`

func TestKeysGoBeforeTheSignal(t *testing.T) {
	for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGQUIT} {
		eachMode(t, signal.String(), func(t *testing.T, terminal bool) {
			s := checkScript(t, terminal, "test -e started", service)
			syscall.Kill(s.holder, signal)
			s.ends("removed signaled released 3")
		})
	}
}

func TestDrainEndsEarly(t *testing.T) {
	draining := func(t *testing.T, job string) *script {
		t.Parallel()
		s := checkScript(t, false, "test -e started", "DRAIN=1h "+job)
		syscall.Kill(s.holder, syscall.SIGTERM)
		s.prints("removed")
		return s
	}
	t.Run("second signal", func(t *testing.T) {
		s := draining(t, service)
		time.Sleep(repeatWindow)
		syscall.Kill(s.holder, syscall.SIGTERM)
		s.ends("signaled released 3")
	})
	t.Run("exit", func(t *testing.T) {
		s := draining(t, `hold sh -c 'echo $HOLDER; : >started; mkfifo fifo; cat fifo'; echo $?`)
		s.feed("done")
		s.ends("done released 0")
	})
}

func TestReloadKeepsTheKeys(t *testing.T) {
	eachMode(t, "SIGHUP", func(t *testing.T, terminal bool) {
		s := checkScript(t, terminal, "test -e started", service)
		syscall.Kill(s.holder, syscall.SIGHUP)
		s.prints("reloaded")
		syscall.Kill(s.holder, syscall.SIGTERM)
		s.ends("removed signaled released 3")
	})
}

// The holder reaps all its children, and must still learn each result.
func TestChecksBesideAJob(t *testing.T) {
	eachMode(t, "results", func(t *testing.T, terminal bool) {
		s := checkScript(t, terminal, "echo noise; test -e started -a ! -e sick", service)
		s.write("sick", "")
		s.prints("removed")
		s.check(os.Remove(s.cmd.Dir + "/sick"))
		s.prints("written")
		syscall.Kill(s.holder, syscall.SIGTERM)
		s.ends("removed signaled released 3")
	})
}

// hungAfterSuccess succeeds once. Its next run reports signals, and has a child in another session that keeps the script's output open.
const hungAfterSuccess = `test -e started || exit; mkdir once && exit
	trap "echo check-signaled >&3" INT TERM; setsid sleep 100 & : >hung; wait`

func TestHungCheckEndsWithTheHolder(t *testing.T) {
	hung := func(t *testing.T, terminal bool, job string) *script {
		s := checkScript(t, terminal, hungAfterSuccess, job)
		s.await("the second check", func() bool {
			_, err := os.Stat(s.cmd.Dir + "/hung")
			return err == nil
		})
		return s
	}
	eachMode(t, "SIGKILL", func(t *testing.T, terminal bool) {
		s := hung(t, terminal, `hold sh -c 'echo $HOLDER; : >started; exec sleep 100'; echo $?`)
		syscall.Kill(s.holder, syscall.SIGKILL)
		s.ends("137")
	})
	t.Run("Ctrl-C", func(t *testing.T) {
		t.Parallel()
		s := hung(t, true, `hold sh -c 'trap "" INT; echo $HOLDER; : >started; mkfifo fifo; cat fifo'; echo $?`)
		s.interrupt()
		s.prints("removed")
		s.feed("done")
		s.ends("done released 0")
	})
}

func TestCheckResult(t *testing.T) {
	t.Parallel()
	for command, want := range map[string]string{
		`test "$VARIABLE" = set && ! read line`:      "<nil>",
		`echo exit status 0; exit 1`:                 "exit status 1: exit status 0",
		`exit 2`:                                     "exit status 2",
		`printf 'a\nmeter\rrefused\n\n' >&2; exit 7`: "exit status 7: refused",
		`printf %0100000d 0; exit 1`:                 "exit status 1: " + strings.Repeat("0", tailBytes),
		`kill -9 $$`:                                 "exit status 137",
		`kill -9 $PPID`:                              "its parent process job-guardian has died",
	} {
		if err := (Check{Command: command}).run(t.Context(), []string{"VARIABLE=set"}); fmt.Sprint(err) != want {
			t.Errorf("%s: %.300v, want %s", command, err, want)
		}
	}
}

func TestCheckLeavesNoProcess(t *testing.T) {
	t.Parallel()
	for end, succeeds := range map[string]bool{"exit": true, "wait": false} {
		s := newScript(t, false, "")
		file := s.cmd.Dir + "/pid"
		ctx, cancel := context.WithCancel(t.Context())
		result := make(chan error, 1)
		go func() {
			result <- Check{Command: "setsid sleep 100 >/dev/null 2>&1 & echo $! >" + file + "; " + end}.run(ctx, os.Environ())
		}()
		var pid int
		s.await("the check's child", func() bool {
			text, _ := os.ReadFile(file) // empty until the check has written it
			_, err := fmt.Sscanln(string(text), &pid)
			return err == nil
		})
		if !succeeds {
			cancel()
		}
		s.await("the end of the check", func() bool { return len(result) > 0 })
		if err := <-result; (err == nil) != succeeds || state(pid) != "" {
			t.Errorf("%s: error %v, and the child has the state %q", end, err, state(pid))
		}
		cancel()
	}
}
