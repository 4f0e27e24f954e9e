package main

import (
	"fmt"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/framework"
	"kahuna/tests/framework/nemesis"
)

// upgradeStage is one step of the upgrade that a run with --from performs under load.
type upgradeStage struct {
	name string
	at   float64 // the fraction of the run after which the stage is due
	run  func(n *nemesis.Nemesis) error
}

// upgradeStages returns the steps from the binary before to the binary now. The builds are mixed
// for 40% of the run, and the second half runs at the new cluster version.
func upgradeStages(before, now string) []upgradeStage {
	return []upgradeStage{
		{"upgrade half of the nodes", 0, func(n *nemesis.Nemesis) error {
			return n.Install(now, n.Members()[:len(n.Members())/2]...)
		}},
		{"upgrade the other nodes", 0.2, func(n *nemesis.Nemesis) error { return n.Install(now, n.Members()...) }},
		{"roll one node back", 0.3, func(n *nemesis.Nemesis) error {
			members := n.Members()
			i := members[n.Rng.IntN(len(members))]
			// A spare node may have joined with the old binary since the last stage.
			if err := n.Install(now, i); err != nil {
				return err
			}
			return n.Install(before, i)
		}},
		{"upgrade again and finalize", 0.5, func(n *nemesis.Nemesis) error { return finalize(n, now) }},
	}
}

// finalize installs the binary in every node slot and raises the cluster version.
func finalize(n *nemesis.Nemesis, now string) error {
	if err := n.Install(now, n.Members()...); err != nil {
		return err
	}
	for i := range n.Size() {
		n.SetProgram(i, now)
	}
	return n.Await(nemesis.RecoverMax, func() error {
		if _, err := n.Do(n.Members()[0], 10*time.Second, "NODE", "FINALIZE"); err != nil {
			return err
		}
		for _, i := range n.Members() {
			info, err := n.Info(i, "cluster")
			if err != nil {
				return err
			}
			if got := info["cluster_version"]; got != op.Newest.String() {
				return fmt.Errorf("%s is at cluster version %q, want %s", framework.Name(i), got, op.Newest)
			}
		}
		return nil
	})
}

// advanceUpgrade runs the stages that are due in round k.
func (r *runner) advanceUpgrade(k int) error {
	for len(r.stages) > 0 && time.Since(r.began).Minutes() >= r.stages[0].at*r.o.minutes {
		stage := r.stages[0]
		r.stages = r.stages[1:]
		begin := func(n *nemesis.Nemesis) ([]int, bool, error) { return nil, true, stage.run(n) }
		if err := r.inject(k, nemesis.Fault{Name: stage.name, Begin: begin}); err != nil {
			return err
		}
	}
	return nil
}
