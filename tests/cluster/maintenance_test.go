package cluster

import (
	"errors"
	"fmt"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/framework/nemesis"
)

func maintenance() []impairment {
	return []impairment{
		{name: "unread logs and a failover", inject: func(t *trial) error {
			meta, _ := t.leaders()
			for _, i := range t.Others(meta) {
				t.BlockLog(i)
			}
			t.excuse(meta)
			t.Kill(meta)
			return t.expectLeadersOn(t.Others(meta)...)
		}},
		{name: "a rolling upgrade with a rollback", previous: true, inject: upgradeWithRollback},
	}
}

// upgradeWithRollback also breaks a link before the upgrade is finalized, and slows a disk afterwards.
func upgradeWithRollback(t *trial) error {
	previous := t.Program(0)
	install := func(program string, nodes ...int) func() error {
		return func() error {
			for _, i := range nodes {
				t.SetProgram(i, program)
				if err := errors.Join(t.Stop(i), t.Start(i), t.Await(nemesis.RecoverMax, t.Placed)); err != nil {
					return err
				}
				t.watch(2 * time.Second)
			}
			return nil
		}
	}
	for _, step := range []func() error{
		install(program, 0), install(program, 1, 2),
		func() error {
			meta, other := t.leaders()
			return t.Cut(nemesis.Between([]int{meta}, []int{other}))
		},
		t.Heal,
		install(previous, 1), install(program, 1),
		func() error { return t.do("NODE", "FINALIZE") },
		func() error {
			meta, _ := t.leaders()
			t.DelaySyncs(meta, time.Second)
			return t.within(slowLeaderBound, "the leaders had moved", t.leadersOn(t.Others(meta)...))
		},
	} {
		if err := step(); err != nil {
			return err
		}
		t.watch(*holdFlag / 6)
	}
	info, err := t.Info(0, "cluster")
	if err == nil && info["cluster_version"] != op.Newest.String() {
		err = fmt.Errorf("the cluster is at version %s, want %s", info["cluster_version"], op.Newest)
	}
	return err
}
