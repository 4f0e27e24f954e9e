package daemon

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
)

// notifySocket returns a path that is short enough for a socket.
func notifySocket(t *testing.T) string {
	dir, err := os.MkdirTemp("", "notify")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return filepath.Join(dir, "socket")
}

// listenAsSystemd returns a function that reads messages until they have had all of some lines.
func listenAsSystemd(t *testing.T, socket string) (await func(lines ...string)) {
	conn, err := net.ListenPacket("unixgram", socket)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(testTimeout)) // ReadFrom reports a broken socket.
	received, message := "\n", make([]byte, 4096)
	return func(lines ...string) {
		t.Helper()
		for _, line := range lines {
			for !strings.Contains(received, "\n"+line+"\n") {
				n, _, err := conn.ReadFrom(message)
				if err != nil {
					t.Fatalf("waiting for %q after %q: %v", line, received, err)
				}
				received += string(message[:n]) + "\n"
			}
		}
	}
}

func TestSystemdLearnsWhyTheNodeWaits(t *testing.T) {
	socket := notifySocket(t)
	await := listenAsSystemd(t, socket)
	t.Setenv("NOTIFY_SOCKET", socket)
	cfg := anyPorts(t)
	cfg.ShutdownWait = time.Hour
	n := newFakeNode()
	l := begin(t, cfg, n, closedChannel())
	await("READY=1")
	l.stop()
	await("STOPPING=1", "STATUS=waiting to stop: partition 1 needs this node",
		fmt.Sprint("EXTEND_TIMEOUT_USEC=", (time.Hour+cfg.ShutdownTimeout+stopAllowance).Microseconds()))
	n.failed <- os.ErrClosed
	<-l.ended
}

func TestNotifierRepeatsAStateThatSystemdHasMissed(t *testing.T) {
	socket, warned := notifySocket(t), make(logSignal, 1)
	n := newNotifier(socket, zerolog.New(warned))
	defer n.close()
	n.notify("ready", "READY=1")
	<-warned
	await := listenAsSystemd(t, socket)
	n.notify("later")
	await("READY=1", "STATUS=later")
}

// logSignal receives a value for each line.
type logSignal chan struct{}

func (s logSignal) Write(line []byte) (int, error) {
	s <- struct{}{}
	return len(line), nil
}
