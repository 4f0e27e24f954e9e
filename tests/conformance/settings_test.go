package conformance

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// writeCertificate stores a self-signed certificate for an IP address or a host name, and its key.
func writeCertificate(t *testing.T, host string) (certFile, keyFile string) {
	must := func(der []byte, err error) []byte {
		if err != nil {
			t.Fatal(err)
		}
		return der
	}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "conformance"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour)}
	if ip := net.ParseIP(host); ip != nil {
		template.IPAddresses = []net.IP{ip}
	} else {
		template.DNSNames = []string{host}
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	write := func(kind string, der []byte) string {
		file := filepath.Join(t.TempDir(), "file.pem")
		if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	return write("CERTIFICATE", must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))),
		write("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(key)))
}

// TestConnectionSettings checks TLS, users and databases.
func TestConnectionSettings(t *testing.T) {
	t.Parallel()
	cert, key := writeCertificate(t, "127.0.0.1")
	addrs := []string{startServer(t, t.TempDir(), "--listen-tls", "--tls-cert-file", cert, "--tls-key-file", key).Listen}
	options, err := optionsOf(request{Addrs: addrs, CA: cert, DB: 3})
	if err != nil {
		t.Fatal(err)
	}
	// The user may not even run PING.
	newOperator(t, options).do("ACL", "SETUSER", "app", "on", ">secret", "~*/allowed", "+@lock", "+kset", "+select")
	run := func(s *scenario) {
		s.operator = newOperator(s.T, options)
		c, name := s.connectWith(request{Addrs: addrs, CA: cert, User: "app", Password: "secret", DB: 3}), s.name("allowed")
		hold := s.do(request{Op: "lock", On: c, Name: name, TTL: longTTL, Wait: forever})
		s.do(request{Op: "set", On: c, Name: name, Value: "in database 3", Fence: hold.ID})
		if got := s.operator.do("KGET", name).Text; got != "in database 3" {
			s.Errorf("the key in database 3 is %q", got)
		}
		s.do(request{Op: "release", On: hold.ID})
		s.expectHolders(name)
		s.fails(request{Op: "lock", On: c, Name: s.name("forbidden"), TTL: longTTL, Wait: forever}, rejected)

		for _, wrong := range []request{{User: "app", Password: "wrong"}, {DB: 1 << 20}} {
			wrong.Addrs, wrong.CA = addrs, cert
			s.fails(request{Op: "lock", On: s.connectWith(wrong), Name: name, TTL: longTTL, Wait: forever}, rejected)
		}
	}
	plan{time.Second, func() ([]string, []func()) { return addrs, nil }, run}.execute(t, startAgents(t))
}
