package daemon

import (
	"context"

	"kahuna/internal/app/config"
	"kahuna/internal/cluster/membership"
	"kahuna/internal/redis/acl"
)

// authenticatesPeers reports whether the nodes have a cluster secret or peer TLS. If not, the default user's password and
// the members' peer key protect the peer port; see membership/peerkey.go.
func authenticatesPeers(cfg *config.Config) bool {
	return cfg.ClusterSecretFile != "" || cfg.PeerTLSCertFile != ""
}

// peerKeys returns transport.Config.Keys.
func (k *kahunaNode) peerKeys(identity *membership.Identity) func() ([][]byte, bool) {
	// The password of a restarted member may have been replaced meanwhile, and it needs none to catch up.
	restarted := identity.PeerKey() != "" && identity.Cluster() != ""
	return func() (keys [][]byte, required bool) {
		if key := identity.PeerKey(); key != "" {
			keys = append(keys, []byte(key))
		}
		if h := k.handler.Load(); h != nil && k.catchUp.isDone() {
			user := h.Auth().Users.Default().User()
			if user.Enabled() {
				keys = append(keys, user.Digests()...)
			}
			return keys, !user.Open()
		}
		password := *k.password.Load()
		if password != "" && !restarted {
			keys = append(keys, acl.Digest(password))
		}
		return keys, password != "" || identity.Protected()
	}
}

// recordProtection keeps Identity.Protected current until ctx is done.
func (k *kahunaNode) recordProtection(ctx context.Context) {
	users := k.handler.Load().Auth().Users
	for changed := (<-chan struct{})(k.catchUp.done); ; {
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
		_, changed = users.Version(acl.Default)
		if err := k.node.Identity().SetProtected(!users.Default().User().Open()); err != nil {
			k.log.Error().Err(err).Msg("cannot record whether peers need the password; retrying after the next change of the cluster's metadata")
		}
	}
}
