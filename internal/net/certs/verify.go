package certs

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
)

// AsPeer returns a Files.Verify for a node that other nodes reach at host. They trust the same CAs, and verify the
// certificate in both directions of a connection.
func AsPeer(host string) func(*tls.Config) error {
	return func(c *tls.Config) error {
		chain, err := parseChain(c)
		if err != nil {
			return err
		}
		o := x509.VerifyOptions{Roots: c.RootCAs, Intermediates: poolOf(chain[1:]), DNSName: host}
		if _, err := chain[0].Verify(o); err != nil {
			return err
		}
		o.KeyUsages = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
		if _, err := chain[0].Verify(o); err != nil {
			return fmt.Errorf("%w; it also needs clientAuth", err)
		}
		return nil
	}
}

// AsClient is a Files.Verify for a listener. It checks the dates and the usage of the certificate. A node knows neither
// the CAs that its clients trust, nor the names under which they reach it.
func AsClient(c *tls.Config) error {
	chain, err := parseChain(c)
	if err == nil {
		_, err = chain[0].Verify(x509.VerifyOptions{Roots: poolOf(chain[:1])})
	}
	return err
}

func parseChain(c *tls.Config) (chain []*x509.Certificate, err error) {
	for _, der := range c.Certificates[0].Certificate {
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, err
		}
		chain = append(chain, cert)
	}
	return chain, nil
}

func poolOf(certs []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, cert := range certs {
		pool.AddCert(cert)
	}
	return pool
}
