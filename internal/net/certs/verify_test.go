package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// authority is a CA.
type authority struct {
	t    *testing.T
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
	pem  []byte
}

// sign returns a certificate for a new key. An authority without a certificate signs its own.
func (a *authority) sign(template *x509.Certificate) *authority {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		a.t.Fatal(err)
	}
	parent, signer := a.cert, a.key
	if parent == nil {
		parent, signer = template, key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), signer)
	if err != nil {
		a.t.Fatal(err)
	}
	cert, _ := x509.ParseCertificate(der)
	return &authority{a.t, cert, key, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})}
}

func (a *authority) newCA(name string) *authority {
	return a.sign(&x509.Certificate{Subject: pkix.Name{CommonName: name}, NotAfter: time.Now().Add(1000 * time.Hour), IsCA: true, BasicConstraintsValid: true})
}

// issue writes a certificate for 10.0.0.1 and an hour, after edit has changed it. The chain includes the authority.
func (a *authority) issue(f Files, serial int64, edit func(*x509.Certificate)) {
	template := &x509.Certificate{SerialNumber: big.NewInt(serial), NotBefore: time.Now(), NotAfter: time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.IPv4(10, 0, 0, 1)}}
	edit(template)
	leaf := a.sign(template)
	key, _ := x509.MarshalPKCS8PrivateKey(leaf.key)
	save(a.t, f.Key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
	save(a.t, f.Cert, append(leaf.pem, a.pem...))
}

func unedited(*x509.Certificate) {}

// withPeer runs a test in virtual time, with a peer's certificate number 1.
func withPeer(t *testing.T, test func(t *testing.T, ca *authority, f Files, s *Source)) {
	f := files(t)
	f.CA, f.Verify = f.Cert+".ca", AsPeer("10.0.0.1")
	synctest.Test(t, func(t *testing.T) {
		ca := (&authority{t: t}).newCA("root")
		save(t, f.CA, ca.pem)
		ca.issue(f, 1, unedited)
		s, err := Load(f, func(error) {})
		if err != nil {
			t.Fatal(err)
		}
		test(t, ca, f, s)
	})
}

func wantState(t *testing.T, s *Source, number int64, inUse bool, problem string) {
	t.Helper()
	got := serial(t, s)
	if gotInUse, err := s.Problem(); got != number || gotInUse != inUse || !strings.Contains(fmt.Sprint(err), problem) {
		t.Errorf("certificate %d has the problem %v (in use: %t); want %d with %q (%t)", got, err, gotInUse, number, problem, inUse)
	}
}

func TestUnusableRenewalIsRejected(t *testing.T) {
	usage := func(u x509.ExtKeyUsage) func(*x509.Certificate) {
		return func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{u} }
	}
	withPeer(t, func(t *testing.T, ca *authority, f Files, s *Source) {
		for problem, edit := range map[string]func(*x509.Certificate){
			"has expired":            func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Second) },
			"also needs clientAuth":  usage(x509.ExtKeyUsageServerAuth),
			"incompatible key usage": usage(x509.ExtKeyUsageClientAuth),
			"not 10.0.0.1":           func(c *x509.Certificate) { c.IPAddresses[0] = net.IPv4(10, 0, 0, 2) },
		} {
			ca.issue(f, 2, edit)
			wantState(t, s, 1, false, problem)
		}
		(&authority{t: t}).newCA("other").issue(f, 2, unedited)
		wantState(t, s, 1, false, "unknown authority")
		ca.newCA("intermediate").issue(f, 3, unedited)
		wantState(t, s, 3, false, "<nil>")
	})
}

func TestValidityChangesWithTime(t *testing.T) {
	withPeer(t, func(t *testing.T, ca *authority, f Files, s *Source) {
		ca.issue(f, 2, func(c *x509.Certificate) { c.NotBefore = time.Now().Add(time.Minute) })
		wantState(t, s, 1, false, "not yet valid")
		time.Sleep(time.Minute)
		wantState(t, s, 2, false, "<nil>")
		time.Sleep(time.Hour)
		wantState(t, s, 2, true, "has expired")
		// Without a valid certificate to keep, the problem is that of the files.
		ca.issue(f, 3, func(c *x509.Certificate) { c.IPAddresses = nil })
		wantState(t, s, 3, true, "IP SANs")
	})
}

func TestCertificateForClientsNeedsNoKnownCA(t *testing.T) {
	withPeer(t, func(t *testing.T, _ *authority, f Files, _ *Source) {
		f.Verify = AsClient
		other := (&authority{t: t}).newCA("other")
		other.issue(f, 2, func(c *x509.Certificate) { c.IPAddresses = nil })
		s, err := Load(f, func(error) {})
		if err != nil {
			t.Fatal(err)
		}
		wantState(t, s, 2, false, "<nil>")
		other.issue(f, 3, func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth} })
		wantState(t, s, 2, false, "incompatible key usage")
	})
}
