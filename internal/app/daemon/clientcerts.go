package daemon

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"

	"kahuna/internal/app/config"
	"kahuna/internal/net/certs"
)

// certificatePolicy decides what a client gets for its certificate, or without one.
type certificatePolicy struct {
	demanded  bool   // see config.Config.DemandsCertificates
	userField string // the setting tls-auth-clients-user
	// own returns the node's current certificate in DER. It is called only for a connection with TLS.
	own func() []byte
}

func newCertificatePolicy(cfg *config.Config, source *certs.Source) certificatePolicy {
	return certificatePolicy{demanded: cfg.DemandsCertificates(), userField: cfg.TLSAuthClientsUser, own: source.Leaf}
}

// identify returns the fields CertificateUsers and NeedsPassword of a command.Conn. state is nil without TLS.
//
// The cluster does not remember its deleted users, so a certificate that names no user must not become the default user. The
// exception is the node's own certificate, with which an operator creates the first users. The subcommands present it, and
// only the node's operator has its key.
func (p certificatePolicy) identify(state *tls.ConnectionState) (users []string, needsPassword bool) {
	if state == nil || len(state.VerifiedChains) == 0 {
		return nil, p.demanded
	}
	if p.userField == config.TLSUserOff {
		return nil, false
	}
	leaf := state.VerifiedChains[0][0]
	return certificateUsers(leaf, p.userField), !bytes.Equal(leaf.Raw, p.own())
}

// certificateUsers returns the values of a field of a certificate.
func certificateUsers(leaf *x509.Certificate, field string) (names []string) {
	switch {
	case field == config.TLSUserCN && leaf.Subject.CommonName != "":
		names = append(names, leaf.Subject.CommonName)
	case field == config.TLSUserURI:
		for _, uri := range leaf.URIs {
			names = append(names, uri.String())
		}
	}
	return names
}
