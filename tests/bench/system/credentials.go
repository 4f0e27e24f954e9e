package system

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"kahuna/tests/bench/resp"
)

// Credentials are what a client needs to connect. The zero value means no TLS and no password.
type Credentials struct {
	TLS      *tls.Config
	Password string
}

// Secure makes a Kahuna system require TLS and a password from its clients. It writes the secrets to dir.
func (s *System) Secure(dir string) error {
	cert, key, err := loopbackCertificate()
	if err != nil {
		return fmt.Errorf("create a certificate: %w", err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(cert)
	s.Credentials = Credentials{TLS: &tls.Config{RootCAs: roots}, Password: rand.Text()}
	s.probe = s.Credentials.probeRESP
	s.secureArgs = []string{"--listen-tls=true", "--cluster-listen-tls=true"}
	files := map[string][]byte{"tls-cert-file": cert, "tls-key-file": key, "requirepass-file": []byte(s.Credentials.Password)}
	for setting, content := range files {
		path := filepath.Join(dir, setting)
		if err := os.WriteFile(path, content, 0o600); err != nil {
			return err
		}
		s.secureArgs = append(s.secureArgs, "--"+setting, path)
	}
	return nil
}

// loopbackCertificate returns a self-signed certificate for 127.0.0.1 and its key, both as PEM.
func loopbackCertificate() (cert, key []byte, err error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	template := &x509.Certificate{NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	certDER, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	if err != nil {
		return nil, nil, err
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		return nil, nil, err
	}
	cert = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER})
	key = pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})
	return cert, key, nil
}

// dial returns an authenticated connection whose deadline is after timeout.
func (cr Credentials) dial(addr string, timeout time.Duration) (*resp.Conn, error) {
	c, err := resp.DialTLS(addr, cr.TLS)
	if err != nil {
		return nil, err
	}
	err = c.SetDeadline(time.Now().Add(timeout))
	if err == nil && cr.Password != "" {
		err = cr.authenticate(c)
	}
	if err != nil {
		_ = c.Close() // the first error is more useful
		return nil, err
	}
	return c, nil
}

func (cr Credentials) authenticate(c *resp.Conn) error {
	var r resp.Reply
	if err := c.Call(&r, "AUTH", cr.Password); err != nil {
		return err
	}
	if !r.IsOK() {
		return fmt.Errorf("AUTH answered %s", &r)
	}
	return nil
}
