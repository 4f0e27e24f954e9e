package tso_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/clock/clocktest"
	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/logtest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup/simnet"
)

// world is a cluster whose wall clocks can be set, and which checks each timestamp against the earlier ones.
type world struct {
	*clustertest.Cluster
	t      *testing.T
	clocks []*clocktest.Skewed
	log    logtest.Buffer

	last op.Timestamp
	// aheadMin is the smallest lead over real time with which a key can have got its expiry time. A later
	// timestamp with a greater lead would expire that key early.
	aheadMin time.Duration
}

type layout struct {
	nodes, partitions int
	version           op.ClusterVersion
}

func inWorld(t *testing.T, l layout, test func(w *world)) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		w := &world{Cluster: clustertest.New(t, dir, l.nodes, l.partitions, 1), t: t, aheadMin: time.Hour}
		defer w.Close()
		for range l.nodes {
			w.clocks = append(w.clocks, clustertest.Clock())
		}
		w.Version = l.version
		w.Tune = func(i int, cfg *node.Config) {
			cfg.Clock, cfg.Logger = w.clocks[i], zerolog.New(&w.log).Level(zerolog.InfoLevel)
		}
		w.OpenAll()
		w.Wait(func() error {
			if voters := w.Nodes[0].Router().State().MetaVoters; len(voters) != l.nodes {
				return fmt.Errorf("voters: %v", voters)
			}
			return nil
		})
		w.awaitReady()
		test(w)
	})
}

// awaitReady waits until the cluster has all its replicas and witnesses.
func (w *world) awaitReady() {
	w.WaitPlaced()
	w.Wait(func() error {
		for i, n := range w.Nodes {
			if n != nil && w.Version >= op.V3 && !n.TSO().WitnessComplete() {
				return fmt.Errorf("the witness of node %d is not complete", i)
			}
		}
		return nil
	})
}

func (w *world) setClocks(offset time.Duration) {
	for _, c := range w.clocks {
		c.Set(clustertest.Epoch + offset)
	}
}

func (w *world) leader() int { return w.AwaitLeader(fsm.Meta) }

// follower returns a running node that does not lead the meta group.
func (w *world) follower() int {
	for i := w.leader() + 1; ; i++ {
		if w.Nodes[i%len(w.Nodes)] != nil {
			return i % len(w.Nodes)
		}
	}
}

func (w *world) crash(i int) {
	w.Nodes[i].TSO().ForgetWitness()
	w.Stop(i)
}

// all stops all nodes with stop, and starts them again.
func (w *world) all(stop func(int)) {
	for i := range w.Nodes {
		stop(i)
	}
	for i := range w.Nodes {
		w.Open(i)
	}
}

func (w *world) transferTo(to int) {
	w.Wait(func() error {
		if w.Leader(fsm.Meta) == to {
			return nil
		}
		return errors.Join(errors.New("another node leads"), w.Nodes[to].Operator().Lead(w.t.Context(), fsm.Meta, w.Nodes[to].Stats().NodeID))
	})
}

// check takes a timestamp, and fails if it is not above the last one or would expire a key early. It
// returns the timestamp's lead over real time.
func (w *world) check(take func() op.Timestamp) (ahead time.Duration) {
	w.t.Helper()
	lead := func(ts op.Timestamp, at time.Time) time.Duration {
		return time.UnixMilli(ts.UnixMilli()).Sub(at.Add(clustertest.Epoch))
	}
	began := time.Now()
	ts := take()
	if ts <= w.last {
		w.t.Fatalf("timestamp %d after %d", ts, w.last)
	}
	ahead = lead(ts, time.Now())
	if early := ahead - w.aheadMin; early > 2*time.Millisecond { // Timestamps are rounded to milliseconds.
		w.t.Fatalf("a key would expire %v early", early)
	}
	w.last, w.aheadMin = ts, min(w.aheadMin, lead(ts, began))
	return ahead
}

// now checks a timestamp from node i.
func (w *world) now(i int) (ahead time.Duration) {
	w.t.Helper()
	return w.check(func() (ts op.Timestamp) {
		w.Wait(func() (err error) {
			ts, err = w.Nodes[i].Router().Now(w.t.Context(), 1)
			return err
		})
		return ts
	})
}

// write checks the timestamp of a write on node i.
func (w *world) write(i int) {
	w.t.Helper()
	w.check(func() op.Timestamp {
		w.Do(i, &op.Set{Key: []byte("k"), Value: []byte("v")})
		return w.Do(i, &op.Get{Key: []byte("k")})[0].TS
	})
}

// expectOffset fails unless cluster time is ahead of real time by about want.
func (w *world) expectOffset(want time.Duration) {
	w.t.Helper()
	if ahead := w.now(w.follower()); (ahead - want).Abs() > 250*time.Millisecond {
		w.t.Fatalf("cluster time is %v ahead of real time, want %v", ahead, want)
	}
}

