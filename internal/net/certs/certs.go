// Package certs provides the TLS settings from PEM files, and reloads them when the files change.
//
// Every handshake reads the files, which is cheap compared with the handshake and needs no signal
// or background task. While the new files are unusable, for example a certificate whose key is not
// written yet, the previous ones stay in use and the error is reported once. They also stay in use
// while a read hangs.
package certs

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"sync"
	"sync/atomic"

	"kahuna/internal/base/fs/reread"
)

// Files names the PEM files and sets the policy for certificates.
type Files struct {
	Cert string // certificate chain, leaf first; empty for a client without one
	Key  string
	CA   string // CAs of the other side's certificates; empty if none are requested, or for the system's
	// Clients is tls.NoClientCert, tls.VerifyClientCertIfGiven or tls.RequireAndVerifyClientCert.
	// Without CA it must be tls.NoClientCert.
	Clients tls.ClientAuthType
	// Verify returns why the other side would refuse the certificate now. It is nil for a client.
	Verify func(*tls.Config) error
}

// Source provides the current certificate. Create one with Load.
type Source struct {
	files   Files
	onError func(error)

	current atomic.Pointer[tls.Config]
	// rejection is why the files that were last read are not in use. It is nil if they are.
	rejection atomic.Pointer[error]

	reloading sync.Mutex // held while reloading; other handshakes use current
	seen      contents   // at the last attempt to read the files; zero if that failed
	// pending is the configuration for seen, if only Files.Verify keeps it from use. That can change with time, as
	// for a certificate from a CA whose clock is ahead.
	pending *tls.Config
}

// contents has the bytes of the files.
type contents struct{ cert, key, ca []byte }

func (c contents) equal(other contents) bool {
	return bytes.Equal(c.cert, other.cert) && bytes.Equal(c.key, other.key) && bytes.Equal(c.ca, other.ca)
}

// Load reads the files. It accepts a certificate that fails Files.Verify, because there is no better one; see Problem.
// If a later reload fails, onError is called from a handshake's goroutine.
func Load(files Files, onError func(error)) (*Source, error) {
	read, err := files.read()
	if err != nil {
		return nil, err
	}
	config, err := files.parse(read)
	if err != nil {
		return nil, err
	}
	s := &Source{files: files, onError: onError, seen: read}
	s.current.Store(config)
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
	if s.reloading.TryLock() {
		defer s.reloading.Unlock()
		s.reload()
	}
	return s.current.Load()
}

func (s *Source) reload() {
	read, err := s.files.read()
	changed := !read.equal(s.seen)
	if changed {
		s.seen, s.pending = read, nil
		if err == nil {
			s.pending, err = s.files.parse(read)
		}
	}
	if s.pending != nil {
		err = s.files.verify(s.pending)
		if err == nil || s.files.verify(s.current.Load()) != nil {
			s.current.Store(s.pending)
			s.rejection.Store(nil)
			s.pending = nil
			return
		}
	}
	if changed {
		s.rejection.Store(&err)
		s.onError(fmt.Errorf("the new TLS files are unusable, keeping the previous ones: %w", err))
	}
}

// Problem returns why the other side would refuse the certificate of the last Current, and sets inUse. If that
// certificate is valid, it returns why the files have not replaced it, or nil. It does not block.
func (s *Source) Problem() (inUse bool, err error) {
	if err := s.files.verify(s.current.Load()); err != nil {
		return true, err
	}
	if rejection := s.rejection.Load(); rejection != nil {
		return false, *rejection
	}
	return false, nil
}

// Leaf returns the certificate of the last Current, or of Load, in DER.
func (s *Source) Leaf() []byte { return s.current.Load().Certificates[0].Certificate[0] }

// hasCert reports whether there must be a certificate.
func (f *Files) hasCert() bool { return f.Cert != "" || f.Verify != nil }

func (f *Files) read() (c contents, err error) {
	var certErr, keyErr, caErr error
	if f.hasCert() {
		c.cert, certErr = reread.File(f.Cert)
		c.key, keyErr = reread.File(f.Key)
	}
	if f.CA != "" {
		c.ca, caErr = reread.File(f.CA)
	}
	if err := cmp.Or(certErr, keyErr, caErr); err != nil {
		return contents{}, err
	}
	return c, nil
}

func (f *Files) parse(read contents) (*tls.Config, error) {
	c := &tls.Config{MinVersion: tls.VersionTLS12, ClientAuth: f.Clients}
	if f.hasCert() {
		pair, err := tls.X509KeyPair(read.cert, read.key)
		if err != nil {
			return nil, fmt.Errorf("%s with %s: %w", f.Cert, f.Key, err)
		}
		c.Certificates = []tls.Certificate{pair}
	}
	if f.CA != "" {
		authorities := x509.NewCertPool()
		if !authorities.AppendCertsFromPEM(read.ca) {
			return nil, fmt.Errorf("%s contains no PEM certificate", f.CA)
		}
		c.ClientCAs, c.RootCAs = authorities, authorities
	}
	return c, nil
}

func (f *Files) verify(c *tls.Config) error {
	if f.Verify == nil {
		return nil
	}
	return f.Verify(c)
}
