package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"time"

	"kahuna/tests/framework"
)

// TestBusyPoll has one client write until the server polls, or until it has had ample reason to, and kills it then.
func TestBusyPoll(t *testing.T) {
	for _, on := range []bool{true, false} {
		t.Run(fmt.Sprint(on), func(t *testing.T) {
			o := framework.ServerConfig{Dir: t.TempDir(), Args: []string{fmt.Sprint("--busy-poll=", on)}}
			skipUnlessItCanPoll(t)
			s := start(t, o)
			c := connect(t, s.Listen)
			var last int64
			closeRuns := 0
			for run := 0; run < 40 && closeRuns < 10 && !hasPolled(t, s); run++ {
				began := time.Now()
				for range 100 {
					last = do(t, c, "SEQNEXT", "s").Int
				}
				if time.Since(began) < 100*time.Millisecond {
					closeRuns++
				}
			}
			polled := hasPolled(t, s)
			if on && !polled && closeRuns < 10 {
				t.Skip("this machine writes too slowly now")
			}
			if polled != on {
				t.Errorf("it has polled: %v", polled)
			}
			s.Kill()
			if next := do(t, connect(t, start(t, o).Listen), "SEQNEXT", "s").Int; last == 0 || next != last+1 {
				t.Errorf("%d came after %d", next, last)
			}
		})
	}
}

func skipUnlessItCanPoll(t *testing.T) {
	f, err := os.OpenFile(filepath.Join(t.TempDir(), "file"), os.O_CREATE|os.O_WRONLY|syscall.O_DIRECT, 0o600)
	if err != nil {
		t.Skip("no direct writes here: ", err)
	}
	f.Close()
	if runtime.NumCPU() == 1 || os.Getenv("GOMAXPROCS") != "" {
		t.Skip("there is one core, or GOMAXPROCS is set")
	}
}

func hasPolled(t *testing.T, s *framework.Server) bool {
	seconds, err := framework.Metric(s.Admin, "kahuna_busy_poll_seconds_total")
	if err != nil {
		t.Fatal(err)
	}
	return seconds > 0
}
