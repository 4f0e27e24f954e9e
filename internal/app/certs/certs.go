// Package certs provides the server certificate for clients and reloads it when its files change.
//
// Every handshake stats the files, which is cheap compared with the handshake and needs no signal
// or background task. While the new files are unusable, for example a certificate whose key is not
// written yet, the previous ones stay in use and the error is reported once.
package certs

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
)

// Files names the PEM files and sets the policy for client certificates.
type Files struct {
	Cert string // certificate chain, leaf first
	Key  string
	CA   string // CAs of client certificates; empty if none are requested
	// Clients is tls.NoClientCert, tls.VerifyClientCertIfGiven or tls.RequireAndVerifyClientCert.
	// Without CA it must be tls.NoClientCert.
	Clients tls.ClientAuthType
}

// Source provides the current certificate. Create one with Load.
type Source struct {
	files   Files
	onError func(error)

	current   atomic.Pointer[tls.Config]
	reloading sync.Mutex    // held while reloading; other handshakes use current
	seen      []os.FileInfo // the files at the last attempt to read them; nil if one was missing
}

// Load reads the files. If a later reload fails, onError is called from a handshake's goroutine.
func Load(files Files, onError func(error)) (*Source, error) {
	s := &Source{files: files, onError: onError}
	if err := s.load(); err != nil {
		return nil, err
	}
	return s, nil
}

// Config returns a listener configuration whose handshakes use the current files.
func (s *Source) Config() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS12, GetConfigForClient: s.present}
}

// present returns the configuration for the current files. It reloads them if they have changed.
func (s *Source) present(*tls.ClientHelloInfo) (*tls.Config, error) {
	if !s.reloading.TryLock() {
		return s.current.Load(), nil
	}
	defer s.reloading.Unlock()
	seen, _ := s.files.stat() // load reports the error.
	if !same(seen, s.seen) {
		if err := s.load(); err != nil {
			s.onError(fmt.Errorf("the new TLS files are unusable, keeping the previous ones: %w", err))
		}
	}
	return s.current.Load(), nil
}

func (s *Source) load() (err error) {
	s.seen, err = s.files.stat()
	if err != nil {
		return err
	}
	config, err := s.files.read()
	if err == nil {
		s.current.Store(config)
	}
	return err
}

// stat returns the metadata of the files.
func (f *Files) stat() ([]os.FileInfo, error) {
	var all []os.FileInfo
	for _, name := range []string{f.Cert, f.Key, cmp.Or(f.CA, f.Cert)} {
		info, err := os.Stat(name)
		if err != nil {
			return nil, err
		}
		all = append(all, info)
	}
	return all, nil
}

func same(a, b []os.FileInfo) bool {
	return slices.EqualFunc(a, b, func(x, y os.FileInfo) bool {
		return os.SameFile(x, y) && x.ModTime().Equal(y.ModTime()) && x.Size() == y.Size()
	})
}

// read builds a configuration from the files.
func (f *Files) read() (*tls.Config, error) {
	pair, err := tls.LoadX509KeyPair(f.Cert, f.Key)
	if err != nil {
		return nil, fmt.Errorf("%s with %s: %w", f.Cert, f.Key, err)
	}
	c := &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{pair}, ClientAuth: f.Clients}
	if f.CA == "" {
		return c, nil
	}
	pem, err := os.ReadFile(f.CA)
	if err != nil {
		return nil, err
	}
	c.ClientCAs = x509.NewCertPool()
	if !c.ClientCAs.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("%s: the file contains no PEM certificate", f.CA)
	}
	return c, nil
}
