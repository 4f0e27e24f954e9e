package health

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/base/clock"
	"kahuna/internal/base/text"
)

// secretCheckInterval is the time between two rounds of a secretChecker, and the limit of each.
const secretCheckInterval = 3 * time.Second

// secretChecker finds the peers with which this node shares no cluster secret. Open connections are not
// authenticated again, so without it a difference would show only after the next restart.
//
// It opens a new connection to each peer until the peer has accepted one. It starts over when this node's
// secrets change or the peer stops responding. A change at the peer is found by that peer's checker.
type secretChecker struct {
	mu sync.Mutex
	// accepted has, by node ID, whether the peer accepted the secret at its last check. A peer is missing
	// if that check was inconclusive.
	accepted map[string]bool
	// changes counts the changes of this node's secrets, so that a check of older ones is discarded.
	changes int
}

// SecretsChanged makes the service check this node's cluster secrets against all peers again.
func (s *Service) SecretsChanged() {
	c := &s.secrets
	c.mu.Lock()
	defer c.mu.Unlock()
	c.changes++
	maps.DeleteFunc(c.accepted, func(_ string, accepted bool) bool { return accepted })
}

// WatchSecrets checks the peers' cluster secrets until ctx is done. It requires Deps.CheckSecret.
func (s *Service) WatchSecrets(ctx context.Context) {
	for clock.Pause(ctx, secretCheckInterval) {
		state := s.deps.State()
		if state == nil {
			continue
		}
		peers := slices.DeleteFunc(state.Members(), func(id string) bool { return id == s.deps.NodeID || successor(state, id) != "" })
		limited, cancel := context.WithTimeout(ctx, secretCheckInterval)
		s.secrets.check(peers, s.deps.Status.Unreachable, func(id string) (bool, error) {
			return s.deps.CheckSecret(limited, state.Node(id).PeerAddr)
		})
		cancel()
	}
}

// check runs one round. probe reports whether a peer accepts this node's secret.
func (c *secretChecker) check(peers []string, unreachable func(id string) bool, probe func(id string) (accepted bool, err error)) {
	c.mu.Lock()
	previous, changes := maps.Clone(c.accepted), c.changes
	c.mu.Unlock()

	next := map[string]bool{}
	var due []string
	for _, id := range peers {
		if previous[id] && !unreachable(id) {
			next[id] = true
		} else {
			due = append(due, id)
		}
	}
	type outcome struct{ accepted, conclusive bool }
	outcomes := taskgroup.Map(due, func(id string) outcome {
		accepted, err := probe(id)
		return outcome{accepted, err == nil}
	})
	for i, o := range outcomes {
		if o.conclusive {
			next[due[i]] = o.accepted
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.changes == changes {
		c.accepted = next
	}
}

// refusing returns the IDs of the peers that have refused this node's secrets.
func (c *secretChecker) refusing() (ids []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, accepted := range c.accepted {
		if !accepted {
			ids = append(ids, id)
		}
	}
	return ids
}

// SecretMismatch names two nodes that share no cluster secret.
type SecretMismatch [2]string

// addSecretMismatches degrades the report if peers have refused a node's secret. refusals has their IDs
// by that node's ID.
func (v *view) addSecretMismatches(r *Report, refusals map[string][]string) {
	differing := map[string][]string{} // It has each pair in both directions.
	for node, peers := range refusals {
		for _, peer := range peers {
			if !slices.Contains(differing[node], peer) {
				differing[node] = append(differing[node], peer)
				differing[peer] = append(differing[peer], node)
				r.SecretMismatches = append(r.SecretMismatches, SecretMismatch(v.names([]string{node, peer})))
			}
		}
	}
	if len(differing) == 0 {
		return
	}
	slices.SortFunc(r.SecretMismatches, func(a, b SecretMismatch) int { return slices.Compare(a[:], b[:]) })
	// Among equals, the odd node is one that has refused another node's secret.
	odd := slices.MaxFunc(slices.Sorted(maps.Keys(differing)), func(a, b string) int {
		return cmp.Or(len(differing[a])-len(differing[b]), len(refusals[b])-len(refusals[a]))
	})
	if v.up(odd) { // A failover can need connections that are not open yet.
		r.FaultTolerance = max(0, r.FaultTolerance-1)
		r.ZoneTolerance.Tolerant = false
	}
	r.Degrade(fmt.Sprintf("the cluster secret of %s differs from that of %s, so they cannot open new connections to each other",
		v.state.DisplayName(odd), text.List(v.names(differing[odd]))))
}