// No change of leader moves cluster time, and only one without witnesses waits for the bound.
func TestLeaderChangesKeepRealTime(t *testing.T) {
	longtest.SkipIfShort(t)
	crashLeader := func(w *world) {
		leader := w.leader()
		w.crash(leader)
		w.now(w.follower())
		w.Open(leader)
	}
	const election = 600 * time.Millisecond
	for name, tc := range map[string]struct {
		layout
		change  func(*world)
		takeMax time.Duration
	}{
		"transfer":                {layout{3, 2, op.Newest}, func(w *world) { w.transferTo(w.follower()) }, 100 * time.Millisecond},
		"crash":                   {layout{3, 1, op.Newest}, crashLeader, election},
		"restart of all nodes":    {layout{3, 1, op.Newest}, func(w *world) { w.all(w.Stop) }, 1400 * time.Millisecond},
		"crash of all nodes":      {layout{3, 1, op.Newest}, func(w *world) { w.all(w.crash) }, 3200 * time.Millisecond},
		"restart of the one node": {layout{1, 1, op.Newest}, func(w *world) { w.all(w.Stop) }, 300 * time.Millisecond},
		"crash of the one node":   {layout{1, 1, op.Newest}, func(w *world) { w.all(w.crash) }, 1200 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, tc.layout, func(w *world) {
				for range 2 {
					w.write(w.leader())
					began := time.Now()
					tc.change(w)
					w.now(w.leader())
					if took := time.Since(began); took > tc.takeMax {
						w.t.Errorf("there were no timestamps for %v, want at most %v", took, tc.takeMax)
					}
					w.awaitReady()
					w.expectOffset(0)
				}
			})
		})
	}
}

// While the wall clocks are an hour back, only the witnesses keep a new leader above the last timestamp.
// Each case takes that timestamp on another path.
func TestWitnessesKnowEveryPath(t *testing.T) {
	longtest.SkipIfShort(t)
	for name, tc := range map[string]struct {
		layout
		latency time.Duration
		take    func(*world)
	}{
		"leader":         {layout{3, 2, op.Newest}, 0, func(w *world) { w.now(w.leader()) }},
		"voter":          {layout{3, 2, op.Newest}, 0, func(w *world) { w.now(w.follower()) }},
		"distant caller": {layout{5, 2, op.Newest}, 5 * time.Millisecond, func(w *world) { w.now(w.follower()) }},
		"fast path": {layout{3, 1, op.Newest}, 0, func(w *world) {
			w.Wait(func() error {
				if !w.Nodes[w.leader()].TSO().FastPathEnabled(1) {
					return errors.New("the fast path is off")
				}
				return nil
			})
			w.write(w.leader())
		}},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, tc.layout, func(w *world) {
				w.Net.SetFaults(simnet.Faults{Latency: tc.latency})
				if caller := w.follower(); tc.latency > 0 { // A restarted node has seen no short round trips.
					w.Stop(caller)
					w.Open(caller)
					w.WaitReady(caller)
					w.awaitReady()
				}
				w.setClocks(-time.Hour)
				for range 10 {
					time.Sleep(7 * time.Millisecond)
					tc.take(w)
				}
				w.crash(w.leader())
				w.now(w.leader())
			})
		})
	}
}

// A voter that crashed has forgotten what it witnessed, so the next leader must not count it.
func TestCrashedWitnessDoesNotCount(t *testing.T) {
	inWorld(t, layout{3, 2, op.Newest}, func(w *world) {
		w.setClocks(-time.Hour)
		leader, witness := w.leader(), w.follower()
		w.Net.Isolate(clustertest.Address(3 - leader - witness))
		time.Sleep(50 * time.Millisecond)
		w.now(witness)
		w.crash(leader)
		w.crash(witness)
		w.Net.Heal()
		w.Open(witness)
		w.now(w.leader())
	})
}

// Cluster time follows a step of all wall clocks in both directions, under the same leader.
func TestTimeFollowsAllClocks(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		inWorld(t, layout{nodes, 1, op.Newest}, func(w *world) {
			term := func() uint64 { return w.Nodes[0].Replica(fsm.Meta).Group().Status().Term }
			before := term()
			w.setClocks(-5 * time.Second)
			for range 12 {
				time.Sleep(time.Second)
				w.now(0)
			}
			w.expectOffset(-5 * time.Second)

			// A suspend looks the same: the wall clocks have advanced and the monotonic ones have not.
			w.setClocks(time.Hour)
			w.aheadMin = time.Hour
			w.expectOffset(time.Hour)
			if term() != before {
				w.t.Errorf("the term has changed from %d to %d", before, term())
			}
		})
	}
}

// A cluster that is ahead converges through restarts and elections, and each node reports its offset.
func TestClusterThatIsAheadConverges(t *testing.T) {
	inWorld(t, layout{3, 1, op.V2}, func(w *world) {
		w.setClocks(8 * time.Second)
		w.expectOffset(8 * time.Second)
		w.setClocks(0)
		w.all(w.crash)
		ahead := w.now(w.leader())
		time.Sleep(100 * time.Millisecond)
		for i, n := range w.Nodes {
			if offset, ok := n.TSO().Offset(); !ok || (offset-ahead).Abs() > 250*time.Millisecond || offset < time.Second {
				w.t.Errorf("node %d reports an offset of %v (%v), want about %v", i, offset, ok, ahead)
			}
		}
		w.Finalize()
		for range 4 {
			time.Sleep(4 * time.Second)
			w.now(w.leader())
			w.transferTo(w.follower())
		}
		w.expectOffset(0)
	})
}

