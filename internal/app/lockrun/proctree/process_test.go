package proctree

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestMain(m *testing.M) {
	// Children would inherit that these are ignored, as under nohup. They inherit no handler.
	for _, s := range []os.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM} {
		if signal.Ignored(s) {
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
	os.Exit(m.Run())
}

// shell starts a script and returns a reader of its output, which ends when the script and all
// descendants have exited.
func shell(t *testing.T, group bool, script string) (*Process, *bufio.Reader) {
	t.Helper()
	out, in, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("sh", "-c", script)
	stderr, err := os.Create(t.TempDir() + "/stderr")
	if err != nil {
		t.Fatal(err)
	}
	defer stderr.Close()
	cmd.Stdout, cmd.Stderr = in, stderr
	cmd.SysProcAttr = Attributes(group, false)
	p, err := Start(cmd)
	in.Close()
	if err != nil {
		t.Fatal(err)
	}
	out.SetReadDeadline(time.Now().Add(30 * time.Second)) // A survivor keeps the pipe open.
	t.Cleanup(func() { p.Kill(); <-p.ended; out.Close() })
	return p, bufio.NewReader(out)
}

// Descendants die with the command however they handle signals, both in a separate group and on a
// terminal.
func TestKillReachesAll(t *testing.T) {
	for _, group := range []bool{true, false} {
		p, out := shell(t, group, `(trap "" TERM; echo; sleep 600 & sh -c "sleep 600; echo bad") & echo; wait`)
		out.ReadString('\n')
		out.ReadString('\n')
		p.Kill()
		if rest, err := io.ReadAll(out); err != nil || len(rest) > 0 {
			t.Errorf("group %t: %q, %v", group, rest, err)
		}
		<-p.exited
		<-p.Ended() // Until then, p would also reap the next command.
		if s := p.Status(); s != 128+int(syscall.SIGKILL) {
			t.Errorf("group %t: status %d", group, s)
		}
	}
}

// A descendant that ignores SIGTERM is killed after the command has exited.
func TestKillReachesWhatIsLeft(t *testing.T) {
	for _, group := range []bool{true, false} {
		p, out := shell(t, group, `(trap "" TERM; echo ready; sleep 600; sleep 600) & wait`)
		out.ReadString('\n')
		p.TerminateAll(false)
		<-p.exited
		p.Kill()
		if _, err := io.ReadAll(out); err != nil {
			t.Errorf("group %t: %v", group, err)
		}
		<-p.Ended() // Until then, p would also reap the next command.
		if s := p.Status(); s != 128+int(syscall.SIGTERM) {
			t.Errorf("group %t: status %d", group, s)
		}
	}
}

// A descendant with its own process group, like timeout(1) or a shell job, is killed too.
func TestOtherGroupsGoToo(t *testing.T) {
	for _, group := range []bool{true, false} {
		for _, trap := range []string{"", `trap "" TERM; `} {
			p, out := shell(t, group, `timeout 600 sh -c '`+trap+`echo; sleep 1; sleep 1; echo bad' & wait`)
			out.ReadString('\n')
			p.TerminateAll(false)
			<-p.exited
			p.Kill()
			if rest, err := io.ReadAll(out); err != nil || len(rest) > 0 {
				t.Errorf("group %t, %q: %q, %v", group, trap, rest, err)
			}
			<-p.ended
		}
	}
}

// A stopped process is resumed, so that it receives SIGTERM.
func TestTerminateReachesStopped(t *testing.T) {
	for _, group := range []bool{true, false} {
		p, out := shell(t, group, `trap "echo bye; exit 5" TERM; echo ready; kill -STOP $$; while :; do sleep 0.01; done`)
		out.ReadString('\n')
		p.TerminateAll(false)
		<-p.exited
		if rest, _ := io.ReadAll(out); !strings.HasPrefix(string(rest), "bye") || p.Status() != 5 {
			t.Errorf("group %t: %q, status %d", group, rest, p.Status())
		}
		<-p.ended
	}
}

func TestDescribe(t *testing.T) {
	got := strings.Join(describe([]descendant{{pid: 7, name: "sh"}, {pid: 9, name: "tee"}}), ", ")
	if want := "sh (7), tee (9)"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
