package conformance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"kahuna/client"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
	"kahuna/tests/checker"
	"kahuna/tests/framework"
)

const watchCount = 200

func TestManyWatches(t *testing.T) {
	longtest.SkipIfQuick(t)
	longtest.SkipIfShort(t)
	t.Parallel()
	c := startCluster(t, program)
	plan{setup: c.killFreezeSplit, run: manyWatches}.execute(t, withoutSmall(startAgents(t)))
}

func TestManyWatchesOnThePreviousRelease(t *testing.T) {
	longtest.Need(t, "git")
	t.Parallel()
	previous, err := framework.BuildPrevious(root, t.TempDir())
	if errors.Is(err, framework.ErrNoCommit) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	c := startCluster(t, previous)
	plan{setup: c.killFreezeSplit, run: manyWatches}.execute(t, withoutSmall(startAgents(t)))
}

// keptWatch checks that a watch stays in the server after its page.
func keptWatch(s *scenario) {
	const commits = 20
	c, p := s.connectByProxy()
	var adds, reads atomic.Int64
	p.setFilter(func(c command) bool {
		if c.args[0] == "KWATCH" && c.args[1] == "ADD" {
			adds.Add(1)
		}
		if c.args[0] == "KWATCH" && c.args[1] == "READ" {
			reads.Add(1)
		}
		return true
	})
	prefix, since := s.name(""), s.operator.do("TIMESTAMP").Int
	watch := s.do(request{Op: "watch", On: c, Name: prefix, Since: since}).ID
	pull := s.agent.start(request{Op: "pull", On: watch, Count: commits})
	for i := range int64(commits) { // Each commit has a page of its own.
		s.until("the client reads again", func() bool { return reads.Load() > i })
		s.operator.do("KSET", prefix+"key", fmt.Sprint(i))
	}
	if got, want := s.await(pull, "").Value, strings.Join(s.commitsSince(prefix, since), "\n"); got != want {
		s.Fatalf("the watch reported\n%s\nwant\n%s", got, want)
	}
	if adds.Load() > commits/2 { // A consumer that the machine delays is added again.
		s.stalled("%d commits took %d ADDs", commits, adds.Load())
	}
}

// stalledConsumer checks that the server soon has no watch for a consumer that stalls, that another watch goes on
// meanwhile, and that neither misses a commit.
func stalledConsumer(s *scenario) {
	const commits = 30
	c, p := s.connectByProxy()
	prefix, since := s.name(""), s.operator.do("TIMESTAMP").Int
	stalled := s.do(request{Op: "watch", On: c, Name: prefix, Since: since}).ID
	other := s.do(request{Op: "watch", On: c, Name: prefix, Since: since}).ID
	first := s.agent.start(request{Op: "pull", On: stalled, Count: 1})
	all := s.agent.start(request{Op: "pull", On: other, Count: commits + 1})
	s.awaitWatches(p, 2)
	for i := range commits {
		s.operator.do("KSET", prefix+"key", fmt.Sprint(i))
	}
	s.await(first, "")
	s.awaitWatches(p, 1)
	s.operator.do("KSET", prefix+"key", "last")
	want := s.commitsSince(prefix, since)
	if got := s.await(all, "").Value; got != strings.Join(want, "\n") {
		s.Fatalf("the other watch reported\n%s\nwant\n%s", got, strings.Join(want, "\n"))
	}
	s.expect(request{Op: "pull", On: stalled, Count: commits}, strings.Join(want[1:], "\n"))
	s.awaitWatches(p, 0)
}

// awaitWatches waits until the connections of a proxy have a number of watches.
func (s *scenario) awaitWatches(p *proxy, want int) {
	s.Helper()
	s.until(fmt.Sprintf("the server has %d watches of the client", want), func() bool {
		total, ours, list := 0, p.localAddrs(), clientList(s.addrs[0])
		for line := range strings.Lines(list) {
			var watches int
			_, rest, _ := strings.Cut(line, " kwatch=")
			fmt.Sscan(rest, &watches)
			if slices.ContainsFunc(ours, func(addr string) bool { return strings.Contains(line, " addr="+addr+" ") }) {
				total += watches
			}
		}
		return list != "" && total == want
	})
}

