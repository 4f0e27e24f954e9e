package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework"
	"kahuna/tests/framework/wire"
)

// checkedRun is a `kahuna lease` with the keys NAME/a and NAME/b, whose check succeeds while a file exists.
type checkedRun struct {
	*lockedRun
	c                 *wire.Conn
	name, file, lease string
}

// startChecked starts a checkedRun. At SIGTERM, its command prints the number of its keys that exist.
func startChecked(t *testing.T, s *framework.Server, name string, flags ...string) *checkedRun {
	r := &checkedRun{c: connect(t, s.Listen), name: name, file: filepath.Join(t.TempDir(), "healthy")}
	const job = `trap '"$0" cli EXISTS $1/a $1/b; exit' TERM; echo $KAHUNA_LEASE_ID; sleep 600 & wait`
	args := slices.Concat([]string{"lease", "--addr", s.Listen, "--key", name + "/a=1", "--key", name + "/b=2",
		"--check", "test -e " + r.file, "--check-interval", "50ms"}, flags, []string{"--", "sh", "-c", job, program, name})
	r.lockedRun = &lockedRun{t: t, cmd: exec.Command(program, args...)}
	r.cmd.Stderr = &r.log
	r.start()
	r.lease = r.line()
	return r
}

// setHealth decides the result of the check, and waits until count keys exist.
func (r *checkedRun) setHealth(healthy bool, count int64) {
	r.t.Helper()
	err := os.RemoveAll(r.file)
	if healthy {
		err = os.WriteFile(r.file, nil, 0o600)
	}
	if err != nil {
		r.t.Fatal(err)
	}
	for limit := time.Now().Add(time.Minute); do(r.t, r.c, "EXISTS", r.name+"/a", r.name+"/b").Int != count; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(limit) {
			r.t.Fatalf("the number of keys does not become %d", count)
		}
	}
}

// terminate sends SIGTERM, and checks how many keys the command has then seen.
func (r *checkedRun) terminate(want string) {
	r.t.Helper()
	r.signal(syscall.SIGTERM)
	if got := r.line(); got != want {
		r.t.Errorf("at SIGTERM, %s keys existed, want %s", got, want)
	}
	r.cmd.Wait()
}

func TestLeaseCheck(t *testing.T) {
	longtest.SkipIfQuick(t)
	s := start(t, framework.ServerConfig{Dir: t.TempDir(), Args: []string{"--partitions", "4"}})
	t.Run("health", func(t *testing.T) {
		r := startChecked(t, s, "health")
		expect(t, r.c, "0", "EXISTS", "health/a", "health/b")
		r.setHealth(true, 2)
		r.setHealth(false, 0)
		r.setHealth(true, 2)
		r.terminate("0")
	})
	t.Run("lost lease", func(t *testing.T) {
		r := startChecked(t, s, "lost", "--ttl", "6s", "--drain", "0")
		if r.lease != "" {
			t.Errorf("the command got the lease %s", r.lease)
		}
		r.setHealth(true, 2)
		do(t, r.c, "DEL", "lost/a")
		r.setHealth(true, 2)
		do(t, r.c, "LEASE", "REVOKE", do(t, r.c, "KGET", "lost/a", "META").Field("lease").String())
		r.setHealth(true, 2)
		r.terminate("0")
	})
	t.Run("moved key", func(t *testing.T) {
		r := startChecked(t, s, "moved")
		r.setHealth(true, 2)
		do(t, r.c, "KSET", "moved/a", "other", "LEASE", grantLease(t, r.c))
		do(t, r.c, "KSET", "moved/b", "changed", "KEEPTTL")
		r.setHealth(false, 1)
		expect(t, r.c, `$"other"`, "GET", "moved/a")
	})
	t.Run("handover", func(t *testing.T) {
		first := startChecked(t, s, "handover", "--ttl", "1h", "--on-lost", "term")
		first.setHealth(true, 2)
		second := startChecked(t, s, "handover", "--id", first.lease)
		expect(t, first.c, "0", "EXISTS", "handover/a", "handover/b")
		second.setHealth(true, 2)
		first.terminate("2")
		second.terminate("0")
	})
	t.Run("hung check delays no renewal", func(t *testing.T) {
		prints(t, s, "", 0, "lease", "--ttl", "6s", "--grace", "0", "--on-lost", "term", "--key", "hung=v", "--check", "sleep 600", "--check-timeout", "1h", "--", "sleep", "7")
	})
	t.Run("under another lease", func(t *testing.T) {
		// The outer command is the inner kahuna, and the service stops it.
		const service = `trap 'exit 0' TERM; echo "id=$KAHUNA_LEASE_ID"; kill $(cat "$0"); sleep 600 & wait`
		inner := []string{"sh", "-c", `echo $$ >"$1"; exec "$0" lease --key inner=v --check false --check-interval 1h -- sh -c "$2" "$1"`,
			program, filepath.Join(t.TempDir(), "pid"), service}
		prints(t, s, "id=\n", 0, append([]string{"lease", "--"}, inner...)...)
	})
	t.Run("refused key", func(t *testing.T) {
		prints(t, s, "", 65, "lease", "--key", strings.Repeat("k", 9000)+"=v", "--check", "true", "--", "echo", "started")
	})
}
