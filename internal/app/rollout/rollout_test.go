package rollout

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/longtest"
)

// fakePod is a pod and its node. Times count from the start of the test.
type fakePod struct {
	revision                string
	uid                     int
	goneAt                  time.Duration // the end of its termination, or 0
	upAt, readyAt, caughtUp time.Duration
}

const never = 1000 * time.Hour

// fakeCluster answers for the API server and the nodes. It has no disruption budget, and fails the test
// if an eviction takes a second node down.
type fakeCluster struct {
	t       *testing.T
	began   time.Time
	pods    []*fakePod
	broken  bool // pods of the new revision do not start
	refusal int  // the status of evictions, or 0
	evicted []int
}

func (c *fakeCluster) now() time.Duration { return time.Since(c.began) }

func (c *fakeCluster) count(match func(*fakePod) bool) int {
	return len(slices.DeleteFunc(slices.Clone(c.pods), func(p *fakePod) bool { return !match(p) }))
}

func (c *fakeCluster) RoundTrip(r *http.Request) (*http.Response, error) {
	for i, p := range c.pods {
		if p.goneAt == 0 || p.goneAt > c.now() {
			continue
		}
		up := c.now() + 3*time.Second
		if c.broken {
			up = never
		}
		c.pods[i] = &fakePod{revision: "new", uid: p.uid + 1, upAt: up, readyAt: up + time.Second, caughtUp: up + time.Minute}
	}
	w := httptest.NewRecorder()
	var i int
	if _, err := fmt.Sscanf(r.URL.Path, "/api/v1/namespaces/prod/pods/set-%d", &i); err == nil {
		c.servePod(w, r, i)
	} else if r.URL.Path == "/apis/apps/v1/namespaces/prod/statefulsets/set" {
		// The controller takes a moment to notice the update.
		generation, revision := 2, "new"
		if c.now() < time.Second {
			generation, revision = 1, "old"
		}
		fmt.Fprintf(w, `{"metadata": {"generation": 2}, "spec": {"replicas": %d}, "status": {"observedGeneration": %d, "updateRevision": %q}}`,
			len(c.pods), generation, revision)
	} else if _, err := fmt.Sscanf(r.URL.String(), "https://pod-%d:6382/metrics", &i); err == nil && c.pods[i].upAt <= c.now() {
		fmt.Fprintf(w, "kahuna_nodes_down %d\nkahuna_partitions_under_replicated %d\n",
			c.count(func(p *fakePod) bool { return p.upAt > c.now() }), c.count(func(p *fakePod) bool { return max(p.upAt, p.caughtUp) > c.now() }))
	} else {
		return nil, errors.New("connection refused")
	}
	return w.Result(), nil
}

func (c *fakeCluster) servePod(w http.ResponseWriter, r *http.Request, i int) {
	p := c.pods[i]
	if r.Method == http.MethodGet {
		deleted, ready := "null", "False"
		if p.goneAt != 0 {
			deleted = `"2030-01-01T00:00:00Z"`
		}
		if p.readyAt <= c.now() {
			ready = "True"
		}
		fmt.Fprintf(w, `{"metadata": {"name": "set-%d", "uid": "%[1]d.%d", "labels": {"controller-revision-hash": %q}, "deletionTimestamp": %s},
			"spec": {"containers": [{"env": [{"name": "KAHUNA_ADMIN_LISTEN_TLS", "value": "yes"}], "ports": [{"name": "admin", "containerPort": 6382}]}]},
			"status": {"podIP": "pod-%[1]d", "conditions": [{"type": "Ready", "status": %[5]q}]}}`, i, p.uid, p.revision, deleted, ready)
		return
	}
	if c.refusal != 0 {
		w.WriteHeader(c.refusal)
		return
	}
	body, _ := io.ReadAll(r.Body)
	if !strings.Contains(string(body), fmt.Sprintf(`"uid":"%d.%d"`, i, p.uid)) {
		c.t.Errorf("the eviction does not name the pod's UID: %s", body)
	}
	if c.count(func(other *fakePod) bool { return other != p && max(other.upAt, other.caughtUp) > c.now() }) > 0 {
		c.t.Errorf("pod %d was evicted at %v, while another node was down or behind", i, c.now())
	}
	p.goneAt, p.upAt = c.now()+20*time.Second, never
	c.evicted = append(c.evicted, i)
	fmt.Fprint(w, "{}")
}

func TestRollout(t *testing.T) {
	longtest.SkipIfShort(t)
	token := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(token, []byte("token"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		prepare func(*fakeCluster)
		evicted []int
		err     error
	}{
		"healthy":               {func(*fakeCluster) {}, []int{2, 1, 0}, nil},
		"one pod":               {func(c *fakeCluster) { c.pods = c.pods[:1] }, []int{0}, nil},
		"partly updated":        {func(c *fakeCluster) { c.pods[2].revision = "new" }, []int{1, 0}, nil},
		"an old pod is down":    {func(c *fakeCluster) { c.pods[0].upAt, c.pods[0].readyAt = never, never }, []int{0, 2, 1}, nil},
		"a ready pod is down":   {func(c *fakeCluster) { c.pods[0].upAt = never }, nil, context.DeadlineExceeded},
		"a ready pod is behind": {func(c *fakeCluster) { c.pods[0].caughtUp = 2 * time.Minute }, []int{2, 1, 0}, nil},
		"two pods are down":     {func(c *fakeCluster) { c.pods[0].readyAt, c.pods[1].readyAt = never, never }, nil, context.DeadlineExceeded},
		"new pods do not start": {func(c *fakeCluster) { c.broken = true }, []int{2}, context.DeadlineExceeded},
		"the budget is used up": {func(c *fakeCluster) { c.refusal = http.StatusTooManyRequests }, nil, context.DeadlineExceeded},
		"no permission":         {func(c *fakeCluster) { c.refusal = http.StatusForbidden }, nil, ErrRefused},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := &fakeCluster{t: t, began: time.Now(), pods: []*fakePod{{revision: "old"}, {revision: "old"}, {revision: "old"}}}
				c.prepare(cluster)
				client := &http.Client{Transport: cluster}
				r := Rollout{API: &API{url: "https://api", namespace: "prod", tokenFile: token, client: client}, Admin: client,
					StatefulSet: "set", Settle: SettleDefault, Report: func(text string) { t.Log(text) }}
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
				defer cancel()
				if err := r.Run(ctx); !errors.Is(err, c.err) || !slices.Equal(cluster.evicted, c.evicted) {
					t.Errorf("evicted %v with error %v, want %v with %v", cluster.evicted, err, c.evicted, c.err)
				}
			})
		})
	}
}
