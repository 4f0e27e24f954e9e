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

// A commit takes at least a round trip of 10 ms, so the virtual time bounds the number of commits.
func TestPipelinedTransactionsShareCommits(t *testing.T) {
	const calls, roundTrip = 120, 10 * time.Millisecond
	onLayouts(t, func(s *simulated) {
		s.Net.SetFaults(simnet.Faults{Latency: roundTrip / 2})
		for node := range 2 {
			c := s.dial(node)
			incr := c.loadScript("return redis.call('incr', KEYS[1])") + " 1 "
			for name, lines := range map[string]func(key string) []string{
				"scripts": func(key string) []string { return []string{incr + key} },
				"blocks":  func(key string) []string { return []string{"MULTI", "INCR " + key, "EXEC"} },
				"mixed":   func(key string) []string { return []string{incr + "hot#", "GET " + key, "INCR " + key} },
			} {
				var pipeline []string
				for i := range calls {
					pipeline = append(pipeline, lines(fmt.Sprintf("%s#.%d", name, i))...)
				}
				unshared := calls * roundTrip
				if name == "mixed" {
					unshared *= 2 // A call has two writes.
				}
				began := time.Now()
				c.want(1, pipeline...)
				if took := time.Since(began); took > unshared*3/4 {
					s.t.Errorf("node %d: %d %s took %v", node, calls, name, took)
				}
			}
			c.want(calls, "GET hot#")
			c.Close()
		}
	})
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

func TestPipelinedTransactionsActAsSeparateOnes(t *testing.T) {
	onLayouts(t, func(s *simulated) {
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
	})
}

// A step must not extend a key that an earlier step has written and that expires before the commit.
func TestStepSeesExpiryOfEarlierStep(t *testing.T) {
	onLayouts(t, func(s *simulated) {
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
	})
}

// orderedPipeline sends scripts, blocks and commands that each increment a new key, while another node
// reads the keys in reverse. during runs at the same time.
func (s *simulated) orderedPipeline(writer, reader *pipeClient, during func()) (p checker.Pipeline) {
	incr, id := writer.loadScript("return redis.call('incr', KEYS[1])")+" 1 ", s.newID()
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
		version := reader.do("KGET " + w.Key + " META")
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

func TestPipelinedTransactionsKeepTheirOrder(t *testing.T) {
	onLayouts(t, func(s *simulated) {
		s.Net.SetFaults(simnet.Faults{Latency: 2 * time.Millisecond, DelayMax: 3 * time.Millisecond})
		writer, reader := s.dial(1), s.dial(2)
		defer writer.Close()
		defer reader.Close()
		p := s.orderedPipeline(writer, reader, func() {})
		found := checker.Order(p)
		slices.Reverse(p.Writes)
		if len(checker.Order(p)) == 0 {
			s.t.Error("the checker accepts the reverse order")
		}
		for _, delay := range []time.Duration{3, 7, 12} {
			s.lead(1, 0)
			found = append(found, checker.Order(s.orderedPipeline(writer, reader, func() {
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
