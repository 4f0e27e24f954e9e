package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"kahuna/commands/scripttest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/backup/archive"
	"kahuna/internal/op"
	"kahuna/tests/framework"
	"kahuna/tests/framework/docrun"
	"kahuna/tests/framework/wire"
)

// startAhead starts a server whose cluster time is a year ahead, from an empty backup of such a cluster.
func startAhead(t *testing.T, sh *docrun.Shell) *framework.Server {
	t.Helper()
	now := time.Now()
	e, err := archive.NewEncoder(archive.Header{
		ID: op.FromUnixMilli(now.AddDate(1, 0, 0).UnixMilli()), Cluster: strings.Repeat("a", 40), WallMilli: now.UnixMilli(), ClusterVersion: op.Newest,
	}, "")
	if err != nil {
		t.Fatal(err)
	}
	e.End()
	if err := os.WriteFile(filepath.Join(sh.Dir, "empty.kahuna"), e.Take(), 0o600); err != nil {
		t.Fatal(err)
	}
	if out := sh.Run("kahuna restore empty.kahuna --data-dir ahead --sequence-skip 0"); !strings.Contains(out, "--reset-clock returns to it") {
		t.Errorf("a restore that keeps the offset printed %q", out)
	}
	return start(t, framework.ServerConfig{Dir: filepath.Join(sh.Dir, "ahead")})
}

// fillFromTheFuture writes every kind of value that contains a timestamp. The returned function checks
// them after a reset of the clock.
func fillFromTheFuture(t *testing.T, c *wire.Conn) (check func(*wire.Conn)) {
	t.Helper()
	const hour = "3600000"
	expect(t, c, `+"OK"`, "SET", "session", "v", "PX", hour)
	expect(t, c, `+"OK"`, "SET", "forever", "v", "PXAT", "9000000000000")
	expect(t, c, "1", "SEQNEXT", "orders", "IDEM", "first")
	token := do(t, c, "LOCK", "held", "me", hour)
	const readers = 40 // Most of them have records of their own.
	for i := range readers {
		do(t, c, "LOCK", "shared", fmt.Sprint("reader", i), hour, "SHARED")
	}
	lease := do(t, c, "LEASE", "GRANT", hour).String()
	expect(t, c, "1", "KSET", "leased", "v", "LEASE", lease)
	do(t, c, "LOCK", "leased", "me", "LEASE", lease)

	push := []string{"RPUSH", "list"}
	for i := range 5000 {
		push = append(push, fmt.Sprintf("%0100d", i))
	}
	expect(t, c, "5000", push...)
	expect(t, c, "1", "COPY", "list", "copy") // This stages its pages.

	const entries = 300
	expect(t, c, `+"OK"`, "XGROUP", "CREATE", "s", "g", "0", "MKSTREAM")
	last := do(t, c, "EVAL", "local id; for i = 1, ARGV[1] do id = redis.call('XADD', KEYS[1], '*', 'f', i) end return id", "1", "s", fmt.Sprint(entries)).Text
	do(t, c, "XREADGROUP", "GROUP", "g", "busy", "STREAMS", "s", ">")
	do(t, c, "XREADGROUP", "GROUP", "g", "idle", "STREAMS", "s", ">")

	return func(c *wire.Conn) {
		t.Helper()
		isNow := func(what string, ts int64) {
			t.Helper()
			if ahead := time.Until(time.UnixMilli(op.Timestamp(ts).UnixMilli())); ahead.Abs() > time.Hour {
				t.Errorf("%s is %v ahead", what, ahead)
			}
		}
		isNow("cluster time", do(t, c, "TIMESTAMP").Int)
		if ttl := do(t, c, "TTL", "session").Int; ttl < 3000 || ttl > 3600 {
			t.Errorf("a TTL of an hour has become %d seconds", ttl)
		}
		expect(t, c, "9000000000000", "PEXPIRETIME", "forever")
		expect(t, c, "1", "SEQNEXT", "orders", "IDEM", "first")
		expect(t, c, "2", "SEQNEXT", "orders")

		expect(t, c, "1", "EXISTS", "leased")
		if got := do(t, c, "LOCK", "held", "other", hour); got.Int != 0 {
			t.Errorf("another owner got the held lock with token %s", got)
		}
		isNow("the token of a restored hold", do(t, c, "LOCK", "held", "me", hour).Int)
		if got := do(t, c, "KSET", "fenced", "v", "IFHELD", "held", token.String()); do(t, c, "EXISTS", "fenced").Int != 0 {
			t.Errorf("a write with the old token replied %s", got)
		}
		isNow("the token of a new reader", do(t, c, "LOCK", "shared", "new", hour, "SHARED").Int)
		for i := range readers {
			isNow("the token of a restored reader", do(t, c, "LOCK", "shared", fmt.Sprint("reader", i), hour, "SHARED").Int)
		}
		id := do(t, c, "EVAL", "local info = redis.call('KGET', KEYS[1], 'META') for i = 1, #info do if info[i] == 'lease' then return info[i+1] end end", "1", "leased").Int
		isNow("the ID of the restored lease", id)
		expect(t, c, "1", "LEASE", "REVOKE", fmt.Sprint(id))
		expect(t, c, "0", "EXISTS", "leased")
		expect(t, c, "0", "UNLOCK", "leased", "me")

		do(t, c, "BEGIN")
		do(t, c, "GET", "session")
		expect(t, c, fmt.Sprintf(`$"%0100d"`, 2500), "LINDEX", "copy", "2500")
		do(t, c, "ROLLBACK")

		const idleAtLeast = `local n = 0
			for _, c in ipairs(redis.call('XINFO', 'CONSUMERS', KEYS[1], 'g')) do if c[6] > 0 then n = n + 1 end end
			return {n, #redis.call('XPENDING', KEYS[1], 'g', 'IDLE', 1, '-', '+', 1000, 'busy')}`
		time.Sleep(5 * time.Millisecond)
		expect(t, c, fmt.Sprintf("[2 %d]", entries), "EVAL", idleAtLeast, "1", "s")
		next := do(t, c, "XADD", "s", "*", "f", "v").Text
		if milli, _, _ := strings.Cut(last, "-"); !strings.HasPrefix(next, milli+"-") {
			t.Errorf("stream ID %s follows %s", next, last)
		}
	}
}

