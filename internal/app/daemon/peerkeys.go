package daemon

import (
	"errors"
	"fmt"
	"io/fs"

	"kahuna/internal/app/config"
	"kahuna/internal/app/exit"
	"kahuna/internal/cluster/membership"
	"kahuna/internal/redis/acl"
)

// A peer has all rights. Without a cluster secret or peer TLS, the peer port therefore admits only those who could get all
// rights on the client port: anybody if the default user is an open administrator and the node demands no certificate, and
// otherwise the members and whoever has the password of a default user that is an administrator.

// authenticatesPeers reports whether the nodes have a cluster secret or peer TLS. If not, the default user's password and
// the members' peer key protect the peer port; see membership/peerkey.go.
func authenticatesPeers(cfg *config.Config) bool {
	return cfg.ClusterSecretFile != "" || cfg.PeerTLSCertFile != ""
}

// opensPeerPort reports whether a default user lets any client get all rights.
func opensPeerPort(user *acl.User) bool { return user.Open() && user.MaySetUsers() }

// peerKeys returns transport.Config.Keys.
func (k *kahunaNode) peerKeys(identity *membership.Identity) func() ([][]byte, bool) {
	// The password of a restarted member may have been replaced meanwhile, and it needs none to catch up.
	restarted := identity.PeerKey() != "" && identity.Cluster() != ""
	certificates := k.cfg.DemandsCertificates()
	return func() (keys [][]byte, required bool) {
		if key := identity.PeerKey(); key != "" {
			keys = append(keys, []byte(key))
		}
		if h := k.handler.Load(); h != nil && k.catchUp.isDone() {
			user := h.Auth().Users.Default().User()
			if user.Enabled() && user.MaySetUsers() {
				keys = append(keys, user.Digests()...)
			}
			return keys, certificates || !opensPeerPort(user)
		}
		password := *k.password.Load()
		if password != "" && !restarted {
			keys = append(keys, acl.Digest(password))
		}
		return keys, certificates || password != "" || identity.Protected()
	}
}

// recordProtection implements auth.Options.BeforeLoad. It keeps Identity.Protected current. Only a stored user clears that, so
// a lost setting does not open the peer port.
func (k *kahunaNode) recordProtection(user *acl.User, stored bool) {
	open := opensPeerPort(user)
	openedBySetting := open && !stored
	if authenticatesPeers(k.cfg) || openedBySetting || !k.node.Meta().HasState() {
		return
	}
	if err := k.node.Identity().SetProtected(!open); err != nil {
		k.log.Error().Err(err).Msg("cannot record whether peers need the password; retrying after the next change of the cluster's metadata")
	}
}

// checkPeerProof returns an error if a node with join demands a proof from its peers, but has nothing to prove.
func checkPeerProof(cfg *config.Config) error {
	hasProof := authenticatesPeers(cfg) || cfg.RequirePass != ""
	if !cfg.DemandsCertificates() || hasProof || len(cfg.Join) == 0 {
		return nil
	}
	identity, err := membership.ReadIdentity(cfg.DataDir)
	lacksKey := errors.Is(err, fs.ErrNotExist) || err == nil && identity.PeerKey() == ""
	if !lacksKey {
		return nil // Opening the directory reports any other error.
	}
	return exit.With(exit.Config, fmt.Errorf("tls-auth-clients = %q also closes the peer port, and this node has nothing to prove there; "+
		"give all nodes a cluster-secret-file, or the same password in requirepass-file", cfg.TLSAuthClients))
}