// killFreezeSplit kills the node of the watches, and freezes the one to which they have moved. Both lead at the time.
func (c *cluster) killFreezeSplit() ([]string, []func()) {
	first := c.leader()
	second := (first + 1) % 3
	o := newOperator(c.t, client.Options{Addrs: c.from(first + 2)})
	freeze := func() {
		c.start(first)
		c.awaitHealthy()
		o.do("PARTITION", "LEADER", "1", fmt.Sprint("n", second))
		c.servers[second].Signal(syscall.SIGSTOP)
	}
	split := func() {
		c.servers[second].Signal(syscall.SIGCONT)
		c.awaitHealthy()
		o.do("PARTITION", "SPLIT", "1")
	}
	return c.from(first), []func(){c.servers[first].Kill, freeze, split}
}

// manyWatches changes the keys of all watches just before and after each fault.
func manyWatches(s *scenario) {
	s.operator = newOperator(s.T, client.Options{Addrs: s.addrs[2:]})
	user := s.name("user")
	s.operator.do("ACL", "SETUSER", user, "on", ">secret", "+kchanges", "~*")
	for _, addr := range s.addrs {
		node := newOperator(s.T, client.Options{Addrs: []string{addr}})
		s.until("the node has the user", func() bool { return !node.do("ACL", "GETUSER", user).Nil() })
	}
	c := s.connectWith(request{Addrs: s.addrs, User: user, Password: "secret"})
	prefix := func(i int) string { return s.name(fmt.Sprint(i, "/")) }
	since := s.operator.do("TIMESTAMP").Int
	var watches [watchCount]int
	var lines [watchCount][]string
	for i := range watches {
		watches[i] = s.do(request{Op: "watch", On: c, Name: prefix(i), Since: since}).ID
	}
	var names []string
	write := func() {
		name := fmt.Sprint("key", len(names))
		names = append(names, name)
		var writes [][]string
		for i := range watches {
			writes = append(writes, []string{"KSET", prefix(i) + name, name, "NX"})
		}
		s.operator.pipeline(writes...)
	}
	for range s.barriers {
		var pulls []*call
		for _, watch := range watches {
			pulls = append(pulls, s.agent.start(request{Op: "pull", On: watch, Count: 2}))
		}
		s.awaitSharedWatches(user)
		write()
		s.step()
		write()
		for i, pull := range pulls {
			lines[i] = append(lines[i], strings.Split(s.await(pull, "").Value, "\n")...)
		}
	}
	for i := range watches {
		if found := s.checkFeed(prefix(i), names, since, lines[i]); len(found) > 0 {
			s.Fatalf("watch %d: %q", i, found)
		}
	}
}

// awaitSharedWatches waits until one connection of a user has all watches.
func (s *scenario) awaitSharedWatches(user string) {
	s.until("one connection has all watches", func() bool {
		for _, addr := range s.addrs {
			for line := range strings.Lines(clientList(addr)) {
				if strings.Contains(line, " user="+user+" ") && strings.HasSuffix(line, fmt.Sprintf(" kwatch=%d\n", watchCount)) {
					return true
				}
			}
		}
		return false
	})
}

// clientList returns the clients of a node, or "" if it is down or frozen.
func clientList(addr string) string {
	c := client.New(client.Options{Addrs: []string{addr}})
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	list, _ := c.Do(ctx, "CLIENT", "LIST")
	return list.Text
}

// checkFeed compares the commits that a watch has reported with the stored keys, each of which was written once.
func (s *scenario) checkFeed(prefix string, names []string, since int64, lines []string) []string {
	page := checker.Page{Since: op.Timestamp(since), Next: op.MaxTimestamp}
	for _, line := range lines {
		var timestamp op.Timestamp
		fmt.Sscan(line, &timestamp)
		for _, change := range strings.Fields(line)[1:] {
			key, value, _ := strings.Cut(change, "=")
			page.Changes = append(page.Changes, op.Item{TS: timestamp, Key: []byte(key), Value: []byte(value)})
		}
	}
	var reads [][]string
	for _, name := range names {
		reads = append(reads, []string{"KGET", prefix + name, "META"})
	}
	versions := map[string][]op.Item{}
	for i, key := range s.operator.pipeline(reads...) {
		versions[prefix+names[i]] = []op.Item{{TS: op.Timestamp(key.Field("timestamp").Int), Value: []byte(key.Field("value").Text)}}
	}
	return checker.Feed([]checker.Page{{Next: page.Since}, page}, versions)
}
