package conformance

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"kahuna/client"
	"kahuna/internal/base/testutil/longtest"
)

// renewedTTL gives a holder 9 s for a renewal. An election can take 2, and the rest is for a starved machine.
const renewedTTL = client.TTLDefault

// suite is a cluster with its agents, which increment the counter until the test ends.
type suite struct {
	*cluster
	agents []*agent
	crowd  *crowd
}

func startSuite(t *testing.T) suite {
	longtest.SkipIfShort(t)
	if longtest.Full() { // The packages build while the cluster starts.
		go pythons()
		go nodes()
		go javas()
	}
	k := suite{cluster: startCluster(t, program), agents: startAgents(t)}
	k.crowd = startCrowd(t, k.cluster, k.agents)
	k.crowd.awaitProgress(k.agents)
	return k
}

// runAlone runs a plan whose fault affects all agents, and waits until they make progress again.
func (k suite) runAlone(name string, p plan) {
	k.t.Run(name, func(t *testing.T) { p.execute(t, k.agents) })
	k.crowd.awaitProgress(k.agents)
}

func TestConformance(t *testing.T) {
	t.Parallel()
	k := startSuite(t)
	plain := func(run func(*scenario)) plan {
		return plan{ttl: renewedTTL, setup: func() ([]string, []func()) { return k.addrs, nil }, run: run}
	}
	needEveryFeature := []string{"SlowWatch", "Election", "KeptWatch", "StalledConsumer", "Adoption", "StuckRenewal"}
	var running sync.WaitGroup
	// The scenarios of a group run one after the other. All but those of the first mostly wait.
	groups := [][]struct {
		name string
		run  func(*scenario)
	}{
		{{"LockModes", lockModes}, {"LargeNumbers", largeNumbers}, {"SlowWatch", slowWatch}, {"LostReplies", lostReplies}, {"ErrorReplies", errorReplies}},
		{{"LossAtRelease", lossAtRelease}, {"RepeatedRelease", repeatedRelease}, {"SharedElection", sharedElection}},
		{{"LongWait", longWait}, {"Election", election}, {"KeptWatch", keptWatch}, {"StalledConsumer", stalledConsumer}},
		{{"Leases", leases}, {"Adoption", adoption}, {"CancelledWait", cancelledWait}},
		{{"DelayedRelease", delayedRelease}},
		{{"CutOff", cutOff}},
		{{"ReleaseAfterAdoption", releaseAfterAdoption}},
		{{"ElectionOnLease", electionOnLease}, {"EndOfElectionLease", endOfElectionLease}, {"FailedElectionWrites", failedElectionWrites}},
		{{"UnansweredChecks", unansweredChecks}},
		{{"DelayedReplies", delayedReplies}},
		{{"ForgetfulBalancer", forgetfulBalancer}},
		{{"StuckRenewal", stuckRenewal}},
		{{"ManyHolds", manyHolds}},
	}
	for _, group := range longtest.Pick(groups[:1], groups) {
		running.Go(func() {
			for _, s := range group {
				agents := k.agents
				if slices.Contains(needEveryFeature, s.name) {
					agents = withoutSmall(agents)
				}
				t.Run(s.name, func(t *testing.T) { plain(s.run).execute(t, agents) })
			}
		})
	}
	running.Wait()

	if !longtest.Quick() {
		k.runAlone("HolderPaused", plan{2 * time.Second, k.pause(k.agents), pausedHolder})
		k.runAlone("ClientsMax", plan{renewedTTL, k.limitClients, renewAtLimit})
	}
	k.crowd.check()
}

// Most of these scenarios wait for a whole TTL, so they run beside the others on a second cluster.
func TestConformanceWhileNodesFail(t *testing.T) {
	longtest.SkipIfQuick(t)
	t.Parallel()
	k := startSuite(t)
	k.runAlone("LeaderKilled", plan{renewedTTL, k.killLeader, survive})
	suite{k.cluster, withoutSmall(k.agents), k.crowd}.runAlone("Transfers", plan{renewedTTL, k.killLeader, transfers})
	k.runAlone("LeaderFrozen", plan{renewedTTL, k.freezeLeader, survive})
	k.runAlone("RollingRestart", plan{renewedTTL, k.restartAll, survive})
	k.crowd.check()
}

// pause returns the setup of a plan whose steps pause and resume the agents.
func (c *cluster) pause(agents []*agent) func() ([]string, []func()) {
	signal := func(s syscall.Signal) func() {
		return func() {
			for _, a := range agents {
				a.process.Signal(s)
			}
		}
	}
	return func() ([]string, []func()) {
		return c.addrs, []func(){signal(syscall.SIGSTOP), signal(syscall.SIGCONT)}
	}
}

func (c *cluster) killLeader() ([]string, []func()) {
	leader := c.leader()
	return c.from(leader), []func(){c.servers[leader].Kill, func() { c.start(leader) }, c.awaitHealthy}
}

