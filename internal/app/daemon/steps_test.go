package daemon

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"kahuna/internal/app/config"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/raftgroup/simnet"
	"kahuna/tests/checker"
)

// onLayouts runs a test on three nodes with one and with four partitions. Node 0 leads the first
// partition.
func onLayouts(t *testing.T, test func(s *simulated)) {
	for _, partitions := range []int{1, 4} {
		t.Run(fmt.Sprint(partitions, " partitions"), func(t *testing.T) {
			if partitions == 1 {
				longtest.SkipIfQuick(t)
			}
			cfg := config.Default()
			cfg.Partitions = partitions
			simulate(t, cfg, 3, func(s *simulated) {
				s.lead(1, 0)
				test(s)
			})
		})
	}
}

// loadScript returns the start of an EVALSHA command for a script.
func (c *pipeClient) loadScript(body string) string {
	return "EVALSHA " + c.do(`SCRIPT LOAD "`+body+`"`).Text
}

// The parts share their clusters, which cost more to start than to test.
func TestPipelinedTransactions(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	onLayouts(t, func(s *simulated) {
		testSharedCommits(s)
		testSameAsSeparateCommands(s)
		testPipelinedPreconditions(s)
		testExpiryOfEarlierStep(s)
		testOrderOfEvents(s) // It enables notifications, so it comes after the tests that need none.
		testWritesWithoutEvents(s)
		testEventsAmongJoinedWrites(s)
	})
}

// logEntries returns the number of entries that the data partitions have proposed.
func (s *simulated) logEntries() (sum uint64) {
	for _, n := range s.Nodes[:3] {
		for _, r := range n.Router().State().Ranges {
			_, _, entries := n.Replica(r.ID).Stats()
			sum += entries
		}
	}
	return sum
}

// No key occurs twice, so that no conflict makes the groups smaller.
func testSharedCommits(s *simulated) {
	const calls = 100
	for node := range 2 {
		c := s.dial(node)
		incr := c.loadScript("return redis.call('incr', KEYS[1])") + " 1 "
		for _, form := range []string{incr + "a@", "MULTI; INCR b@; EXEC", incr + "c@; GET d@; INCR e@"} {
			var pipeline []string
			for i := range calls {
				pipeline = append(pipeline, strings.Split(strings.ReplaceAll(form, "@", fmt.Sprint("#.", i)), "; ")...)
			}
			before := s.logEntries()
			c.want(1, pipeline...)
			entries := s.logEntries() - before
			if entries == 0 || entries >= calls {
				s.t.Errorf("node %d: %d calls of %q needed %d log entries", node, calls, form, entries)
			}
		}
		c.Close()
	}
}

// Writes under a lock and on a lease share commits. They end with the lock and with the lease.
func testPipelinedPreconditions(s *simulated) {
	const calls = 100
	for node := range 2 {
		c := s.dial(node)
		lease, token := plain(c.do("LEASE GRANT 600000")), plain(c.do("LOCK fence# me 600000"))
		var writes, keys []string
		for i := range calls {
			keys = append(keys, fmt.Sprint("leased#.", i/2))
			writes = append(writes, "KSET "+keys[i]+" v LEASE "+lease+" IFHELD fence# "+token)
		}
		before := s.logEntries()
		c.want(2, writes...)
		if entries := s.logEntries() - before; entries >= calls {
			s.t.Errorf("node %d: %d writes with preconditions needed %d log entries", node, calls, entries)
		}
		c.want("nil", "UNLOCK fence# me", writes[0], writes[1], writes[2], writes[3])
		c.want(calls, "EXISTS "+strings.Join(keys, " "))
		c.want(0, "LEASE REVOKE "+lease, "EXISTS "+strings.Join(keys, " "))
		c.Close()
	}
}

func testOrderOfEvents(s *simulated) {
	c, subscriber := s.dial(1), s.dial(2)
	defer c.Close()
	defer subscriber.Close()
	both := c.loadScript("redis.call('incr', KEYS[1]) return redis.call('incr', KEYS[2])") + " 2 "
	c.do("CONFIG SET notify-keyspace-events E$")
	subscriber.do("SUBSCRIBE __keyevent@0__:incrby")
	c.do(both+"{t}a {t}b", "INCR {t}c", both+"{t}b {t}a", "MULTI", "INCR {t}c", "INCR {t}a", "EXEC")
	_ = subscriber.SetReadDeadline(time.Now().Add(time.Minute))
	const want = "abcbaca"
	got := ""
	for range want {
		message, err := resp.ReadReply(subscriber.in)
		if err != nil {
			s.t.Fatalf("after the events of %q: %v", got, err)
		}
		got += strings.TrimPrefix(message.Parts[2].Text, "{t}")
	}
	if got != want {
		s.t.Errorf("the events are in the order %s, want %s", got, want)
	}
}

