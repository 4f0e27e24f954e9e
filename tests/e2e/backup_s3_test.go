package e2e

import (
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
	"kahuna/tests/framework"
	"kahuna/tests/framework/docrun"
	"kahuna/tests/framework/s3server"
	"kahuna/tests/framework/wire"
)

// TestS3 runs all tests that need an S3 server, which is slow to start.
func TestS3(t *testing.T) {
	t.Parallel()
	longtest.Need(t, s3server.Program)
	s3, err := s3server.Start()
	if err != nil {
		t.Fatal(err)
	}
	defer s3.Close()
	t.Run("documented schedule and restore to a time", func(t *testing.T) { testRestoreToATime(t, s3) })
	t.Run("failure during an upload", func(t *testing.T) { testFailedUpload(t, s3) })
	t.Run("wrong settings", func(t *testing.T) { testWrongS3Settings(t, s3) })
}

// awaitBackupStatus returns the fields of BACKUP STATUS once they satisfy a condition.
func awaitBackupStatus(t *testing.T, c *wire.Conn, ok func(status map[string]string) bool) map[string]string {
	t.Helper()
	for limit := time.Now().Add(2 * time.Minute); ; time.Sleep(20 * time.Millisecond) {
		status, reply := map[string]string{}, do(t, c, "BACKUP", "STATUS")
		for i := 0; i+1 < len(reply.Parts); i += 2 {
			if status[reply.Parts[i].Text] = reply.Parts[i+1].Text; reply.Parts[i+1].Kind == ':' {
				status[reply.Parts[i].Text] = reply.Parts[i+1].String()
			}
		}
		if ok(status) {
			return status
		}
		if time.Now().After(limit) {
			t.Fatalf("BACKUP STATUS stays %s", reply)
		}
	}
}

func backupSucceeded(status map[string]string) bool {
	return status["running"] == "0" && status["last-error"] == "" && status["last-success-id"] != "0"
}

func backupFailed(status map[string]string) bool { return status["last-error"] != "" }

func testRestoreToATime(t *testing.T, s3 *s3server.Server) {
	schedule, restore := docrun.Blocks(t, backupPage, "Schedule backups", 2), docrun.Blocks(t, backupPage, "Restore to a time", 1)
	sh := docrun.NewShell(t, program)
	sh.Replace = []string{"/etc/kahuna", sh.Dir, "https://s3.example.com", "http://" + s3.Addr}
	for name, content := range map[string]string{"kahuna.toml": sh.Expand(schedule[0]), "backup-key": rand.Text(), "s3-secret": s3server.SecretKey} {
		if err := os.WriteFile(filepath.Join(sh.Dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s := start(t, framework.ServerConfig{Dir: t.TempDir(), Args: []string{"--config", filepath.Join(sh.Dir, "kahuna.toml")}})
	c := connect(t, s.Listen)
	awaitBackupStatus(t, c, backupSucceeded)
	check := fillAllKinds(t, c)
	// The cluster's time need not be the wall clock's. The next millisecond follows all writes.
	at := time.UnixMilli(op.Timestamp(do(t, c, "TIMESTAMP").Int).UnixMilli() + 1)
	for op.Timestamp(do(t, c, "TIMESTAMP").Int).UnixMilli() <= at.UnixMilli() {
	}
	expect(t, c, `+"OK"`, "FLUSHALL")
	for _, words := range docrun.Commands(schedule[1]) {
		if reply := do(t, c, words...); reply.Kind == '-' {
			t.Fatalf("%s: %s", words, reply)
		}
	}
	awaitBackupStatus(t, c, backupSucceeded)
	if _, metrics, err := s.Get("/metrics"); err != nil || !strings.Contains(metrics, "kahuna_backup_failing 0") ||
		strings.Contains(metrics, "kahuna_backup_last_success_timestamp_seconds 0\n") {
		t.Errorf("the metrics do not show the success: %v", err)
	}
	s.Kill()

	sh.Replace = append(sh.Replace, "2026-01-02T15:04:05Z", at.Format(time.RFC3339Nano))
	if out := sh.Run(restore[0]); !strings.Contains(out, "encrypted") || strings.Count(out, "warning") != strings.Count(out, "warning: locks") {
		t.Errorf("the output is:\n%s", out)
	}
	check(connect(t, start(t, framework.ServerConfig{Dir: filepath.Join(sh.Dir, "restored")}).Listen))
}

func s3Flags(endpoint, secret string) []string {
	return []string{"--backup-s3-endpoint", endpoint, "--backup-s3-access-key", s3server.AccessKey, "--backup-s3-secret-key", secret}
}

// failingProxy forwards to an S3 server. It drops the connection in the middle of the second part of
// an upload, and then denies all requests until repaired is set.
func failingProxy(t *testing.T, s3 *s3server.Server, repaired *atomic.Bool) (endpoint string) {
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s3.Addr})
	var crashed atomic.Bool
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("partNumber") == "2" && !crashed.Swap(true) {
			io.CopyN(io.Discard, r.Body, r.ContentLength/2)
			panic(http.ErrAbortHandler)
		}
		if crashed.Load() && !repaired.Load() {
			io.Copy(io.Discard, r.Body)
			w.WriteHeader(http.StatusForbidden)
			return
		}
		forward.ServeHTTP(w, r)
	}))
	t.Cleanup(proxy.Close)
	return proxy.URL
}

