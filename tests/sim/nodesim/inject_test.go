package nodesim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing/synctest"
	"time"

	"kahuna/internal/op"
	"kahuna/raftgroup/simnet"
	"kahuna/tests/workload"
)

// recoverMax bounds how long a healed cluster may take until all nodes serve.
const recoverMax = 30 * time.Second

// draw returns the faults that the world supports, in an order that the seed determines. If kinds are given,
// it returns only the faults of those kinds.
func (w *world) draw(kinds ...faultKind) (drawn []fault) {
	for _, k := range w.rng.Perm(len(faults)) {
		f := faults[k]
		if (f.kind != logFault || w.fabric == nil) && (len(kinds) == 0 || slices.Contains(kinds, f.kind)) {
			drawn = append(drawn, f)
		}
	}
	return drawn
}

// injectEach injects the faults in their order. One injection in four has two of them.
func (w *world) injectEach(plan []fault) error {
	for len(plan) > 0 {
		n := 1
		if len(plan) > 1 && w.rng.IntN(4) == 0 {
			n = 2
		}
		if err := w.inject(plan[:n]...); err != nil {
			return err
		}
		plan = plan[n:]
	}
	return nil
}

// injectWithEffect is like injectEach. It then repeats each fault whose effect the run has not yet seen, because
// an effect may depend on chance: a stream is cut at a random offset, for example, which may be past its end.
func (w *world) injectWithEffect(plan []fault) error {
	if err := w.injectEach(plan); err != nil {
		return err
	}
	for _, f := range plan {
		for tries := 0; f.effect != "" && w.counts()[f.effect] == 0; tries++ {
			if tries == 60 {
				return fmt.Errorf("vacuous run: %q is 0 after %d injections of %q", f.effect, tries, f.name)
			}
			if err := w.inject(f); err != nil {
				return err
			}
		}
	}
	return nil
}

// inject injects faults together, lets them last and heals them.
func (w *world) inject(together ...fault) error {
	if w.together {
		w.gather()
		w.sleep(200, 200)
	}
	w.noteLeaders()
	var names []string
	for k, f := range together {
		if k > 0 {
			w.sleep(0, 300)
		}
		names = append(names, f.name)
		w.logger.Info().Str("fault", f.name).Msg("fault begins")
		w.load.Count("fault: "+f.name, 1)
		f.do(w)
	}
	w.lastFor(time.Duration(600+w.rng.IntN(1500)) * time.Millisecond)
	w.noteLeaders()
	if err := w.heal(); err != nil {
		return fmt.Errorf("the cluster does not recover from %q: %w", names, err)
	}
	return nil
}

// lastFor waits while a fault is active. Fake groups have no election timeouts, so it deposes their
// leaders.
func (w *world) lastFor(d time.Duration) {
	if w.fabric == nil {
		time.Sleep(d)
		return
	}
	for range 3 {
		time.Sleep(d / 3)
		w.noteLeaders()
		w.fabric.Depose(2)
	}
}

// heal ends all faults, and waits until every node and every partition serves again.
func (w *world) heal() error {
	w.logger.Info().Msg("faults end")
	w.healNetwork()
	w.oracle.slow.Store(false)
	w.oracle.down.Store(false)
	for i := range w.size {
		w.disks[i].setSyncTime(0, syncTime)
		w.start(i)
	}
	before := w.load.Counts()
	return await(recoverMax, func() (err error) {
		w.noteLeaders()
		for i, n := range w.Nodes {
			if name := nodeName(i); w.load.Acked(name) == before["acked by "+name] {
				err = errors.Join(err, fmt.Errorf("%s has acknowledged nothing", name))
			}
			err = errors.Join(err, n.Ready())
		}
		if err != nil {
			return err
		}
		return w.Nodes[0].Router().Do(context.Background(), []op.Op{&op.Count{Space: op.SpaceKey}})[0].Err // reads every partition
	})
}

// healNetwork restores all links. The network keeps small delays and duplicates.
func (w *world) healNetwork() {
	synctest.Wait() // A single call without the latency would make its nodes near for a minute.
	w.Net.Heal()
	w.setFaults(simnet.Faults{DelayMax: time.Millisecond, Duplicate: 0.01})
	if w.fabric != nil {
		w.fabric.Heal()
	}
}

func (w *world) setFaults(f simnet.Faults) {
	f.Latency = w.latency
	w.Net.SetFaults(f)
}

// noteLeaders counts leader changes, and leaders whose messages overlap because their followers are distant.
func (w *world) noteLeaders() {
	for id := range uint32(w.partitions + 1) {
		now := w.Leader(id)
		if now < 0 {
			continue
		}
		if before, known := w.leaders[id]; known && before != now {
			w.load.Count("leader changes", 1)
		}
		w.leaders[id] = now
		if r := w.Nodes[now].Replica(id); r != nil && r.Group().ProposalSpacing() > 0 {
			w.load.Count("distant leaders", 1)
		}
	}
}

// counts returns the counters of the workload and of the network.
func (w *world) counts() workload.Counts {
	all, c := w.load.Counts(), w.Net.Counters()
	all.Add(workload.Counts{"lost": c.Lost, "answers lost": c.AnswersLost, "duplicated": c.Duplicated, "delayed": c.Delayed,
		"streams cut": c.StreamsCut})
	return all
}
