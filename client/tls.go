package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"

	"kahuna/internal/net/certs"
)

// TLSFiles are PEM files that each new connection reads, so that a running client gets a renewed certificate or CA.
// While the files are missing or do not fit together, their previous content stays in use.
type TLSFiles struct{ source *certs.Source }

// LoadTLSFiles reads the files for Options.TLSFiles. ca has the CAs to trust instead of the system's, and cert the client's
// certificate. Either may be empty. If key is empty, the private key is in cert.
func LoadTLSFiles(ca, cert, key string) (*TLSFiles, error) {
	source, err := certs.Load(certs.Files{CA: ca, Cert: cert, Key: cmp.Or(key, cert)}, func(error) {})
	if err != nil {
		return nil, err
	}
	return &TLSFiles{source}, nil
}

// Apply returns a copy of config, which may be nil, with the present content of the files.
func (f *TLSFiles) Apply(config *tls.Config) *tls.Config {
	current := f.source.Current()
	config = cmp.Or(config, current).Clone()
	config.RootCAs = cmp.Or(current.RootCAs, config.RootCAs)
	if len(current.Certificates) > 0 {
		config.Certificates = current.Certificates
	}
	return config
}

func (o *Options) usesTLS() bool { return o.TLS != nil || o.TLSFiles != nil }

// secure performs the TLS handshake on a new connection, if the options ask for one.
func (c *Client) secure(ctx context.Context, nc net.Conn) (net.Conn, error) {
	if !c.o.usesTLS() {
		return nc, nil
	}
	config := c.o.TLS.Clone()
	if c.o.TLSFiles != nil {
		config = c.o.TLSFiles.Apply(config)
	}
	if config.ServerName == "" {
		config.ServerName, _, _ = net.SplitHostPort(c.Addr())
	}
	secured := tls.Client(nc, config)
	return secured, secured.HandshakeContext(ctx)
}
