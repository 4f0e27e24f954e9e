// Package certs provides the server certificate for clients and reloads it when its files change.
//
// Every handshake stats the files, which is cheap compared with the handshake and needs no signal
// or background task. While the new files are unusable, for example a certificate whose key is not
// written yet, the previous ones stay in use and the error is reported once.
package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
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
	files     Files
	onError   func(error)
	current   atomic.Pointer[state]
	reloading sync.Mutex // held while reloading; other handshakes use current
}

// state is a TLS configuration and the metadata of the files it was read from.
type state struct {
	config *tls.Config
	seen   []os.FileInfo
	failed []os.FileInfo // files that failed to load and were reported
}

// Load reads the files. If a later reload fails, onError is called from a handshake's goroutine.
func Load(files Files, onError func(error)) (*Source, error) {
	s := &Source{files: files, onError: onError}
	seen, err := files.stat()
	if err != nil {
		return nil, err
	}
	config, err := files.read()
	if err != nil {
		return nil, err
	}
	s.current.Store(&state{config: config, seen: seen})
	return s, nil
}

// Config returns a listener configuration whose handshakes use the current files.
func (s *Source) Config() *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return s.present(), nil },
	}
}

// present returns the configuration for the current files.
func (s *Source) present() *tls.Config {
	if s.reloading.TryLock() {
		defer s.reloading.Unlock()
		s.refresh()
	}
	return s.current.Load().config
}

// refresh reloads the files if they have changed.
func (s *Source) refresh() {
	old := s.current.Load()
	seen, err := s.files.stat()
	if err == nil && (same(seen, old.seen) || same(seen, old.failed)) {
		return
	}
	var config *tls.Config
	if err == nil {
		config, err = s.files.read()
	}
	if err == nil {
		s.current.Store(&state{config: config, seen: seen})
		return
	}
	if old.failed == nil || seen != nil {
		if seen == nil {
			seen = []os.FileInfo{}
		}
		s.current.Store(&state{config: old.config, seen: old.seen, failed: seen})
		s.onError(fmt.Errorf("the new TLS files are unusable, keeping the previous ones: %w", err))
	}
}

func (f *Files) names() []string {
	if f.CA == "" {
		return []string{f.Cert, f.Key}
	}
	return []string{f.Cert, f.Key, f.CA}
}

// stat returns the metadata of the files.
func (f *Files) stat() ([]os.FileInfo, error) {
	var all []os.FileInfo
	for _, name := range f.names() {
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
		return nil, fmt.Errorf("%s: %w", f.CA, errNoCertificate)
	}
	return c, nil
}

var errNoCertificate = errors.New("the file contains no PEM certificate")
