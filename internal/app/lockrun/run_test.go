package lockrun

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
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

// poolWithDelays returns a pool whose connections go to serveWithDelays. closePool also waits for their end.
func poolWithDelays(delays map[string]time.Duration) (pool *client.Pool, closePool func()) {
	var servers sync.WaitGroup
	pool = client.NewPool(client.Options{Addrs: []string{"fake"}, Dial: func(context.Context, string, string) (net.Conn, error) {
		ours, theirs := net.Pipe()
		servers.Go(func() { serveWithDelays(theirs, delays) })
		return ours, nil
	}})
	return pool, func() {
		pool.Close()
		servers.Wait()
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
				"PING": 0, "SETINFO": 0, "HELLO": 0, "TIMESTAMP": 0, "BEGIN": 0, "KSET": 0}
			pool, closePool := poolWithDelays(delays)
			defer closePool()
			began := time.Now()
			lease, err := grantOrAdopt(t.Context(), pool, 0, 0)
			if err == nil {
				err = setUp(t.Context(), lease, leasedKeys{lease, pool, []Key{{"k", "v"}}}.attach)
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

// An endless wait reports an outage at its start once, and outlasts it. Any other wait fails.
func TestOnlyAnEndlessWaitOutlastsAnOutage(t *testing.T) {
	for wait, outlasts := range map[time.Duration]bool{client.Forever: true, 1000 * time.Hour: false} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			var servers sync.WaitGroup
			defer servers.Wait()
			pool := client.NewPool(client.Options{Addrs: []string{"fake"}, NoRouting: true, Dial: func(context.Context, string, string) (net.Conn, error) {
				if time.Since(began) < time.Hour {
					return nil, syscall.ECONNREFUSED
				}
				ours, theirs := net.Pipe()
				servers.Go(func() {
					serveWithDelays(theirs, map[string]time.Duration{"PING": 0, "SETINFO": 0, "HELLO": 0, "LOCK": 0})
				})
				return ours, nil
			}})
			defer pool.Close()
			var output strings.Builder
			log := newMessageLog(&output)
			_, err := acquireLocks(t.Context(), pool, client.LockRequest{Names: []string{"a"}, Wait: wait}, log)
			log.close()
			if (err == nil) != outlasts || (strings.Count(output.String(), "waiting for the cluster") == 1) != outlasts {
				t.Errorf("a wait of %v: error %v, messages %q", wait, err, &output)
			}
		})
	}
}

// A registration waits briefly for an unreachable cluster, and for the slowest healthy one until it has its lease.
func TestRegistrationStartsWithoutACluster(t *testing.T) {
	for name, x := range map[string]struct {
		ping, grant, want time.Duration
		leased            bool
	}{
		"no answer":             {time.Hour, 0, reachTimeout, false},
		"no majority":           {0, time.Hour, grantTimeout, false},
		"slowest healthy disks": {0, 4500 * time.Millisecond, 4500 * time.Millisecond, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			delays := map[string]time.Duration{"PING": x.ping, "GRANT": x.grant, "SETINFO": 0, "HELLO": 0, "TIMESTAMP": 0, "BEGIN": 0, "KSET": 0, "COMMIT": 0}
			pool, closePool := poolWithDelays(delays)
			defer closePool()
			log, began := newMessageLog(io.Discard), time.Now()
			defer log.close()
			h, err := register(t.Context(), Options{TTL: time.Minute}, pool, []Key{{"k", "v"}}, log)
			if err != nil || time.Since(began) != x.want || (h.registration.keys != nil) != x.leased {
				t.Fatalf("%s: error %v after %v", name, err, time.Since(began))
			}
			if environ := strings.Join(h.environ, " "); environ != "KAHUNA_LEASE_TTL_MS=60000" {
				t.Errorf("%s: the command gets %s", name, environ)
			}
		})
	}
}
