package lockrun

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"kahuna/client"
	"kahuna/internal/app/exit"
	"kahuna/internal/app/lockrun/proctree"
	"kahuna/internal/base/testutil/longtest"
)

// TestMain also runs the test binary as the programs of the tests' scripts.
func TestMain(m *testing.M) {
	switch name := filepath.Base(os.Args[0]); {
	case IsGuardian():
		syscall.Exit(Guard()) // With the race detector, os.Exit would sleep for a second.
	case name == "hold":
		syscall.Exit(holdMain())
	case name == "observer":
		observerMain()
		syscall.Exit(0)
	case name == "step":
		stepMain()
		syscall.Exit(0)
	}
	// Children would inherit that these are ignored, as under nohup. They inherit no handler.
	for _, s := range ending {
		if signal.Ignored(s) {
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
	longtest.RaiseParallelism()
	os.Exit(m.Run())
}

// fakeLock is lost when its process gets SIGALRM. After SIGVTALRM, its process stops, and the lock is about to expire.
type fakeLock struct {
	ctx     context.Context
	renewed chan time.Time
}

func (l fakeLock) Context() context.Context  { return l.ctx }
func (l fakeLock) Expiry() time.Time         { return time.Now().Add(time.Hour) }
func (l fakeLock) Renewed() <-chan time.Time { return l.renewed }
func (l fakeLock) RenewUntilReleased()       {}

// holdMain runs its arguments under a fakeLock. The outermost holder's PID is in $HOLDER. If $GONE is set, it is
// the OnLost policy, and the release finds the lock gone.
func holdMain() int {
	ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGALRM)
	defer cancel()
	l := fakeLock{ctx, make(chan time.Time)}
	stop := listen([]os.Signal{syscall.SIGVTALRM})
	go func() {
		<-stop
		ends := time.Now().Add(time.Second + 200*time.Millisecond)
		l.renewed <- ends
		l.renewed <- ends // The holder has now sent the first.
		syscall.Kill(os.Getpid(), syscall.SIGSTOP)
	}()
	o := Options{TTL: time.Hour, Grace: time.Minute, OnLost: cmp.Or(OnLost(os.Getenv("GONE")), Term), Command: os.Args[1:], Log: os.Stderr,
		Environ: append([]string{fmt.Sprint("HOLDER=", os.Getpid())}, os.Environ()...)}
	return exit.Code(run(context.Background(), o, func(context.Context, *client.Pool, *messageLog) (*held, error) {
		return &held{renewer: l, noun: "lock", ttl: o.TTL, registration: fakeRegistration(), release: func(releasing context.Context) error {
			if ctx.Err() != nil {
				<-releasing.Done() // After a loss, the release must not wait for the cluster.
			}
			if os.Getenv("GONE") != "" {
				return client.ErrLost
			}
			_, err := fmt.Println("released")
			return err
		}}, nil
	}))
}

// stepMain waits for a terminating signal, and then takes a while to clean up. It prints to descriptor 3, which
// bypasses a pipeline. With the argument "once", it also reports further signals. With "stuck", it never ends.
func stepMain() {
	out, signals := os.NewFile(3, "events"), listen([]os.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM})
	fmt.Fprintln(out, os.Getenv("HOLDER"))
	s := <-signals
	mode := strings.Join(os.Args[1:], "")
	if mode == "stuck" {
		time.Sleep(2 * time.Minute)
	}
	time.Sleep(3 * groupDelay)
	if mode == "once" && len(signals) > 0 {
		fmt.Fprintln(out, "again")
	}
	fmt.Fprintln(out, s)
}

// observerMain runs a step, and reports if that has been stopped.
func observerMain() {
	listen([]os.Signal{syscall.SIGTERM})
	step := exec.Command("step")
	step.ExtraFiles = []*os.File{os.Stdout}
	if err := step.Start(); err != nil {
		panic(err)
	}
	var status syscall.WaitStatus
	syscall.Wait4(step.Process.Pid, &status, syscall.WUNTRACED|syscall.WCONTINUED, nil)
	if !status.Exited() {
		fmt.Println("stopped")
	}
}

// script is a bash script in its own session, which can use the programs hold, step and observer.
type script struct {
	*testing.T
	cmd      *exec.Cmd
	out      *bufio.Reader // ends when all processes have exited
	keyboard *os.File
	holder   int
}