// One wrong clock changes nothing: not on the leader, not on its successor, and not if the successor
// reaches only one other node.
func TestWrongClockIsOutvoted(t *testing.T) {
	inWorld(t, layout{3, 2, op.Newest}, func(w *world) {
		for _, wrong := range []time.Duration{5 * time.Hour, -5 * time.Hour, time.Second} {
			w.setClocks(0)
			node := w.leader()
			w.clocks[node].Set(clustertest.Epoch + wrong)
			w.expectOffset(0)
			time.Sleep(1500 * time.Millisecond)
			w.expectOffset(0)

			other := w.follower()
			w.transferTo(other)
			w.expectOffset(0)
			w.crash(other)
			w.expectOffset(0)
			w.Open(other)
			w.awaitReady()
			w.transferTo(node)
			w.expectOffset(0)
		}
	})
}

// Time goes on while all nodes are down.
func TestTimePassesDuringOutage(t *testing.T) {
	inWorld(t, layout{3, 1, op.Newest}, func(w *world) {
		w.now(0)
		for i := range w.Nodes {
			w.Stop(i)
		}
		time.Sleep(time.Hour)
		for i := range w.Nodes {
			w.Open(i)
		}
		w.expectOffset(0)
		w.expectLog("ahead of the last stored timestamp", 1)
	})
}

func (w *world) expectLog(message string, want int) {
	w.t.Helper()
	if got := strings.Count(w.log.String(), message); got != want {
		w.t.Errorf("%q was logged %d times, want %d", message, got, want)
	}
}

// expectAhead fails unless each node finds cluster time ahead of the majority by about want, and knows real time.
func (w *world) expectAhead(want time.Duration) {
	w.t.Helper()
	for i, n := range w.Nodes {
		ahead, wall := n.TSO().Ahead()
		wrongWall := want > 0 && wall.Sub(time.Now().Add(clustertest.Epoch)).Abs() > 100*time.Millisecond
		if (ahead-want).Abs() > want/100 || wrongWall {
			w.t.Errorf("node %d finds cluster time %v ahead of %v, want %v", i, ahead, wall, want)
		}
	}
}

// Every node knows whether cluster time is ahead of the majority, whatever its own clock shows.
func TestNodesKnowWhenClusterTimeIsAhead(t *testing.T) {
	inWorld(t, layout{3, 1, op.Newest}, func(w *world) {
		wrong := w.follower()
		w.clocks[wrong].Set(clustertest.Epoch - time.Hour)
		time.Sleep(1100 * time.Millisecond)
		w.expectAhead(0)
		w.expectLog("this node's wall clock differs", 1)

		w.setClocks(time.Hour)
		w.expectOffset(time.Hour)
		w.expectLog("cluster time follows them", 1)
		time.Sleep(100 * time.Millisecond)
		w.expectAhead(0)

		w.setClocks(0)
		w.expectAhead(time.Hour)
		w.clocks[wrong].Set(clustertest.Epoch + time.Hour)
		time.Sleep(4 * time.Second)
		w.expectAhead(time.Hour)
		w.expectLog("ahead of the wall clocks", 3)

		// A node knows it before it hears from the leader.
		w.setClocks(0)
		w.all(w.crash)
		w.expectAhead(time.Hour)
		w.now(0)
		w.expectLog("ahead of the last stored timestamp", 0)
	})
}

// A step of all clocks is noticed soon, although the oracle ignores the steps of a clock that was outvoted.
func TestStepAfterOutvotedClock(t *testing.T) {
	inWorld(t, layout{3, 1, op.Newest}, func(w *world) {
		w.clocks[w.leader()].Set(clustertest.Epoch + time.Hour)
		w.expectOffset(0)
		w.setClocks(0)
		time.Sleep(1100 * time.Millisecond)
		w.setClocks(time.Minute)
		w.aheadMin = time.Minute
		w.expectOffset(time.Minute)
	})
}

// Neither the bound nor the reservation costs a round trip after a pause. A request can queue behind one
// of the node's background work, so the test judges the fastest.
func TestTimestampAfterPauseNeedsOneRoundTrip(t *testing.T) {
	distant(t, func(t *testing.T, c *clustertest.Cluster, _, caller int) {
		fastestTimestamp(t, c.Nodes[caller])
		fastest := time.Hour
		for try := 0; try < 20 && fastest > distantRoundTrip*5/4; try++ {
			time.Sleep(3370 * time.Millisecond)
			began := time.Now()
			clustertest.Now(t, c.Nodes[caller])
			fastest = min(fastest, time.Since(began))
		}
		if fastest > distantRoundTrip*5/4 {
			t.Errorf("a timestamp takes %v, want about %v", fastest, distantRoundTrip)
		}
	})
}
