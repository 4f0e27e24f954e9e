package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"kahuna/internal/app/config"
	"kahuna/internal/app/exit"
	"kahuna/internal/base/clock"
	"kahuna/internal/base/fs/fsync"
	"kahuna/internal/cluster/membership"
	"kahuna/internal/cluster/placement"
)

// A node without join creates a cluster on an empty directory. If that directory is a mount point without its volume, the new
// cluster grants the locks that the real one has granted. The real one keeps dialing its member, and so claims the address.
// A founder that has never had another member then stops.

// claimedFile, in the data directory, holds why the node has stopped. It keeps the node from starting again.
const claimedFile = "CLAIMED"

// checkClaimed returns the error of a node that has stopped for another cluster. A node that had not created its own may join.
func checkClaimed(cfg *config.Config) error {
	path := filepath.Join(cfg.DataDir, claimedFile)
	reason, err := os.ReadFile(path)
	if err != nil {
		return nil // Opening the directory reports any error but a missing file.
	}
	if identity, _ := membership.ReadIdentity(cfg.DataDir); len(cfg.Join) > 0 && (identity == nil || identity.Cluster() == "") {
		return nil
	}
	return claimError(path, string(reason))
}

// prepareForClaims refuses a claimed directory, and records whether the node is a founder.
func prepareForClaims(cfg *config.Config, identity *membership.Identity) error {
	if err := checkClaimed(cfg); err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(cfg.DataDir, claimedFile)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return identity.SetFounder(len(cfg.Join) == 0 && !cfg.GC.Restoring)
}

func claimError(path, reason string) error {
	return exit.With(exit.Config, fmt.Errorf("%s, but this node was started on an empty data directory without join, so two clusters "+
		"would grant the same locks. If its volume is not mounted, mount it. Otherwise start it on an empty data directory with join. "+
		"To keep its own cluster instead, stop the other cluster or separate their addresses, and remove %s", reason, path))
}

// noteClaim implements transport.Config.OnClaim. If only client certificates close the peer port, no other cluster can have
// a key of this node, so a claim needs no proof.
func (k *kahunaNode) noteClaim(identity *membership.Identity, addr string, proven bool) {
	needsProof := *k.password.Load() != "" || identity.Protected()
	lacksProof := needsProof && !proven
	if lacksProof || !identity.IsFounder() || !k.isAlone(identity) {
		return
	}
	reason := fmt.Sprintf("the node at %q belongs to a cluster that has a member at this node's address", addr)
	k.claimed.Do(func() {
		path := filepath.Join(k.cfg.DataDir, claimedFile)
		k.fail(errors.Join(claimError(path, reason), fsync.WriteFile(path, []byte(reason))))
	})
}

// isAlone reports whether the node is known never to have had another member.
func (k *kahunaNode) isAlone(identity *membership.Identity) bool {
	if identity.Cluster() == "" {
		return true
	}
	n := k.opened.Load()
	if n == nil {
		return false // The other cluster dials again.
	}
	state, _, _ := n.Meta().LocalState()
	return state != nil && len(state.Nodes) == 1
}

// Without a secret or peer TLS, all nodes are on one machine. A new one is usually the only one and must start quickly, so it
// listens for claims only for localClaimWait. In return, members dial a stopped member every localClaimInterval.
const (
	localClaimWait     = 750 * time.Millisecond
	localClaimInterval = 200 * time.Millisecond
)

// claimStoppedMembers keeps dialing the members that are down until ctx is done.
func (k *kahunaNode) claimStoppedMembers(ctx context.Context) {
	for clock.Pause(ctx, localClaimInterval) {
		for _, member := range k.node.Router().State().Nodes {
			if member.Status != placement.Left {
				k.network.Redial(member.PeerAddr)
			}
		}
	}
}

// claimWait returns how long a node that is about to become a founder listens for claims.
func claimWait(cfg *config.Config) time.Duration {
	_, port, _ := net.SplitHostPort(cfg.PeerListen) // The node has bound the address.
	switch {
	case port == "0" && cfg.AdvertisePeerPort == 0: // No cluster can know the address.
		return 0
	case authenticatesPeers(cfg):
		return membership.MemberDialWait
	}
	return localClaimWait
}

// awaitClaims gives the members of another cluster time to dial a node that is about to become a founder.
func (k *kahunaNode) awaitClaims(ctx context.Context, identity *membership.Identity) error {
	wait := claimWait(k.cfg)
	if !identity.IsFounder() || identity.Cluster() != "" || wait == 0 {
		return nil
	}
	k.log.Info().Dur("wait-ms", wait).Msg("waiting for connections from an existing cluster before creating one")
	k.network.Listen()
	select {
	case err := <-k.failed:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(wait):
		return nil
	}
}
