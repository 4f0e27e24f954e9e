package e2e

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"kahuna/tests/framework"
)

// terminal opens a pseudo-terminal. Bytes written to keys are typed on tty.
func terminal(t *testing.T) (keys, tty *os.File) {
	t.Helper()
	keys, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		skipOrFail(t, "no terminals: %v", err)
	}
	t.Cleanup(func() { keys.Close() })
	if err := unix.IoctlSetPointerInt(int(keys.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	n, err := unix.IoctlGetInt(int(keys.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	if tty, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|unix.O_NOCTTY, 0); err != nil {
		skipOrFail(t, "no terminals: %v", err)
	}
	t.Cleanup(func() { tty.Close() })
	return keys, tty
}

// On a terminal the command reads the input and receives each keyboard signal once. Signals sent to
// `kahuna lock` are forwarded.
func TestLockOnTerminal(t *testing.T) {
	s := start(t, framework.ServerConfig{Dir: t.TempDir()})
	keys, tty := terminal(t)
	cmd := exec.Command(program, "lock", "--addr", s.Listen, "x", "--", "sh", "-c",
		`trap "echo int" INT; trap "echo usr1" USR1; trap "echo bye; exit 7" TERM; read -r line; echo "read $line"; while :; do sleep 0.02; done`)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = tty, tty, tty
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Kill() })
	lines := make(chan string, 100)
	go func() {
		defer close(lines)
		for in := bufio.NewScanner(keys); in.Scan(); {
			lines <- strings.TrimSpace(in.Text())
		}
	}()
	var all []string
	await := func(want string) {
		t.Helper()
		for line := range lines {
			if all = append(all, line); strings.HasSuffix(line, want) { // the terminal echoes ^C first
				return
			}
		}
		t.Fatalf("%q ends without %q", all, want)
	}
	keys.WriteString("hello\n")
	await("read hello")
	keys.WriteString("\x03") // Ctrl-C
	await("int")
	cmd.Process.Signal(syscall.SIGUSR1)
	await("usr1")
	cmd.Process.Signal(syscall.SIGTERM)
	await("bye")
	cmd.Wait() // the exit code is checked
	if code := cmd.ProcessState.ExitCode(); code != 7 {
		t.Errorf("exit code %d", code)
	}
	if n := strings.Count(strings.Join(all, "\n")+"\n", "int\n"); n != 1 {
		t.Errorf("%d SIGINT: %q", n, all)
	}
}

// A background job receives no keyboard signals. Signals sent to `kahuna lock` are forwarded.
func TestLockInTheBackground(t *testing.T) {
	s := start(t, framework.ServerConfig{Dir: t.TempDir()})
	_, tty := terminal(t)
	cmd := exec.Command("sh", "-c", `set -m; "$@" & read -r line; kill -INT $!; wait $!`, "sh", program, "lock", "--addr", s.Listen, "x", "--",
		"sh", "-c", `trap "exit 7" INT; echo began; for i in $(seq 500); do sleep 0.02; done`)
	in, out, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = in, out, tty, []*os.File{tty}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true, Ctty: 3}
	err = cmd.Run()
	out.Close()
	if code := cmd.ProcessState.ExitCode(); code != 7 {
		t.Errorf("exit code %d, %v", code, err)
	}
}
