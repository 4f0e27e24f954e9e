package importer

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/client"
)

// certify returns a self-signed certificate for a host name or an IP address, and adds it to roots.
func certify(t *testing.T, roots *x509.CertPool, name string) tls.Certificate {
	public, private, _ := ed25519.GenerateKey(rand.Reader)
	template := &x509.Certificate{NotAfter: time.Now().Add(time.Hour), DNSNames: []string{name}}
	if ip := net.ParseIP(name); ip != nil {
		template.DNSNames, template.IPAddresses = nil, []net.IP{ip}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	parsed, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	roots.AddCert(parsed)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}
}

func TestCertificatesOfMasters(t *testing.T) {
	for name, accepted := range map[string]bool{"announced": true, "127.0.0.1": true, "source": true, "stranger": false} {
		synctest.Test(t, func(t *testing.T) {
			n := fakeCluster(func(int) string { return "0-16383" })
			on(n["source:1"], "CLUSTER SLOTS", array(array(integer(0), integer(16383),
				array(bulk("127.0.0.1"), integer(2), bulk("id"), bulks("hostname", "announced")))))
			roots := x509.NewCertPool()
			servers := map[string]*fakeServer{"source:1": n["source:1"], "127.0.0.1:2": n["source:2"]}
			certificates := map[string]tls.Certificate{"source:1": certify(t, roots, "source"), "127.0.0.1:2": certify(t, roots, name)}
			dial := func(_ context.Context, _, addr string) (net.Conn, error) {
				near, far := net.Pipe()
				go servers[addr].serve(tls.Server(far, &tls.Config{Certificates: []tls.Certificate{certificates[addr]}, SessionTicketsDisabled: true}))
				return near, nil
			}
			_, err := Run(t.Context(), Options{
				Source:  client.Options{Addrs: []string{"source:1"}, Dial: dial, TLS: &tls.Config{RootCAs: roots}},
				Target:  client.Options{Addrs: []string{"target:1"}, Dial: n.dial},
				Timeout: time.Minute, Progress: func(*Report) {},
			})
			if (err == nil) != accepted || (n.stringsAt("target:1") == 1) != accepted {
				t.Errorf("a certificate for %s: %v", name, err)
			}
		})
	}
}
