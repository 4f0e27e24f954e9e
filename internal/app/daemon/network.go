package daemon

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"

	"github.com/rs/zerolog"

	"kahuna/internal/app/config"
	"kahuna/internal/app/exit"
	"kahuna/internal/base/text"
	"kahuna/internal/cluster/membership"
	"kahuna/internal/net/rpc"
	"kahuna/internal/net/transport"
)

// openNetwork creates the peer transport, which takes ownership of the peer listener.
func openNetwork(cfg *config.Config, ports *ports, identity *membership.Identity, clusterVersion func() int, log zerolog.Logger) (*transport.Network, error) {
	secret, err := clusterSecret(cfg)
	if set := cfg.PeerTLSCertFile != ""; set != (cfg.PeerTLSKeyFile != "") || set != (cfg.PeerTLSCAFile != "") {
		err = errors.Join(err, errors.New("peer-tls-cert-file, peer-tls-key-file and peer-tls-ca-file: set all three, or none"))
	}
	if err != nil {
		return nil, exit.With(exit.Config, errors.Join(err, ports.peer.Close()))
	}
	settings := transport.Config{Listener: ports.peer, Advertise: advertised(cfg, ports.peer, cfg.AdvertisePeerPort), Secret: secret, ClusterID: identity.Cluster,
		ClusterVersion: clusterVersion, IsControl: rpc.IsControl, NodeID: identity.Node(), Logger: log}
	if cfg.PeerTLSCertFile != "" {
		settings.TLS = func() (*tls.Config, error) { return peerTLS(cfg) }
	} else if secret == nil && !membership.Loopback(ports.peer.Addr().String()) {
		return nil, exit.With(exit.Config, errors.Join(fmt.Errorf("peer-listen = %q is reachable from other machines: set cluster-secret-file, "+
			"or peer-tls-cert-file, peer-tls-key-file and peer-tls-ca-file, to authenticate nodes", cfg.PeerListen), ports.peer.Close()))
	}
	if settings.Advertise == "" {
		return nil, exit.With(exit.Config, errors.Join(fmt.Errorf("peer-listen = %q is a wildcard address: set advertise-host to "+
			"the address at which other nodes reach this one", cfg.PeerListen), ports.peer.Close()))
	}
	network, err := transport.New(settings)
	if err != nil {
		return nil, exit.With(exit.Config, err)
	}
	return network, nil
}

// advertised returns the address at which others reach l, or "" if it is unknown. A port other than
// 0 replaces that of l.
func advertised(cfg *config.Config, l net.Listener, port int) string {
	host, listening, err := net.SplitHostPort(l.Addr().String())
	switch {
	case err != nil:
		return l.Addr().String()
	case cfg.AdvertiseHost == "" && net.ParseIP(host).IsUnspecified():
		return ""
	case port != 0:
		listening = strconv.Itoa(port)
	}
	return net.JoinHostPort(cmp.Or(cfg.AdvertiseHost, host), listening)
}

// clusterSecret reads the nodes' shared secret. It returns nil if none is configured.
func clusterSecret(cfg *config.Config) ([]byte, error) {
	if cfg.ClusterSecretFile == "" {
		return nil, nil
	}
	b, err := os.ReadFile(cfg.ClusterSecretFile)
	if err != nil {
		return nil, fmt.Errorf("cluster-secret-file: %w", err)
	}
	if b = bytes.TrimSpace(text.DecodeFile(b)); len(b) < 16 {
		return nil, fmt.Errorf("cluster-secret-file = %q has %d bytes, at least 16 are needed (openssl rand -hex 32 makes a good one)", cfg.ClusterSecretFile, len(b))
	}
	return b, nil
}

// peerTLS loads the certificates for connections between nodes.
func peerTLS(cfg *config.Config) (*tls.Config, error) {
	own, err := tls.LoadX509KeyPair(cfg.PeerTLSCertFile, cfg.PeerTLSKeyFile)
	if err != nil {
		return nil, fmt.Errorf("peer-tls-cert-file, peer-tls-key-file: %w", err)
	}
	pem, err := os.ReadFile(cfg.PeerTLSCAFile)
	if err != nil {
		return nil, fmt.Errorf("peer-tls-ca-file: %w", err)
	}
	authorities := x509.NewCertPool()
	if !authorities.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("peer-tls-ca-file = %q has no certificate", cfg.PeerTLSCAFile)
	}
	return &tls.Config{Certificates: []tls.Certificate{own}, RootCAs: authorities, ClientCAs: authorities}, nil
}
