package cluster

import (
	"errors"
	"strings"
	"testing"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/chaos/round"
	"kahuna/tests/framework"
	"kahuna/tests/framework/nemesis"
)

// A round must report writes that none of its clients has made. The spare gives each client a second connection.
func TestRoundFindsPlantedWrites(t *testing.T) {
	longtest.SkipUnlessFull(t)
	rng, seed := newRand(t)
	r := round.New(&nemesis.Nemesis{Cluster: launchWith(t, framework.ClusterConfig{Nodes: 1, Spare: 1}), Rng: rng}, "p.", seed)
	defer r.Close()
	r.StartBasic()
	err := r.Run(t.TempDir(), func() error {
		_, counter := r.Do(0, nemesis.RecoverMax, "INCRBY", r.Load.Counters[0], "1000000")
		_, queue := r.Do(0, nemesis.RecoverMax, "RPUSH", "jobs.p.pending", "planted-job")
		return errors.Join(counter, queue)
	})
	var found round.Violation
	if !errors.As(err, &found) {
		t.Fatalf("got %v, want violations", err)
	}
	for _, want := range []string{r.Load.Counters[0], "planted-job"} {
		if !strings.Contains(strings.Join(found, "\n"), want) {
			t.Errorf("no violation names %s: %v", want, found)
		}
	}
}
