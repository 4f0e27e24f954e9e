package cli

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"

	"kahuna/client"
	"kahuna/internal/app/config"
)

// setTLS sets the TLS options from the flags with a prefix. TLS stays off if they name no file and on is false.
func (c *invocation) setTLS(o *client.Options, prefix string, on bool) error {
	ca, cert, key := c.option(prefix+"tls-ca"), c.option(prefix+"tls-cert"), c.option(prefix+"tls-key")
	if !on && ca == "" && cert == "" {
		return nil
	}
	if _, err := client.LoadTLSFiles(ca, "", ""); err != nil {
		return fmt.Errorf("--%stls-ca: %w", prefix, err)
	}
	files, err := client.LoadTLSFiles(ca, cert, key)
	if err != nil {
		return fmt.Errorf("--%stls-cert: %w", prefix, err)
	}
	o.TLS, o.TLSFiles = files.Apply(nil), files
	return nil
}

// ownTLS returns the TLS configuration for reaching the server with the settings own, as a health check does.
// The server must present exactly the certificate in its settings, regardless of host name.
func ownTLS(own *config.Config) (*tls.Config, error) {
	files, err := client.LoadTLSFiles("", own.TLSCertFile, own.TLSKeyFile)
	if err == nil && own.TLSCertFile == "" {
		err = errors.New("they are not set")
	}
	if err != nil {
		return nil, fmt.Errorf("KAHUNA_TLS_CERT_FILE and KAHUNA_TLS_KEY_FILE: %w", err)
	}
	current := func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return &files.Apply(nil).Certificates[0], nil
	}
	return &tls.Config{MinVersion: tls.VersionTLS12, GetClientCertificate: current, InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) error { // replaces the skipped verification
			if want, _ := current(nil); !bytes.Equal(s.PeerCertificates[0].Raw, want.Certificate[0]) {
				return errors.New("the server presented another certificate than the one in KAHUNA_TLS_CERT_FILE")
			}
			return nil
		}}, nil
}