// Writes share commits unless they cause an event, even if another outcome would have caused one.
func testWritesWithoutEvents(s *simulated) {
	const calls = 60
	c := s.dial(1)
	defer c.Close()
	incr := c.loadScript("return redis.call('incr', KEYS[1])") + " 1 "
	for _, test := range [][2]string{
		{"Egx", "INCR f@"}, {"Egx", "HSET g@ a 1 b 2 c 3; HDEL g@ a"}, {"Egx", incr + "h@"}, {"Egx", "MULTI; INCR i@; EXEC"},
		{"En", "HDEL g@ b"}, {"Ex", "DEL f@"}, {"KEA", "SEQNEXT j@"},
	} {
		c.do("CONFIG SET notify-keyspace-events " + test[0])
		var pipeline []string
		for i := range calls {
			pipeline = append(pipeline, strings.Split(strings.ReplaceAll(test[1], "@", fmt.Sprint("#.", i)), "; ")...)
		}
		before := s.logEntries()
		c.want(1, pipeline...)
		if entries := s.logEntries() - before; entries >= calls/2 {
			s.t.Errorf("with %s, %d calls of %q needed %d log entries", test[0], calls, test[1], entries)
		}
	}
}

// The events of a pipeline keep their order if the writes between them are joined.
func testEventsAmongJoinedWrites(s *simulated) {
	const events = 24
	c, subscriber := s.dial(1), s.dial(2)
	defer c.Close()
	defer subscriber.Close()
	c.do("CONFIG SET notify-keyspace-events Egx")
	subscriber.do("SUBSCRIBE __keyevent@0__:del")
	forms := []string{"DEL @", "HDEL @ f", c.loadScript("return redis.call('del', KEYS[1])") + " 1 @"}
	var creations, pipeline, want, got []string
	for i := range events {
		key := fmt.Sprint("doomed.", i)
		creations, want = append(creations, "HSET "+key+" f v"), append(want, key)
		for k := range 8 * (i % 2) {
			pipeline = append(pipeline, fmt.Sprint("INCR between.", i, ".", k))
		}
		pipeline = append(pipeline, strings.ReplaceAll(forms[i/8], "@", key))
	}
	c.want(1, creations...)
	c.want(1, pipeline...)
	_ = subscriber.SetReadDeadline(time.Now().Add(time.Minute))
	for range want {
		message, err := resp.ReadReply(subscriber.in)
		if err != nil {
			s.t.Fatalf("after the events of %q: %v", got, err)
		}
		got = append(got, message.Parts[2].Text)
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("the events are in the order %s", got)
	}
}

// mixedPipeline has steps that fail, see each other's writes, or cannot share a commit.
func mixedPipeline(c *pipeClient) (lines []string) {
	incr := c.loadScript("return redis.call('incr', KEYS[1])") + " 1 "
	move := c.loadScript("redis.call('rpush', KEYS[2], redis.call('lpop', KEYS[1]) or 'none') return redis.call('llen', KEYS[2])") + " 2 "
	raises := c.loadScript("redis.call('incr', KEYS[1]) return redis.call('lpop', KEYS[1])") + " 1 "
	stopped := c.loadScript("redis.call('incr', KEYS[1]) redis.call('rpush', KEYS[2], 'lost') return ('x'):rep(1e9)") + " 2 "
	locks := c.loadScript("redis.call('lock', ARGV[1], 'me', 60000) return redis.call('incr', KEYS[1])") + " 1 "
	undeclared := c.loadScript("return redis.call('incr', ARGV[1])") + " 0 "
	long := strings.Repeat("x", 400)
	for i := range 12 {
		lines = append(lines,
			incr+"a#", incr+"b#", "INCR a#", "GET b#", "RPUSH from# "+long+" "+long, move+"from# to#",
			"MULTI", "INCR c#", "INCR c#", "LPOP c#", "PING", "EXEC",
			raises+"b#", stopped+"a# to#", "KSET d# v", "PEXPIRE d# 600000", incr+"e#", "DEL e#", "SEQNEXT ids#", "LMOVE from# to# LEFT LEFT")
		switch i {
		case 2:
			lines = append(lines, locks+"a# lock#", undeclared+"f#", "EVALSHA 0000000000000000000000000000000000000000 0")
		case 4:
			lines = append(lines, "WATCH a#", incr+"a#", "MULTI", "INCR b#", "EXEC", "WATCH a#", incr+"c#", "MULTI", "INCR b#", "EXEC")
		case 6:
			lines = append(lines, "MULTI", "INCR a#", "EXEC", "SELECT 1", incr+"a#", "GET b#", "SELECT 0")
		case 8:
			lines = append(lines, "MULTI", "INCR a#", "NOSUCH", "EXEC", "MULTI", "INCR a#", "DISCARD", "SET g# 1 PXAT 1", incr+"g#")
		}
	}
	return lines
}

// histories returns the revisions and values of the keys of mixedPipeline.
func histories(c *pipeClient) (all []string) {
	for _, key := range []string{"a", "b", "c", "d", "e", "f", "g", "from", "to"} {
		for _, version := range c.do("KHISTORY " + key + "#").Parts {
			all = append(all, key+" "+plain(version.Parts[0])+" "+plain(version.Parts[2]))
		}
	}
	return all
}