func TestDocumentedClockReset(t *testing.T) {
	longtest.SkipIfQuick(t)
	t.Parallel()
	blocks := docrun.Blocks(t, filepath.Join(root, "docs/operations/clocks.md"), "Reset cluster time", 3)
	sh := docrun.NewShell(t, program)
	s := startAhead(t, sh)
	sh.Env = []string{"KAHUNA_ADDR=" + s.Listen}
	c, tomorrow := connect(t, s.Listen), strconv.FormatInt(time.Now().Unix()+86400, 10)
	if got := do(t, c, "SET", "k", "v", "EXAT", tomorrow); !strings.Contains(got.Text, "cluster time is ahead") {
		t.Errorf("SET EXAT for tomorrow replied %s", got)
	}
	for limit := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		out, err := sh.Try("kahuna status")
		if err != nil && strings.HasPrefix(out, "degraded: cluster time is 36") && strings.Contains(s.Log(), "ahead of the wall clocks") {
			break
		}
		if time.Now().After(limit) {
			t.Fatalf("the status is %q (%v), and the log is:\n%s", out, err, s.Log())
		}
	}
	check := fillFromTheFuture(t, c)
	sh.Run(blocks[0])
	stop(t, s)
	if out := sh.Run(blocks[1]); !strings.Contains(out, "fencing tokens and lease IDs are lower") {
		t.Errorf("the restore printed %q", out)
	}
	c = startDocumented(t, sh, blocks[2])
	expect(t, c, `+"OK"`, "SET", "k", "v", "EXAT", tomorrow)
	expect(t, c, tomorrow, "EXPIRETIME", "k")
	check(c)
}

// The import fails, and leaves no key without its expiry time.
func TestImportWhileClusterTimeIsAhead(t *testing.T) {
	t.Parallel()
	source := scripttest.Redis(t)
	s := startAhead(t, docrun.NewShell(t, program))
	do(t, connect(t, source), "EVAL", "redis.call('HSET', 'h', 'f', 'v') redis.call('EXPIRE', 'h', 3600) redis.call('SET', 's', 'v', 'EX', 3600)", "0")
	out, err := exec.Command(program, "import", "--addr", s.Listen, "redis://"+source).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "cluster time is ahead") {
		t.Errorf("the import ended with %v:\n%s", err, out)
	}
	expect(t, connect(t, s.Listen), "0", "DBSIZE")
}
