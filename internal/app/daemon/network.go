package daemon

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"

	"github.com/rs/zerolog"

	"kahuna/internal/app/config"
	"kahuna/internal/app/exit"
	"kahuna/internal/base/fs/reread"
	"kahuna/internal/base/text"
	"kahuna/internal/cluster/membership"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/net/certs"
	"kahuna/internal/net/rpc"
	"kahuna/internal/net/transport"
	"kahuna/internal/op"
)

// openNetwork creates the peer transport, which takes ownership of the peer listener.
func (k *kahunaNode) openNetwork(ports *ports, identity *membership.Identity) error {
	c, source, err := peerConfig(k.cfg, ports.peer.Addr(), k.log)
	if err != nil {
		return exit.With(exit.Config, errors.Join(err, ports.peer.Close()))
	}
	k.peerCertificates = source
	c.Listener, c.IsControl, c.Logger = ports.peer, rpc.IsControl, k.log
	c.NodeID, c.ClusterID, c.Keys, c.IsMember = identity.Node(), identity.Cluster, k.peerKeys(identity), k.hasMemberAt
	c.OnClaim = func(addr string, proven bool) { k.noteClaim(identity, addr, proven) }
	c.ClusterVersion = func() int { return k.versionForPeers(identity).Number() }
	k.network, err = transport.New(c)
	if err != nil {
		return exit.With(exit.Config, err)
	}
	return nil
}

// versionForPeers implements transport.Config.ClusterVersion.
func (k *kahunaNode) versionForPeers(identity *membership.Identity) op.ClusterVersion {
	switch n := k.opened.Load(); {
	case n != nil && n.Upgrading() != nil:
		// The members have pinned op.Oldest, but may still lack the peer key; see upgrade/offline.go.
		return op.Oldest - 1
	case n != nil && n.Router().Routes().Version > 0:
		return n.Router().Version().Get()
	}
	// The network serves before the node has read its cluster version. Until then, the pin is an upper bound.
	return identity.Pinned()
}

// hasMemberAt implements transport.Config.IsMember.
func (k *kahunaNode) hasMemberAt(addr string) bool {
	n := k.opened.Load()
	return n != nil && slices.ContainsFunc(n.Router().State().Nodes, func(member placement.Node) bool {
		return member.PeerAddr == addr && member.Status != placement.Left
	})
}

// peerConfig checks and returns the address and the credentials of a node that listens on addr. source is nil without peer TLS.
func peerConfig(cfg *config.Config, addr net.Addr, log zerolog.Logger) (c transport.Config, source *certs.Source, err error) {
	c.Secret, c.AlternateSecret, err = clusterSecrets(cfg)
	usesTLS := cfg.PeerTLSCertFile != ""
	c.Advertise = advertised(cfg, addr, cfg.AdvertisePeerPort)
	switch {
	case err != nil:
	case usesTLS != (cfg.PeerTLSKeyFile != "") || usesTLS != (cfg.PeerTLSCAFile != ""):
		err = errors.New("peer-tls-cert-file, peer-tls-key-file and peer-tls-ca-file: set all three, or none")
	case !usesTLS && c.Secret == nil && !membership.Loopback(addr.String()):
		err = fmt.Errorf("peer-listen = %q is reachable from other machines: set cluster-secret-file, "+
			"or peer-tls-cert-file, peer-tls-key-file and peer-tls-ca-file, to authenticate nodes", cfg.PeerListen)
	case c.Advertise == "":
		err = fmt.Errorf("peer-listen = %q is a wildcard address: set advertise-host to "+
			"the address at which other nodes reach this one", cfg.PeerListen)
	case usesTLS:
		source, err = loadPeerTLS(cfg, c.Advertise, log)
		c.TLS = func() (*tls.Config, error) { return source.Current(), nil }
	}
	return c, source, err
}

// advertised returns the address at which others reach a listener, or "" if it is unknown. A port
// other than 0 replaces that of the listener.
func advertised(cfg *config.Config, addr net.Addr, port int) string {
	host, listening, err := net.SplitHostPort(addr.String())
	switch {
	case err != nil:
		return addr.String()
	case cfg.AdvertiseHost == "" && net.ParseIP(host).IsUnspecified():
		return ""
	case port != 0:
		listening = strconv.Itoa(port)
	}
	return net.JoinHostPort(cmp.Or(cfg.AdvertiseHost, host), listening)
}

// Keys of the settings that name the nodes' shared secrets.
const (
	secretSetting          = "cluster-secret-file"
	alternateSecretSetting = "cluster-secret-alternate-file"
)

// clusterSecrets reads the nodes' shared secrets. Each is nil if there is none.
func clusterSecrets(cfg *config.Config) (secret, alternate []byte, err error) {
	secret, err = readClusterSecret(secretSetting, cfg.ClusterSecretFile)
	if secret == nil {
		return nil, nil, err
	}
	alternate, err = readClusterSecret(alternateSecretSetting, cfg.ClusterSecretAlternateFile)
	if errors.Is(err, os.ErrNotExist) {
		return secret, nil, nil
	}
	return secret, alternate, err
}

func readClusterSecret(key, file string) ([]byte, error) {
	if file == "" {
		return nil, nil
	}
	b, err := reread.File(file)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	b = bytes.TrimSpace(text.DecodeFile(b))
	if len(b) < 16 {
		return nil, fmt.Errorf("%s = %q has %d bytes, at least 16 are needed (openssl rand -hex 32 makes a good one)", key, file, len(b))
	}
	return b, nil
}

// loadPeerTLS loads the certificates for connections between nodes. The other nodes reach this one at advertised.
func loadPeerTLS(cfg *config.Config, advertised string, log zerolog.Logger) (*certs.Source, error) {
	host, _, _ := net.SplitHostPort(advertised)
	files := certs.Files{Cert: cfg.PeerTLSCertFile, Key: cfg.PeerTLSKeyFile, CA: cfg.PeerTLSCAFile, Verify: certs.AsPeer(host)}
	source, err := certs.Load(files, func(err error) { log.Error().Err(err).Msg("failed to reload the peer TLS files") })
	if err != nil {
		return nil, fmt.Errorf("peer-tls-cert-file, peer-tls-key-file, peer-tls-ca-file: %w", err)
	}
	return source, nil
}
