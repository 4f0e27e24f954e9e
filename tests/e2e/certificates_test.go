package e2e

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"net"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
)

// writeSelfSigned writes a key and its certificate for 127.0.0.1 into one file, which can also be its own CA.
func writeSelfSigned(t *testing.T, path string, expires time.Time) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{NotAfter: expires, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	private, keyErr := x509.MarshalPKCS8PrivateKey(key)
	if err != nil || keyErr != nil {
		t.Fatal(err, keyErr)
	}
	encode := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	writeFile(t, path, encode("CERTIFICATE", cert)+encode("PRIVATE KEY", private))
}

func TestExpiredPeerCertificateIsReported(t *testing.T) {
	longtest.SkipIfQuick(t)
	t.Parallel()
	file := filepath.Join(t.TempDir(), "node.pem")
	flags := []string{"--peer-tls-cert-file", file, "--peer-tls-key-file", file, "--peer-tls-ca-file", file}
	writeSelfSigned(t, file, time.Now().Add(-time.Second))
	h := newHost(t, flags...).start()
	reports := func(status, check string, alerts bool) {
		t.Helper()
		h.await(status, func() bool { return strings.Contains(h.ask("", "CLUSTER", "STATUS").Text, status) })
		if _, metrics, err := h.Get("/metrics"); err != nil || strings.Contains(metrics, `kahuna_certificate_unusable{setting="peer-tls-cert-file"} 1`) != alerts {
			t.Errorf("the metric for the alert should exist: %t; error %v", alerts, err)
		}
		out, err := exec.Command(program, slices.Concat([]string{"server", "--check", "--data-dir", t.TempDir()}, flags)...).CombinedOutput()
		if (err != nil) != alerts || !strings.Contains(string(out), check) {
			t.Errorf("the check prints %q, %v; want %q", out, err, check)
		}
	}
	reports("because its peer-tls-cert-file is unusable", "peer-tls-cert-file: others would refuse this certificate: x509: certificate has expired", true)
	writeSelfSigned(t, file, time.Now().Add(time.Hour))
	reports(`{"verdict":"healthy"`, "", false)
	writeSelfSigned(t, file, time.Now().Add(-time.Second))
	reports("keeps its previous certificate", "has expired", true)
}
