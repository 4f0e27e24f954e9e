package cli

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"kahuna/internal/app/exit"
	"kahuna/internal/base/testutil/nettest"
)

// watchProcess is kv watch with a shell script, whose descriptor 3 reads what the test writes to proceed.
type watchProcess struct {
	*exec.Cmd
	t       *testing.T
	out     *bufio.Reader // standard output and error
	proceed *os.File
}

func (s kvServer) watch(prefixes, script string) *watchProcess {
	ctx, cancel := context.WithTimeout(s.t.Context(), testTimeout/4)
	args := append(strings.Fields("kv watch --addr "+s.addr+" "+prefixes), "--", "sh", "-c", script)
	p := &watchProcess{Cmd: exec.CommandContext(ctx, os.Args[0], args...), t: s.t}
	out, _ := p.StdoutPipe()
	gate, proceed, err := os.Pipe()
	if err != nil {
		s.t.Fatal(err)
	}
	defer gate.Close()
	p.out, p.proceed = bufio.NewReader(out), proceed
	p.Stderr, p.ExtraFiles, p.Env = p.Stdout, []*os.File{gate}, append(os.Environ(), asProgram+"=1")
	p.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // without the terminal of the test
	if err := p.Start(); err != nil {
		s.t.Fatal(err)
	}
	context.AfterFunc(ctx, func() { proceed.Close() })
	s.t.Cleanup(func() {
		cancel()
		p.Wait()
	})
	return p
}

func (p *watchProcess) prints(want string) {
	p.t.Helper()
	got := make([]byte, len(want))
	if _, err := io.ReadFull(p.out, got); err != nil || string(got) != want {
		p.t.Fatalf("printed %.300q, %v; want %.300q", got, err, want)
	}
}