// newScript prepares a script.
func newScript(t *testing.T, terminal bool, text string) *script {
	if exec.Command("bash", "-c", "setsid -f true && timeout 60 true").Run() != nil {
		longtest.Need(t, "bash", "setsid", "timeout")
	}
	dir := t.TempDir()
	s := &script{T: t, cmd: exec.Command("bash", "-c", text)}
	self, err := os.Executable()
	s.check(errors.Join(err, os.Symlink(self, dir+"/hold"), os.Symlink(self, dir+"/step"), os.Symlink(self, dir+"/observer")))
	s.cmd.Dir, s.cmd.Env = dir, []string{"PATH=" + dir + ":" + os.Getenv("PATH")}
	s.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: terminal}
	if terminal {
		s.keyboard = s.open("/dev/ptmx")
		s.check(unix.IoctlSetPointerInt(int(s.keyboard.Fd()), unix.TIOCSPTLCK, 0))
		n, err := unix.IoctlGetInt(int(s.keyboard.Fd()), unix.TIOCGPTN)
		s.check(err)
		s.cmd.Stdin = s.open(fmt.Sprint("/dev/pts/", n))
	}
	return s
}

func (s *script) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *script) open(path string) *os.File {
	f, err := os.OpenFile(path, os.O_RDWR|unix.O_NOCTTY, 0)
	s.check(err)
	s.Cleanup(func() { f.Close() })
	return f
}

func (s *script) pipe() (out, in *os.File) {
	out, in, err := os.Pipe()
	s.check(err)
	s.Cleanup(func() { out.Close(); in.Close() })
	return out, in
}

// start starts the script, and waits until it prints the holder's PID.
func (s *script) start() *script {
	s.Helper()
	out, in := s.pipe()
	s.cmd.Stdout, s.cmd.ExtraFiles = in, []*os.File{in}
	s.check(s.cmd.Start())
	in.Close()
	s.Cleanup(func() { syscall.Kill(-s.cmd.Process.Pid, syscall.SIGKILL); s.cmd.Wait() })
	s.Cleanup(func() { s.tryFeed("") }) // ends the daemon of a failed test
	out.SetReadDeadline(time.Now().Add(30 * time.Second))
	s.out = bufio.NewReader(out)
	_, err := fmt.Fscanln(s.out, &s.holder)
	s.check(err)
	return s
}

// await waits for a condition.
func (s *script) await(what string, condition func() bool) {
	s.Helper()
	for limit := time.Now().Add(30 * time.Second); !condition(); time.Sleep(pollInterval) {
		if time.Now().After(limit) {
			s.Fatalf("timed out waiting for %s", what)
		}
	}
}

// guardian returns the guardian's PID, once that process has its own session.
func (s *script) guardian() (pid int) {
	s.await("the guardian", func() bool {
		for _, child := range childrenOf(s.holder) {
			group, _ := syscall.Getpgid(child) // fails if the child has ended
			if group == child && statusField(child, "Name") == proctree.GuardianName {
				pid = child
			}
		}
		return pid != 0
	})
	return pid
}

// write creates a file in the script's directory.
func (s *script) write(name, text string) {
	s.check(os.WriteFile(filepath.Join(s.cmd.Dir, name), []byte(text), 0o600))
}

// feed writes a line to the script's named pipe fifo, once that has a reader.
func (s *script) feed(line string) {
	s.Helper()
	s.await("a reader of the named pipe", func() bool { return s.tryFeed(line) == nil })
}

func (s *script) tryFeed(line string) error {
	fifo, err := os.OpenFile(filepath.Join(s.cmd.Dir, "fifo"), os.O_WRONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer fifo.Close()
	_, err = fmt.Fprintln(fifo, line)
	return err
}

// interrupt presses Ctrl-C, or sends SIGINT to the holder if there is no terminal.
func (s *script) interrupt() {
	if s.keyboard != nil {
		time.Sleep(60 * time.Millisecond) // Only processes of this age count as older than Ctrl-C.
		s.keyboard.WriteString("\x03")
	} else {
		syscall.Kill(s.holder, syscall.SIGINT)
	}
}

// prints checks the script's next line.
func (s *script) prints(want string) {
	s.Helper()
	if got, err := s.out.ReadString('\n'); got != want+"\n" {
		s.Fatalf("printed %q, want %q; error %v", got, want, err)
	}
}

// ends waits until all processes have exited, and checks the words that they have printed.
func (s *script) ends(want string) {
	s.Helper()
	var rest strings.Builder
	_, err := s.out.WriteTo(&rest)
	if got := strings.Join(strings.Fields(rest.String()), " "); got != want || err != nil {
		s.Errorf("printed %q, want %q; error %v", got, want, err)
	}
}

// eachMode runs a test with and without a terminal.
func eachMode(t *testing.T, name string, test func(t *testing.T, terminal bool)) {
	for mode, terminal := range map[string]bool{"terminal": true, "no terminal": false} {
		t.Run(name+", "+mode, func(t *testing.T) {
			t.Parallel()
			test(t, terminal)
		})
	}
}