func (c *cluster) freezeLeader() ([]string, []func()) {
	leader := c.leader()
	freeze := func() { c.servers[leader].Signal(syscall.SIGSTOP) }
	thaw := func() { c.servers[leader].Signal(syscall.SIGCONT) }
	return c.from(leader), []func(){freeze, thaw, c.awaitHealthy}
}

func (c *cluster) restartAll() ([]string, []func()) {
	return c.addrs, []func(){func() {
		for i, s := range c.servers {
			if _, err := s.Stop(); err != nil {
				c.t.Error(err)
			}
			c.start(i)
			c.awaitHealthy()
		}
	}}
}

// limitClients makes all nodes refuse new connections, as if waiters had taken them all.
func (c *cluster) limitClients() ([]string, []func()) {
	var operators []*operator
	for _, addr := range c.addrs {
		operators = append(operators, newOperator(c.t, client.Options{Addrs: []string{addr}}))
	}
	limit := func() {
		for _, o := range operators {
			o.do("CONFIG", "SET", "maxclients", "1")
		}
	}
	restore := func() {
		var stats string
		for _, o := range operators {
			o.do("CONFIG", "SET", "maxclients", "1000")
			stats += o.do("INFO", "stats").Text
		}
		if !regexp.MustCompile(`rejected_connections:[1-9]`).MatchString(stats) {
			c.t.Error("no node has refused a connection")
		}
	}
	return c.addrs, []func(){limit, restore}
}

// survive checks that everything that a client keeps or awaits outlasts the failure of its node.
func survive(s *scenario) {
	c, ttl := s.connect(s.addrs...), s.ttl.Milliseconds()
	lock, busy, election, prefix := s.name("lock"), s.name("busy"), s.name("election"), s.name("watched/")
	behindBalancer := s.name("behind the balancer")
	hold := s.do(request{Op: "lock", On: c, Name: lock, TTL: ttl})
	lease := s.do(request{Op: "lease", On: c, TTL: ttl})
	leadership := s.do(request{Op: "campaign", On: c, Name: election, Value: "leader", TTL: ttl})
	next := request{Op: "next", On: c, Name: s.name("sequence")}
	s.expect(next, "1")

	s.operator.do("LOCK", busy, "operator", fmt.Sprint(longTTL))
	waiter := s.agent.start(request{Op: "lock", On: c, Name: busy, TTL: longTTL, Wait: forever})
	balanced, balancer := s.connectByProxy()
	s.operator.do("LOCK", behindBalancer, "operator", fmt.Sprint(longTTL))
	balancedWaiter := s.agent.start(request{Op: "lock", On: balanced, Name: behindBalancer, TTL: longTTL, Wait: forever})
	checkWatch := s.watchTwoCommits(c, prefix)
	s.operator.do("KSET", prefix+"before", "1", "NX")
	s.awaitWaiters(busy, 1)
	s.awaitWaiters(behindBalancer, 1)
	balancer.redirect(s.addrs[1])

	began := time.Now()
	s.step() // injects the fault
	s.expect(next, "2")
	s.operator.do("KSET", prefix+"after", "2", "NX")
	s.operator.do("UNLOCK", busy, "operator")
	s.expectHolders(busy, s.await(waiter, "").Value)
	s.operator.do("UNLOCK", behindBalancer, "operator")
	s.expectHolders(behindBalancer, s.await(balancedWaiter, "").Value)
	checkWatch()

	time.Sleep(time.Until(began.Add(s.ttl))) // only what was renewed since is still valid
	s.expectHeld(lock, hold)
	s.expectHeld(election, leadership)
	s.expectValid(lease, func() bool { return !s.operator.do("LEASE", "INFO", lease.Value).Nil() })
}

// watchTwoCommits begins to follow a prefix, and returns the check that the client has seen the keys "before" and "after".
func (s *scenario) watchTwoCommits(c int, prefix string) (check func()) {
	if s.agent.small {
		mirror := s.do(request{Op: "mirror", On: c, Name: prefix}).ID
		return func() { s.awaitMirror(mirror, "after=2 before=1") }
	}
	since := s.operator.do("TIMESTAMP").Int
	watch := s.agent.start(request{Op: "pull", On: s.do(request{Op: "watch", On: c, Name: prefix, Since: since}).ID, Count: 2})
	return func() {
		if got, want := s.await(watch, "").Value, strings.Join(s.commitsSince(prefix, since), "\n"); got != want {
			s.Fatalf("the watch reported %q, want %q", got, want)
		}
	}
}

// renewAtLimit checks that a holder can renew and release while its own waiters get no connection.
func renewAtLimit(s *scenario) {
	c := s.connect(s.addrs...)
	lock := request{Op: "lock", On: c, Name: s.name("lock"), TTL: s.ttl.Milliseconds(), Wait: forever}
	hold := s.do(lock)
	s.step() // lowers the limit
	for range 4 {
		s.agent.start(lock)
	}
	time.Sleep(s.ttl)
	s.expectValid(hold, func() bool { return true })
	s.do(request{Op: "release", On: hold.ID})
}
