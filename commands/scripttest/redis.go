package scripttest

import (
	"bufio"
	"fmt"
	"net"
	"os/exec"
	"strconv"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/redis/resp/resptest"
)

// Redis starts a redis-server on a free loopback port for the duration of the test, which becomes part
// of the full suite. flags are added to the command line.
func Redis(t testing.TB, flags ...string) (addr string) {
	t.Helper()
	longtest.Need(t, "redis-server")
	port := FreePort(t)
	cmd := exec.Command("redis-server", append([]string{"--port", port, "--bind", "127.0.0.1", "--save", "", "--appendonly", "no", "--dir", t.TempDir(),
		"--daemonize", "no"}, flags...)...)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
	})
	addr = net.JoinHostPort("127.0.0.1", port)
	awaitPort(t, addr)
	return addr
}

// FreePort returns a loopback port that is not in use.
func FreePort(t testing.TB) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return strconv.Itoa(l.Addr().(*net.TCPAddr).Port)
}

func awaitPort(t testing.TB, addr string) {
	t.Helper()
	deadline := time.Now().Add(20 * time.Second)
	for {
		c, err := net.DialTimeout("tcp", addr, time.Second)
		if err == nil {
			c.Close()
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("redis-server does not answer: %v", err)
		}
		<-time.After(10 * time.Millisecond)
	}
}

// Dial connects to addr for the duration of the test.
func Dial(t testing.TB, addr string) Call {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	r := bufio.NewReader(c)
	return func(args []string) (string, error) {
		c.SetDeadline(time.Now().Add(20 * time.Second))
		if _, err := c.Write(Encode(args)); err != nil {
			return "", err
		}
		return resptest.ReadRaw(r)
	}
}

// Encode returns the wire form of a command.
func Encode(args []string) []byte {
	b := fmt.Appendf(nil, "*%d\r\n", len(args))
	for _, a := range args {
		b = fmt.Appendf(b, "$%d\r\n%s\r\n", len(a), a)
	}
	return b
}