func testFailedUpload(t *testing.T, s3 *s3server.Server) {
	const location = "s3://" + s3server.Bucket + "/failing"
	var repaired atomic.Bool
	flags := s3Flags(failingProxy(t, s3, &repaired), s3server.SecretKey)
	s := start(t, framework.ServerConfig{Dir: t.TempDir(),
		Args: append([]string{"--backup-target", location, "--backup-full-schedule", "off", "--backup-incremental-schedule", "off"}, flags...)})
	c := connect(t, s.Listen)
	fillRandom(t, c, 10, 1<<20)
	count := func() (objects, uploads int) {
		for range s3.Client.ListObjects(t.Context(), s3server.Bucket, minio.ListObjectsOptions{Prefix: "failing/2"}) {
			objects++
		}
		for range s3.Client.ListIncompleteUploads(t.Context(), s3server.Bucket, "failing/", true) {
			uploads++
		}
		return objects, uploads
	}

	expect(t, c, `+"OK"`, "BACKUP", "NOW")
	status := awaitBackupStatus(t, c, backupFailed)
	if objects, uploads := count(); objects != 0 || uploads != 1 || status["last-success-id"] != "0" || !strings.Contains(status["last-error"], "part 2") {
		t.Errorf("after the failure there are %d objects and %d uploads, and the status is %v", objects, uploads, status)
	}
	expect(t, c, `+"OK"`, "SET", "serving", "meanwhile")

	repaired.Store(true)
	expect(t, c, `+"OK"`, "BACKUP", "NOW")
	awaitBackupStatus(t, c, backupSucceeded)
	if objects, uploads := count(); objects != 1 || uploads != 0 {
		t.Errorf("after the repair there are %d objects and %d uploads", objects, uploads)
	}
	list := do(t, c, "BACKUP", "LIST").Parts[0]
	for _, source := range []string{location, list.Parts[9].Text} {
		if code, out, says := command(t, append([]string{"backup", "verify", source}, flags...)...); code != 0 || !strings.Contains(out, "11 records") {
			t.Errorf("verify %s: exit code %d, %q, %q", source, code, out, says)
		}
	}
}

func testWrongS3Settings(t *testing.T, s3 *s3server.Server) {
	const wrong = "not-the-secret"
	endpoint := "http://" + s3.Addr
	s := start(t, framework.ServerConfig{Dir: t.TempDir(), Args: append(s3Flags(endpoint, wrong), "--backup-target", "s3://"+s3server.Bucket+"/denied")})
	c := connect(t, s.Listen)
	status := awaitBackupStatus(t, c, backupFailed)
	now := do(t, c, "BACKUP", "NOW").String()
	settings := do(t, c, "CONFIG", "GET", "backup-*")
	if _, err := s.Stop(); err != nil { // The log is then complete.
		t.Fatal(err)
	}
	all := fmt.Sprint(status, now, s.Log(), settings)
	if !strings.Contains(now, "ERR cannot write to s3://") || !strings.Contains(s.Log(), "the backup target does not work") || strings.Contains(all, wrong) {
		t.Errorf("a wrong secret key gives %s", all)
	}
	for location, want := range map[string]string{"s3://absent/x": "does not exist", "s3://" + s3server.Bucket + "/absent": "neither an object nor a prefix"} {
		if code, _, says := command(t, append([]string{"backup", "verify", location}, s3Flags(endpoint, s3server.SecretKey)...)...); code != 1 || !strings.Contains(says, want) {
			t.Errorf("verify %s: exit code %d, %q", location, code, says)
		}
	}
}