func testSameAsSeparateCommands(s *simulated) {
	alone := s.dial(0)
	defer alone.Close()
	var want []*resp.Reply
	for _, line := range mixedPipeline(alone) {
		want = append(want, alone.try(line)[0])
	}
	wantHistories := histories(alone)
	for node := range 2 {
		c := s.dial(node)
		lines := mixedPipeline(c)
		for i, got := range c.try(lines...) {
			if plain(got) != plain(want[i]) {
				s.t.Fatalf("node %d: command %d, %.70s: got %.100s, want %.100s", node, i, lines[i], plain(got), plain(want[i]))
			}
		}
		if got := histories(c); !slices.Equal(got, wantHistories) {
			s.t.Errorf("node %d: the histories are\n%.30q\nand not\n%.30q", node, got, wantHistories)
		}
		c.Close()
	}
}

// A step must not extend a key that an earlier step has written and that expires before the commit.
func testExpiryOfEarlierStep(s *simulated) {
	s.Net.SetFaults(simnet.Faults{Latency: 5 * time.Millisecond})
	c := s.dial(1)
	defer c.Close()
	persist := c.loadScript("return redis.call('persist', KEYS[1])") + " 1 "
	var lines []string
	for i := range 8 {
		lines = append(lines, fmt.Sprintf("SET k%d v PX 1", i), fmt.Sprint(persist, "k", i))
	}
	replies := c.try(lines...)
	for i := range 8 {
		c.want(plain(replies[2*i+1]), fmt.Sprint("EXISTS k", i))
	}
}

// orderedPipeline sends scripts, blocks and commands that each increment a new key, while another node
// reads the keys in reverse. incr starts the call of such a script. during runs at the same time.
func (s *simulated) orderedPipeline(writer, reader *pipeClient, incr string, during func()) (p checker.Pipeline) {
	id := s.newID()
	var lines, reads []string
	var ends []int
	for i := range 30 {
		key := fmt.Sprintf("o%d.%d", id, i)
		lines = append(lines, [][]string{{incr + key}, {"MULTI", "INCR " + key, "EXEC"}, {"INCR " + key}}[i%3]...)
		ends, reads = append(ends, len(lines)-1), append(reads, "EXISTS "+key)
		p.Writes = append(p.Writes, checker.PipelinedWrite{Key: key})
	}
	slices.Reverse(reads)
	var others sync.WaitGroup
	others.Go(during)
	others.Go(func() {
		for range 10 {
			read := make([]checker.Presence, len(reads))
			for i, r := range reader.try(reads...) {
				if r.Err() == "" {
					read[len(read)-1-i] = checker.Absent + checker.Presence(r.Int)
				}
			}
			p.Reads = append(p.Reads, read)
		}
	})
	replies := writer.try(lines...)
	others.Wait()
	uncertain := false
	for i := range p.Writes {
		w, failure := &p.Writes[i], replies[ends[i]].Err()
		w.Acked, w.Rejected = failure == "", failure != "" && !strings.HasPrefix(failure, "UNCERTAIN")
		if w.Acked && uncertain {
			s.t.Errorf("%s was written behind an uncertain command", w.Key)
		}
		uncertain = uncertain || !w.Acked && !w.Rejected
		version := s.awaitReply(reader, "KGET "+w.Key+" META")
		if version.Nil() && w.Acked || !version.Nil() && version.Parts[1].Text != "1" {
			s.t.Errorf("%s is %s after the reply %s", w.Key, plain(version), plain(replies[ends[i]]))
		}
		if !version.Nil() {
			ts, _ := strconv.ParseUint(plain(version.Parts[5]), 10, 64)
			w.TS = op.Timestamp(ts)
		}
	}
	return p
}

// awaitReply repeats a read until it succeeds, which may take several elections.
func (s *simulated) awaitReply(c *pipeClient, line string) (reply *resp.Reply) {
	s.Wait(func() error {
		reply = c.try(line)[0]
		if text := reply.Err(); text != "" {
			return resp.Error(text)
		}
		return nil
	})
	return reply
}

func TestPipelinedTransactionsKeepTheirOrder(t *testing.T) {
	longtest.SkipIfShort(t)
	onLayouts(t, func(s *simulated) {
		s.Net.SetFaults(simnet.Faults{Latency: 2 * time.Millisecond, DelayMax: 3 * time.Millisecond})
		writer, reader := s.dial(1), s.dial(2)
		defer writer.Close()
		defer reader.Close()
		incr := writer.loadScript("return redis.call('incr', KEYS[1])") + " 1 "
		p := s.orderedPipeline(writer, reader, incr, func() {})
		found := checker.Order(p)
		slices.Reverse(p.Writes)
		if len(checker.Order(p)) == 0 {
			s.t.Error("the checker accepts the reverse order")
		}
		for _, delay := range []time.Duration{3, 7, 12} {
			s.lead(1, 0)
			found = append(found, checker.Order(s.orderedPipeline(writer, reader, incr, func() {
				time.Sleep(delay * time.Millisecond)
				s.stop(0)
			}))...)
			s.start(0)
			s.WaitReady(0)
		}
		if len(found) > 0 {
			s.t.Error(found)
		}
	})
}
