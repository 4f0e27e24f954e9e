package lockrun

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/client"
	"kahuna/internal/app/exit"
	"kahuna/internal/app/lockrun/proctree"
)

// serveWithDelays replies 1 to each command that a word of delays names, after that delay.
func serveWithDelays(c net.Conn, delays map[string]time.Duration) {
	defer c.Close()
	for lines := bufio.NewScanner(c); lines.Scan(); {
		if delay, ok := delays[lines.Text()]; ok {
			time.Sleep(delay)
			io.WriteString(c, ":1\r\n")
		}
	}
}

func TestLeaseSetupTimeouts(t *testing.T) {
	const write = 4500 * time.Millisecond
	for name, test := range map[string]struct {
		grant, commit, want time.Duration
		fails               bool
	}{
		"slowest healthy disks": {write, 25 * time.Second, 2*write + 25*time.Second, false},
		"no grant":              {time.Hour, 0, 10 * time.Second, true},
		"no commit":             {0, time.Hour, time.Minute, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			delays := map[string]time.Duration{"GRANT": test.grant, "RENEW": write, "COMMIT": test.commit,
				"PING": 0, "SETINFO": 0, "TIMESTAMP": 0, "BEGIN": 0, "KSET": 0}
			var servers sync.WaitGroup
			defer servers.Wait()
			pool := client.NewPool(client.Options{Addrs: []string{"fake"}, Dial: func(context.Context, string, string) (net.Conn, error) {
				ours, theirs := net.Pipe()
				servers.Go(func() { serveWithDelays(theirs, delays) })
				return ours, nil
			}})
			defer pool.Close()
			began := time.Now()
			lease, err := grantOrAdopt(t.Context(), pool, 0, 0)
			if err == nil {
				err = setUp(t.Context(), lease, leasedKeys{pool, lease, []Key{{"k", "v"}}}.attach)
			}
			if (err != nil) != test.fails || time.Since(began) != test.want {
				t.Errorf("%s: error %v after %v", name, err, time.Since(began))
			}
		})
	}
}

func TestInterruptionEndsTheWaitForARelease(t *testing.T) {
	for interrupted, want := range map[bool]time.Duration{true: 0, false: 20 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			h := &held{release: func(ctx context.Context) error {
				<-ctx.Done()
				return ctx.Err()
			}}
			signals := make(chan os.Signal, 1)
			time.AfterFunc(20*time.Second, func() { signals <- syscall.SIGINT })
			began := time.Now()
			if got, err := release(t.Context(), h, signals, interrupted); got == interrupted || err == nil || time.Since(began) != want {
				t.Errorf("%v after %v, want an error after %v", err, time.Since(began), want)
			}
		})
	}
}

func TestStartFails(t *testing.T) {
	for path, want := range map[string]error{"/nonexistent": os.ErrNotExist, "/etc/passwd": os.ErrPermission, "no-such-command": exec.ErrNotFound} {
		_, err := proctree.Start(exec.Command(path))
		err = CannotRun(err)
		code := exit.NotFound
		if want == os.ErrPermission {
			code = exit.CannotRun
		}
		if exit.Code(err) != code || !errors.Is(err, want) {
			t.Errorf("%s: %v", path, err)
		}
	}
}
