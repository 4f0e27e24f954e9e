package lockrun

import (
	"bufio"
	"errors"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"kahuna/internal/app/exit"
)

// shell starts a script and returns a reader of its output, which ends when the script and all
// descendants have exited.
func shell(t *testing.T, group bool, script string) (*process, *bufio.Reader) {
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
	cmd.SysProcAttr = attributes(group, false)
	p, err := start(cmd)
	in.Close()
	if err != nil {
		t.Fatal(err)
	}
	out.SetReadDeadline(time.Now().Add(30 * time.Second)) // A survivor keeps the pipe open.
	t.Cleanup(func() { p.kill(); <-p.ended; out.Close() })
	return p, bufio.NewReader(out)
}

// Descendants die with the command however they handle signals, both in a separate group and on a
// terminal.
func TestKillReachesAll(t *testing.T) {
	for _, group := range []bool{true, false} {
		p, out := shell(t, group, `(trap "" TERM; echo; sleep 600 & sh -c "sleep 600; echo bad") & echo; wait`)
		out.ReadString('\n')
		out.ReadString('\n')
		p.kill()
		if rest, err := io.ReadAll(out); err != nil || len(rest) > 0 {
			t.Errorf("group %t: %q, %v", group, rest, err)
		}
		<-p.exited
		<-p.end() // Until then, p would also reap the next command.
		if s := p.status(); s != 128+int(syscall.SIGKILL) {
			t.Errorf("group %t: status %d", group, s)
		}
	}
}

// A descendant that ignores SIGTERM is killed after the command has exited.
func TestKillReachesWhatIsLeft(t *testing.T) {
	for _, group := range []bool{true, false} {
		p, out := shell(t, group, `(trap "" TERM; echo ready; sleep 600; sleep 600) & wait`)
		out.ReadString('\n')
		p.terminateAll(false)
		<-p.exited
		p.kill()
		if _, err := io.ReadAll(out); err != nil {
			t.Errorf("group %t: %v", group, err)
		}
		<-p.end() // Until then, p would also reap the next command.
		if s := p.status(); s != 128+int(syscall.SIGTERM) {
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
			p.terminateAll(false)
			<-p.exited
			p.kill()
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
		p.terminateAll(false)
		<-p.exited
		if rest, _ := io.ReadAll(out); !strings.HasPrefix(string(rest), "bye") || p.status() != 5 {
			t.Errorf("group %t: %q, status %d", group, rest, p.status())
		}
		<-p.ended
	}
}

func TestStartFails(t *testing.T) {
	for path, want := range map[string]error{"/nonexistent": os.ErrNotExist, "/etc/passwd": os.ErrPermission, "no-such-command": exec.ErrNotFound} {
		_, err := start(exec.Command(path))
		err = cannotRun(err)
		code := exit.NotFound
		if want == os.ErrPermission {
			code = exit.CannotRun
		}
		if exit.Code(err) != code || !errors.Is(err, want) {
			t.Errorf("%s: %v", path, err)
		}
	}
}
