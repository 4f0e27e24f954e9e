// Package rollout replaces the outdated pods of a StatefulSet, one at a time and only while all other
// nodes are up.
//
// The StatefulSet controller cannot do that. With the policy Parallel, it deletes a pod although
// another one is down, and it ignores disruption budgets. With OrderedReady, one pod that cannot start
// keeps the later ones from starting, and so from forming a majority. A stopping node waits for the
// cluster, but only within its grace period. For a strict order, the Helm chart therefore offers the
// strategy OnDelete, with which it runs this package in a Job after each change.
//
// A pod is replaced through the eviction API. The API server then checks the disruption budget
// atomically, which also excludes a concurrent drain of a machine or a second rollout.
package rollout

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"kahuna/internal/base/clock"
)

const (
	pollInterval = time.Second
	// SettleDefault exceeds the few seconds by which a node's metrics follow a change.
	SettleDefault = 10 * time.Second
)

// Rollout updates one StatefulSet.
type Rollout struct {
	API         *API
	Admin       *http.Client // see NewAdmin
	StatefulSet string
	// Settle is how long the cluster must have been able to lose a pod before that is evicted.
	Settle time.Duration
	// Report receives each eviction, and each new reason for waiting.
	Report func(string)

	candidate string    // the UID of the pod that the cluster can lose, or ""
	since     time.Time // when that was first seen
	reported  string
}

// Run returns nil once all pods are ready and have the current template. It retries every failure
// except ErrRefused.
func (r *Rollout) Run(ctx context.Context) error {
	for {
		done, err := r.advance(ctx)
		if done || errors.Is(err, ErrRefused) {
			return err
		}
		if err != nil {
			r.candidate = ""
			r.report("waiting: " + err.Error())
		}
		if !clock.Pause(ctx, pollInterval) {
			return ctx.Err()
		}
	}
}

func (r *Rollout) report(text string) {
	if text != r.reported {
		r.Report(text)
	}
	r.reported = text
}

// advance evicts at most one pod. Its error is the reason for waiting.
func (r *Rollout) advance(ctx context.Context) (done bool, err error) {
	revision, pods, err := r.API.pods(ctx, r.StatefulSet)
	if err != nil {
		return false, err
	}
	next := nextOutdated(pods, revision)
	for _, p := range pods {
		if p != next && !p.ready() {
			return false, fmt.Errorf("pod %s is not ready", p.Metadata.Name)
		}
	}
	if next == nil {
		return true, nil
	}
	if err := r.checkReplicas(ctx, pods, next); err != nil {
		return false, err
	}
	if r.candidate != next.Metadata.UID {
		r.candidate, r.since = next.Metadata.UID, time.Now()
	}
	if time.Since(r.since) < r.Settle {
		return false, nil
	}
	if err := r.API.evict(ctx, next); err != nil {
		return false, err
	}
	r.candidate = ""
	r.report("evicted pod " + next.Metadata.Name)
	return false, nil
}

// nextOutdated returns the pod to replace next, or nil. A pod that is not ready comes first, so that
// an update can repair it.
func nextOutdated(pods []*pod, revision string) (next *pod) {
	for _, p := range slices.Backward(pods) {
		outdated := p.Metadata.Labels[revisionLabel] != revision && !p.terminating()
		if outdated && (next == nil || next.ready() && !p.ready()) {
			next = p
		}
	}
	return next
}

// checkReplicas asks the other nodes whether the cluster can lose a pod. Readiness does not show
// that: it lags a failure, and a ready node may still be catching up.
func (r *Rollout) checkReplicas(ctx context.Context, pods []*pod, next *pod) error {
	for _, p := range pods {
		if p == next {
			continue
		}
		view, err := r.view(ctx, p)
		switch {
		case err != nil:
			return fmt.Errorf("cannot read the metrics of pod %s: %w", p.Metadata.Name, err)
		case !next.ready() && view.nodesDown <= 1:
			// The cluster already runs without the pod.
		case view.nodesDown > 0:
			return fmt.Errorf("pod %s cannot reach %d of the nodes; see kahuna status", p.Metadata.Name, view.nodesDown)
		case view.underReplicated > 0 && len(pods) > 2: // Two nodes never have enough replicas.
			return fmt.Errorf("pod %s reports under-replicated partitions; see kahuna status", p.Metadata.Name)
		}
	}
	return nil
}
