package console

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework"
	"kahuna/tests/framework/s3server"
)

// await fetches a page until it contains a text.
func (v *visitor) await(path, text string) string {
	v.t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(50 * time.Millisecond) {
		_, body := v.send(path, nil)
		if strings.Contains(body, text) {
			return body
		}
		if time.Now().After(deadline) {
			v.t.Fatalf("%s does not show %q:\n%s", path, text, body)
		}
	}
}

func TestBackupToS3(t *testing.T) {
	t.Parallel()
	longtest.Need(t, s3server.Program)
	s3, err := s3server.Start()
	if err != nil {
		t.Fatal(err)
	}
	defer s3.Close()
	prefix := strings.Repeat("long/", 30) + "path" // The page must not cut the location.
	target := "s3://" + s3server.Bucket + "/" + prefix
	v := start(t, "--backup-target", target, "--backup-s3-endpoint", "http://"+s3.Addr,
		"--backup-s3-access-key", s3server.AccessKey, "--backup-s3-secret-key", s3server.SecretKey).visit()
	v.do("SET", "k", "v")
	if _, body := v.send("/ui/operations/backup", v.form("/ui/operations/backup")); !strings.Contains(body, "The backup was started") {
		t.Fatalf("the backup was not started:\n%s", body)
	}
	body := v.await("/ui/operations", `"State">written`)
	location := regexp.MustCompile(`"State">written</td>\n.*"Location"[^>]*><div[^>]*>([^<]+)`).FindStringSubmatch(body)[1]
	object := strings.TrimPrefix(location, "s3://"+s3server.Bucket+"/")
	if _, err := s3.Client.StatObject(t.Context(), s3server.Bucket, object, minio.StatObjectOptions{}); err != nil {
		t.Errorf("the page shows the location %s: %v", location, err)
	}
	v.expect("/ui/operations", 200, target, "!"+s3server.SecretKey, "!The last attempt failed")
}

// certificateFlags returns the flags that give a node the certificate of a test server.
func certificateFlags(t *testing.T, s *httptest.Server) []string {
	key, err := x509.MarshalPKCS8PrivateKey(s.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	content := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})
	content = append(content, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	path := filepath.Join(t.TempDir(), "tls.pem")
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return []string{"--tls-cert-file", path, "--tls-key-file", path}
}

// useOverHTTPS logs in, breaks a lock and logs out, with the headers that a browser sends.
func (v *visitor) useOverHTTPS() {
	v.t.Helper()
	post := func(path string, form url.Values, want string) {
		v.t.Helper()
		if _, body := v.send(path, form, "Origin", v.origin, "Sec-Fetch-Site", "same-origin"); !strings.Contains(body, want) {
			v.t.Fatalf("the reply to %s lacks %q:\n%s", path, want, body)
		}
	}
	v.do("AUTH", "secret")
	v.do("LOCK", "job", "worker", "600000")
	v.await("/ui/locks", "<h1>Log in")
	v.expect("/ui/locks", 200, "!not encrypted")
	post("/ui/login?next=/ui/locks", v.form("/ui/login", "password", "secret"), "worker")
	plain, _ := url.Parse(strings.Replace(v.origin, "https:", "http:", 1) + "/ui/")
	if cookies := v.client.Jar.Cookies(plain); len(cookies) > 0 {
		v.t.Errorf("the browser would send the cookie %s without TLS", cookies[0].Name)
	}
	post("/ui/locks/break?name=job", v.form("/ui/locks/break?name=job"), "The lock was broken")
	post("/ui/logout", v.form("/ui/locks"), "<h1>Log in")
}

// The cookie jar treats loopback addresses as secure, so these tests use the other name in the test certificate.
const testHost = "example.com"

// overHTTPS makes v reach testHost at a loopback address, and trust the certificate of a test server.
func (v *visitor) overHTTPS(s *httptest.Server, addr string) *visitor {
	transport := s.Client().Transport.(*http.Transport).Clone()
	transport.DisableKeepAlives = true
	transport.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	v.client.Transport, v.origin = transport, "https://"+testHost
	return v
}

func TestAdminListenTLS(t *testing.T) {
	t.Parallel()
	issuer := httptest.NewTLSServer(nil)
	defer issuer.Close()
	// framework.Start would probe the admin port without TLS.
	args := append(certificateFlags(t, issuer), "--admin-listen-tls", "--requirepass", "secret")
	s, err := framework.Spawn(framework.ServerConfig{Binary: program, Dir: t.TempDir(), Args: args})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Kill)
	select {
	case <-s.Ready():
	case <-s.Ended():
		t.Fatalf("the server exited:\n%s", s.Log())
	}
	n := connect(t, s)
	n.visit().expect("/ui/login", 400, "!<form")
	n.visit().overHTTPS(issuer, n.Admin).useOverHTTPS()
}

func TestReverseProxy(t *testing.T) {
	t.Parallel()
	n := start(t)
	proxy := httptest.NewTLSServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: "http", Host: n.Admin})
		r.SetXForwarded()
	}})
	defer proxy.Close()
	v := n.visit().overHTTPS(proxy, proxy.Listener.Addr().String())
	v.expect("/ui/", 403, "only on this node")
	n.do("CONFIG", "SET", "requirepass", "secret")
	v.useOverHTTPS()
}

func TestMixedVersions(t *testing.T) {
	t.Parallel()
	longtest.Need(t, "git")
	previous, err := framework.BuildPrevious(root, t.TempDir())
	if errors.Is(err, framework.ErrNoCommit) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	old := startProgram(t, previous, "--node-name", "old", "--partitions", "2")
	v := start(t, "--node-name", "new", "--join", old.Peer).visit()
	lease := old.do("LEASE", "GRANT", "600000").Text
	old.do("LOCK", "job", "worker", "0", "LEASE", lease)
	old.do("SEQNEXT", "invoices")
	old.do("SET", "color", "green")
	old.do("DEL", "color")
	old.do("SET", "color", "blue")
	for _, v := range []*visitor{v, old.visit()} {
		v.await("/ui/", `2<span class="muted"> / 2`)
		for path, text := range map[string]string{
			"locks": "worker", "locks/lock?name=job": "worker", "locks/leases": lease, "locks/lease?id=" + lease: "job", "keys": "color",
			"keys/key?name=color": `class="removed">green`, "keys/changes?since=0": ">deleted<", "sequences": "invoices", "partitions": "meta",
		} {
			v.expect("/ui/"+path, 200, text, `!class="problem"`)
		}
	}
	v.expect("/ui/operations", 200, "a node can still be rolled back", `!class="problem"`)
	// The cluster's version is too old for an option that the page of a key tries.
	v.expectNoTrace()
}