func TestWatchRunsACommand(t *testing.T) {
	s := startKV(t)
	since := s.output("cli TIMESTAMP")
	s.output("cli MSET -a/1 $(false) b/\xff \xfe\n big/1 " + strings.Repeat("x", 1<<20))
	s.output("cli HSET b/hash field value")
	for range 3 {
		s.output("cli RPUSH b/list " + strings.Repeat("x", 2<<20))
	}
	t.Run("input", func(t *testing.T) {
		s := kvServer{t, s.addr}
		p := s.watch("-- b/ -a/", "cat; echo end")
		p.prints(s.output("kv list --json b/") + "\n" + s.output("kv list --json -- -a/") + "\nend\n")
	})
	t.Run("unread input, a daemon and a failure", func(t *testing.T) {
		s := kvServer{t, s.addr}
		status := tempFile(t, "0")
		p := s.watch("big/", "cat <&3 & status=$(cat "+status+"); echo run; exit $status")
		p.prints("run\n")
		os.WriteFile(status, []byte("3"), 0o600)
		s.output("kv set big/2 v")
		p.prints("run\nkahuna: the command has failed: exit status 3; it runs again after the next change, or in 1s\n")
	})
	t.Run("killed watch", func(t *testing.T) {
		s := kvServer{t, s.addr}
		p := s.watch("big/1", "(echo ready; read _ <&3; wc -c | tr -d ' '); exit")
		p.prints("ready\n")
		p.Process.Kill()
		p.Process.Wait()
		fmt.Fprintln(p.proceed)
		p.prints(fmt.Sprintln(len(s.output("kv list --json big/1")) + 1))
	})
	t.Run("daemon of a cancelled run", func(t *testing.T) {
		p := kvServer{t, s.addr}.watch("none/", `(trap "" TERM; echo ready; read _ <&3; echo alive) & wait`)
		p.prints("ready\n")
		p.Process.Signal(syscall.SIGUSR1) // It does not end the run.
		p.Process.Signal(syscall.SIGTERM)
		if state, _ := p.Process.Wait(); state.Sys().(syscall.WaitStatus).Signal() != syscall.SIGTERM {
			t.Errorf("the watch has ended with %v", state)
		}
		fmt.Fprintln(p.proceed)
		p.prints("alive\n")
	})
	t.Run("hung run", func(t *testing.T) {
		s := kvServer{t, s.addr}
		p := s.watch("--run-timeout 10ms hung/", "exec 2>/dev/null; grep -c . || { cat <&3 & cat <&3; }")
		p.prints("0\n")
		s.output("kv set hung/1 v")
		const cause = "the run has delayed a change for --run-timeout of 10ms"
		p.prints("kahuna: " + cause + "; stopping the command\nkahuna: the command was stopped: " + cause + "\n" +
			"kahuna: the command has failed: exit status 74; it runs again after the next change, or in 1s\n1\n")
	})
	t.Run("daemons of earlier runs", func(t *testing.T) {
		s := kvServer{t, s.addr}
		p := s.watch("daemons/", "(read _ <&3) & echo $!")
		var daemons [20]int
		for i := range daemons {
			fmt.Fscanln(p.out, &daemons[i])
			s.output(fmt.Sprint("kv set daemons/", i, " v"))
		}
		p.out.ReadString('\n')
		for _, pid := range daemons {
			if pid == 0 || syscall.Kill(pid, syscall.SIGKILL) != nil {
				t.Fatalf("the daemon %d has not outlived its run", pid)
			}
			for deadline := time.Now().Add(testTimeout / 8); syscall.Kill(pid, 0) == nil; time.Sleep(time.Millisecond) {
				if time.Now().After(deadline) {
					t.Fatalf("the daemon %d remains a zombie", pid)
				}
			}
		}
	})
	t.Run("the command signals its parent", func(t *testing.T) {
		p := kvServer{t, s.addr}.watch("none/", "kill $PPID; cat <&3")
		if p.Wait(); p.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGTERM {
			t.Errorf("the watch has ended with %v", p.ProcessState)
		}
	})
	for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT} {
		t.Run(signal.String(), func(t *testing.T) {
			// The shell runs its trap only after cat has ended, so the signal must reach the process group.
			p := kvServer{t, s.addr}.watch("none/", `exec 2>/dev/null; trap 'echo caught; read _ <&3; echo done; exit' TERM INT; cat <&3`)
			fmt.Fprintln(p.proceed, "ready")
			p.prints("ready\n")
			p.Process.Signal(signal)
			p.prints("caught\n")
			fmt.Fprintln(p.proceed)
			p.prints("done\n")
			if p.Wait(); p.ProcessState.Sys().(syscall.WaitStatus).Signal() != signal {
				t.Errorf("the watch has ended with %v", p.ProcessState)
			}
		})
	}
	script := tempFile(t, "#!/no/such/interpreter\n")
	s.expect("kv watch b/ -- "+script, exit.CannotRun, "", "permission denied")
	os.Chmod(script, 0o700)
	// The job runner reaps all children of its process, so it must not run in that of the tests.
	unstartable := exec.Command(os.Args[0], "kv", "watch", "--addr", s.addr, "b/", "--", script)
	unstartable.Env = append(os.Environ(), asProgram+"=1")
	if out, _ := unstartable.CombinedOutput(); unstartable.ProcessState.ExitCode() != exit.NotFound || !strings.Contains(string(out), "cannot run the command") {
		t.Errorf("without its interpreter: %v, %q", unstartable.ProcessState, out)
	}
	s.expect("kv watch b/ --user nobody --password wrong -- true", exit.NoPermission, "", "WRONGPASS")
	for _, prefix := range []string{"-- -a/", "b/hash --"} {
		if got := s.output("kv watch --count 1 --keys-only --since " + since + " " + prefix); !strings.Contains(got, strings.Trim(prefix, "- ")) {
			t.Errorf("with %s, the watch printed %q", prefix, got)
		}
	}
}

func TestWatchChecksItsCommandLineFirst(t *testing.T) {
	s := kvServer{t, nettest.RefusingAddr(t)}
	for _, flag := range []string{"--since=-1m", "--count=1", "--initial", "--exact", "--keys-only", "--meta"} {
		s.expect("kv watch a/ "+flag+" -- no-such-command", exit.Usage, "", "cannot be used with a command")
	}
	s.expect("kv watch a/ --settle 1s", exit.Usage, "", "--settle needs a command")
	s.expect("kv watch a/ --run-timeout -1s -- true", exit.Usage, "", "--run-timeout must not be negative")
	s.expect("kv watch a/ b/", exit.Usage, "", `unexpected argument "b/"`)
	s.expect("kv watch", exit.Usage, "", "is missing")
	s.expect("kv watch a/ -- no-such-command", exit.NotFound, "", "cannot run the command")
}
