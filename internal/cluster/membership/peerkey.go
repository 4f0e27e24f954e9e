package membership

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// Without a cluster secret or peer TLS, a new node proves the default user's password. Members cannot rely on that, because
// the password may change while one of them is down. They prove the peer key instead, which is random and never changes.
//
// The meta store decides the key, and each member keeps it in its Identity, because it needs the key to reach the meta group.
// A new node gets the key before it accepts its admission. The members of a cluster below version 10, at which proofs become
// mandatory, get it before they confirm an upgrade.

const peerKeyEntry = "peer-key"

// Late copy: it reads the key, or creates it if there is none.
var peerKeyRPC = rpc.NewJSONMethod[rpc.Empty, string](rpc.PeerKey)

// loadPeerKey gives the Identity the cluster's key, unless it has that or needs none.
func (m *Manager) loadPeerKey(ctx context.Context) error {
	if !m.cfg.UsesPeerKey || m.cfg.Identity.PeerKey() != "" {
		return nil
	}
	var key string
	err := m.cfg.Meta.Change(ctx, peerKeyEntry, func(value []byte) ([]byte, error) {
		if key = string(value); key != "" {
			return nil, meta.ErrNoChange
		}
		key = rand.Text()
		return []byte(key), nil
	})
	if err != nil && !errors.Is(err, meta.ErrNoChange) {
		return fmt.Errorf("cannot read the key of the cluster's members: %w", err)
	}
	return m.cfg.Identity.update(func(f *identityFile) { f.PeerKey = key })
}

// awaitPeerKey repeats loadPeerKey until it succeeds or ctx is done.
func (m *Manager) awaitPeerKey(ctx context.Context) {
	for m.loadPeerKey(ctx) != nil && clock.Pause(ctx, joinPauseMax) {
	}
}

// fetchPeerKey gets the key from the member at addr, which has admitted this node.
func (m *Manager) fetchPeerKey(ctx context.Context, addr string) error {
	if !m.cfg.UsesPeerKey || m.cfg.Identity.Cluster() != "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, m.cfg.RequestTimeout)
	defer cancel()
	key, err := peerKeyRPC.CallAddress(ctx, m.cfg.Endpoint, addr, rpc.Empty{})
	if err != nil {
		return err
	}
	return m.cfg.Identity.update(func(f *identityFile) { f.PeerKey = key })
}

func (m *Manager) handlePeerKey(ctx context.Context, _ rpc.Empty) (string, error) {
	err := m.loadPeerKey(ctx)
	return m.cfg.Identity.PeerKey(), err
}

// Pin is Identity.Pin for a member that is asked to confirm a finalization.
func (m *Manager) Pin(ctx context.Context, v op.ClusterVersion) error {
	if err := m.loadPeerKey(ctx); err != nil {
		return err
	}
	return m.cfg.Identity.Pin(v)
}
