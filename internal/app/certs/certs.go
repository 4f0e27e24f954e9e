// Package certs provides a node's certificate for clients or peers, and reloads it when its files change.
//
// Every handshake reads the files, which is cheap compared with the handshake and needs no signal
// or background task. While the new files are unusable, for example a certificate whose key is not
// written yet, the previous ones stay in use and the error is reported once. They also stay in use
// while a read hangs.
package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"sync"
	"sync/atomic"

	"kahuna/internal/base/fs/reread"
)

// Files names the PEM files and sets the policy for client certificates.
type Files struct {
	Cert string // certificate chain, leaf first
	Key  string
	CA   string // CAs of the other side's certificates; empty if none are requested
	// Clients is tls.NoClientCert, tls.VerifyClientCertIfGiven or tls.RequireAndVerifyClientCert.
	// Without CA it must be tls.NoClientCert.
	Clients tls.ClientAuthType
}

// Source provides the current certificate. Create one with Load.
type Source struct {
	files   Files
	onError func(error)

	current   atomic.Pointer[tls.Config]
	reloading sync.Mutex // held while reloading; other handshakes use current
	seen      contents   // at the last attempt to read the files; zero if that failed
}

// contents has the bytes of the files.
type contents struct{ cert, key, ca []byte }

func (c contents) equal(other contents) bool {
	return bytes.Equal(c.cert, other.cert) && bytes.Equal(c.key, other.key) && bytes.Equal(c.ca, other.ca)
}

// Load reads the files. If a later reload fails, onError is called from a handshake's goroutine.
func Load(files Files, onError func(error)) (*Source, error) {
	read, err := files.read()
	if err != nil {
		return nil, err
	}
	s := &Source{files: files, onError: onError, seen: read}
	if err := s.use(read); err != nil {
		return nil, err
	}
	return s, nil
}

// Config returns a listener configuration whose handshakes use the current files.
func (s *Source) Config() *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return s.Current(), nil },
	}
}

// Current returns the configuration for the current files, in which the CAs verify clients and servers. It
// reloads the files if they have changed. The caller must not modify the result.
func (s *Source) Current() *tls.Config {
	if !s.reloading.TryLock() {
		return s.current.Load()
	}
	defer s.reloading.Unlock()
	read, err := s.files.read()
	if read.equal(s.seen) {
		return s.current.Load()
	}
	s.seen = read
	if err == nil {
		err = s.use(read)
	}
	if err != nil {
		s.onError(fmt.Errorf("the new TLS files are unusable, keeping the previous ones: %w", err))
	}
	return s.current.Load()
}

// Leaf returns the certificate of the last Current, or of Load, in DER.
func (s *Source) Leaf() []byte { return s.current.Load().Certificates[0].Certificate[0] }

func (f *Files) read() (c contents, err error) {
	c.cert, err = reread.File(f.Cert)
	if err == nil {
		c.key, err = reread.File(f.Key)
	}
	if err == nil && f.CA != "" {
		c.ca, err = reread.File(f.CA)
	}
	if err != nil {
		return contents{}, err
	}
	return c, nil
}

// use makes the configuration for read the current one, if read is valid.
func (s *Source) use(read contents) error {
	f := &s.files
	pair, err := tls.X509KeyPair(read.cert, read.key)
	if err != nil {
		return fmt.Errorf("%s with %s: %w", f.Cert, f.Key, err)
	}
	c := &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{pair}, ClientAuth: f.Clients}
	if f.CA != "" {
		authorities := x509.NewCertPool()
		if !authorities.AppendCertsFromPEM(read.ca) {
			return fmt.Errorf("%s: the file contains no PEM certificate", f.CA)
		}
		c.ClientCAs, c.RootCAs = authorities, authorities
	}
	s.current.Store(c)
	return nil
}
