package e2e

import (
	"maps"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework"
	"kahuna/tests/framework/wire"
)

// awaitEndedBy waits until a lock is free, and checks how the hold of each owner ended.
func awaitEndedBy(t *testing.T, c *wire.Conn, lock string, want map[string]string) {
	t.Helper()
	for limit := time.Now().Add(replyTimeout); !do(t, c, "LOCKINFO", lock).Nil(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(limit) {
			t.Fatalf("the lock %s is still held", lock)
		}
	}
	got := map[string]string{}
	for _, h := range do(t, c, "LOCKHISTORY", lock).Parts[1].Parts {
		got[h.Field("owner").Text] = h.Field("ended-by").Text
	}
	if !maps.Equal(got, want) {
		t.Errorf("the holds of %s ended by %v, want %v", lock, got, want)
	}
}

// doLines runs commands that are separated by semicolons.
func doLines(t *testing.T, c *wire.Conn, lines string) {
	t.Helper()
	for line := range strings.SplitSeq(lines, ";") {
		if r := do(t, c, strings.Fields(line)...); r.Err() != "" {
			t.Fatalf("%s: %s", line, r.Err())
		}
	}
}

func TestLockHistoryEndedBy(t *testing.T) {
	longtest.SkipIfQuick(t)
	t.Parallel()
	c := connect(t, start(t, framework.ServerConfig{Dir: t.TempDir(), Args: []string{"--partitions", "4"}}).Listen)
	// The keys a, b and c make a transaction span partitions.
	for name, around := range map[string]string{"alone": "X", "multi": "MULTI; X; EXEC", "spanning": "MULTI; SET a 1; SET b 1; SET c 1; X; EXEC",
		"begin": "BEGIN; X; COMMIT"} {
		for mode, option := range map[string]string{"exclusive": "", "shared": " SHARED", "permits": " PERMITS 9"} {
			lock := name + "-" + mode
			revoked, expiring := do(t, c, "LEASE", "GRANT", "600000").Text, do(t, c, "LEASE", "GRANT", "600000").Text
			run := func(lines string) {
				doLines(t, c, strings.NewReplacer("NAME", lock, " MODE", option, "REVOKED", revoked, "EXPIRING", expiring).Replace(lines))
			}
			end := func(lines string) { run(strings.Replace(around, " X", " "+lines, 1)) }
			if name == "alone" {
				end = run
			}
			run("LOCK NAME unlocks 600000 MODE")
			end("UNLOCK NAME unlocks; LOCK NAME broken 600000 MODE")
			end("LOCKBREAK NAME broken")
			run("LOCK NAME all-broken 600000 MODE")
			end("LOCKBREAK NAME")
			run("LOCK NAME revoked 0 MODE LEASE REVOKED")
			end("LEASE REVOKE REVOKED")
			run("LOCK NAME expires 1 MODE; LOCK NAME lease-expires 0 MODE WAIT 60000 LEASE EXPIRING; LEASE RENEW EXPIRING 1")
			awaitEndedBy(t, c, lock, map[string]string{"unlocks": "unlock", "broken": "break", "all-broken": "break", "revoked": "revoke",
				"expires": "expiry", "lease-expires": "expiry"})
		}
	}
	doLines(t, c, "LOCK mixed a 600000 SHARED; LOCK mixed b 600000 SHARED; LOCK mixed c 600000 SHARED;"+
		"BEGIN; LOCKBREAK mixed a; UNLOCK mixed b; LOCKBREAK mixed; COMMIT")
	awaitEndedBy(t, c, "mixed", map[string]string{"a": "break", "b": "unlock", "c": "break"})
}

// The backups contain versions that record causes: a tombstone, and a lock with a remaining holder.
func TestLockHistoryEndedByAfterRestore(t *testing.T) {
	longtest.SkipIfQuick(t)
	t.Parallel()
	s, dir := start(t, framework.ServerConfig{Dir: t.TempDir()}), t.TempDir()
	c := connect(t, s.Listen)
	run := func(args ...string) string {
		t.Helper()
		code, out, stderr := command(t, args...)
		if code != 0 {
			t.Fatalf("%q exited with %d: %s%s", args, code, out, stderr)
		}
		return strings.TrimSpace(out)
	}
	lease := do(t, c, "LEASE", "GRANT", "600000").Text
	doLines(t, c, "LOCK freed a 600000; LOCK held early 600000 SHARED; LOCK held late 600000 SHARED; LOCK held leased 0 SHARED LEASE "+lease)
	full, incremental, restored := filepath.Join(dir, "full"), filepath.Join(dir, "incremental"), filepath.Join(dir, "restored")
	id := run("backup", full, "--addr", s.Listen)
	doLines(t, c, "LOCKBREAK freed; LOCKBREAK held early")
	run("backup", incremental, "--since", id, "--addr", s.Listen)
	run("restore", full, incremental, "--data-dir", restored, "--sequence-skip", "0")

	c = connect(t, start(t, framework.ServerConfig{Dir: restored}).Listen)
	doLines(t, c, "UNLOCK held late; LEASE REVOKE "+lease)
	awaitEndedBy(t, c, "held", map[string]string{"late": "unlock", "leased": "revoke"})
	awaitEndedBy(t, c, "freed", map[string]string{})
}
