package cli

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kahuna/client"
	"kahuna/internal/app/exit"
	"kahuna/internal/base/testutil/longtest"
)

// certificate writes a self-signed certificate without a host name and returns its files.
func certificate(t *testing.T) (cert, key string) {
	t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	cert, key = filepath.Join(dir, "cert"), filepath.Join(dir, "key")
	for path, block := range map[string]*pem.Block{cert: {Type: "CERTIFICATE", Bytes: der}, key: {Type: "PRIVATE KEY", Bytes: secret}} {
		if err := os.WriteFile(path, pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return cert, key
}

// In the environment of a TLS server, ping accepts that server and no other.
func TestPingFindsItsServerByTLS(t *testing.T) {
	cert, key := certificate(t)
	pair, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{pair}})
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			if _, err := io.ReadFull(c, make([]byte, len("*1\r\n$4\r\nPING\r\n"))); err == nil {
				io.WriteString(c, "+PONG\r\n")
			}
			c.Close()
		}
	}()
	t.Cleanup(func() { l.Close(); <-done })
	env := func(cert, key string) []string {
		return []string{"KAHUNA_LISTEN=" + l.Addr().String(), "KAHUNA_LISTEN_TLS=true", "KAHUNA_TLS_CERT_FILE=" + cert, "KAHUNA_TLS_KEY_FILE=" + key}
	}
	if code, out, log := command(env(cert, key), "ping"); code != 0 || out != "PONG\n" {
		t.Errorf("exit %d, printed %q, logged %q", code, out, log)
	}
	nested := append(env(cert, key), "KAHUNA_ADDR="+l.Addr().String(), "KAHUNA_LOCK_TOKEN=1")
	if code, _, log := command(nested, "ping", "--config", os.DevNull); code != 0 {
		t.Errorf("with --config and its server's address: exit %d, logged %q", code, log)
	}
	if code, _, log := command(nested, "ping"); code != 0 {
		t.Errorf("in a job that has inherited its server's address: exit %d, logged %q", code, log)
	}
	settings, pipe, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer settings.Close()
	fmt.Fprintf(pipe, "listen-tls = true\ntls-cert-file = %q\ntls-key-file = %q\n", cert, key)
	pipe.Close()
	piped := []string{"KAHUNA_LISTEN=" + l.Addr().String(), "KAHUNA_ADDR=" + l.Addr().String(), "KAHUNA_LEASE_ID=1"}
	if code, _, log := command(piped, "ping", "--config", fmt.Sprint("/dev/fd/", settings.Fd())); code != 0 {
		t.Errorf("with --config from a pipe: exit %d, logged %q", code, log)
	}
	if code, _, _ := command(nested, "ping", "--config", os.DevNull, "--addr", l.Addr().String(), "--timeout", "300ms"); code == 0 {
		t.Error("--config turned on TLS for the address of --addr")
	}
	other, otherKey := certificate(t)
	if code, _, log := command(env(other, otherKey), "ping"); code != exit.Unavailable || !strings.Contains(log, "another certificate") {
		t.Errorf("another server: exit %d, logged %q", code, log)
	}
	if code, _, log := command(env("/nonexistent", key), "ping"); code != exit.Usage || !strings.Contains(log, "KAHUNA_TLS_CERT_FILE") {
		t.Errorf("no certificate: exit %d, logged %q", code, log)
	}
	if code, _, log := command(nil, "ping", "--addr", l.Addr().String()); code != exit.Unavailable || !strings.Contains(log, "use --tls") {
		t.Errorf("without TLS: exit %d, logged %q", code, log)
	}
}

// MOVED is explained as a wrong port.
func TestClusterPort(t *testing.T) {
	err := clientFailure(&client.ServerError{Text: "MOVED 15646 127.0.0.1:23101"})
	if exit.Code(err) != exit.Refused || !strings.Contains(err.Error(), "set --addr to the server's listen address") {
		t.Errorf("exit %d, %v", exit.Code(err), err)
	}
}

// A read without a reply exits as unavailable, not uncertain, and reports the last server error.
func TestReadWithoutAnswer(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for first := true; ; first = false {
			c, err := l.Accept()
			if err != nil {
				return
			}
			if first {
				io.ReadFull(c, make([]byte, len("*2\r\n$5\r\nHELLO\r\n$1\r\n3\r\n")))
				io.WriteString(c, "-CLUSTERDOWN no quorum\r\n")
			}
			io.Copy(io.Discard, c) // until the client disconnects
			c.Close()
		}
	}()
	t.Cleanup(func() { l.Close(); <-done })
	if code, _, log := command(nil, "kv", "get", "k", "--addr", l.Addr().String(), "--timeout", "3s"); code != exit.Unavailable || !strings.Contains(log, "CLUSTERDOWN") {
		t.Errorf("exit %d, logged %q", code, log)
	}
	if code, _, log := command(nil, "kv", "get", "k", "--addr", l.Addr().String(), "--timeout", "100ms"); code != exit.Unavailable {
		t.Errorf("exit %d, logged %q", code, log)
	}
	if code, _, log := command(nil, "kv", "get", "k", "--addr", "localhost:"); code != exit.Usage || !strings.Contains(log, "HOST:PORT") {
		t.Errorf("exit %d, logged %q", code, log)
	}
}
