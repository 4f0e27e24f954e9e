package daemon

import (
	"math"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"kahuna/internal/cluster/backup"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/status/health"
)

// backUp returns the file of a new full backup of node i.
func (s *simulated) backUp(i int, login ...string) []string {
	s.t.Helper()
	file := filepath.Join(s.t.TempDir(), "backup")
	c := s.dial(i)
	defer c.Close()
	c.do(append(login, "BACKUP TO "+file)...)
	return []string{file}
}

func TestSkipAppliesToLaterSequences(t *testing.T) {
	simulate(t, configWith(t, "partitions", "2"), 1, func(s *simulated) {
		s.expect(0, "1", "SEQNEXT old")
		s.restore(1, s.backUp(0), backup.LoadOptions{SequenceSkip: 100})
		s.tune = func(i int, c *node.Config) {
			if i != 1 {
				c.Join = []string{clustertest.Address(1)}
			} else {
				c.Join = nil
			}
		}
		for _, i := range []int{1, 2, 3} { // The first node restarts, and the others join it.
			s.startWith(i, "partitions", "2")
		}
		for _, create := range []string{"SEQNEXT {a}s#", "SEQCREATE {a}s#;SEQNEXT {a}s#"} {
			for _, request := range []string{"%", "INCR {b}n;%;INCR {b}n", "MULTI;%;EXEC", "MULTI;INCR {b}n;%;EXEC", "BEGIN;%;COMMIT"} {
				c := s.dial(1 + s.newID()%3)
				c.want(102, strings.Split(strings.Replace(request, "%", create, 1)+";SEQNEXT {a}s#", ";")...)
				c.Close()
			}
		}
		for i := 1; i <= 3; i++ {
			c := s.dial(i)
			c.want(101, `EVAL "return redis.call('SEQNEXT', KEYS[1])" 1 {a}s#`)
			c.Close()
			s.expectStatus(i, health.Healthy, "CONFIG SET sequence-skip 0")
		}
		s.expect(2, "102", "SEQNEXT old")
		s.expect(2, "must be 0", "CONFIG SET sequence-skip 5")
		whileSkipping := s.backUp(2)

		s.expect(2, "OK", "SEQCREATE unused", "CONFIG SET sequence-skip 0")
		s.expect(3, "101", "SEQNEXT unused")
		for i := 1; i <= 3; i++ {
			c := s.dial(i)
			c.want(1, "SEQNEXT s#")
			c.Close()
			s.expectStatus(i, health.Healthy, "")
		}
		ended := s.backUp(2)

		s.restore(4, whileSkipping, backup.LoadOptions{SequenceSkip: 20})
		s.expect(4, "121", "SEQNEXT unused")
		s.expect(4, "123", "SEQNEXT old")
		if done := s.restore(5, ended, backup.LoadOptions{SequenceSkip: 20}); done.SequenceSkip != 20 || len(done.Unapplied) > 0 {
			t.Errorf("after the end of the first skip, the restore returned %+v", done)
		}
	})
}

// A joining node can have the cluster state before the settings, and may queue commands without the skip meanwhile.
func TestCommandQueuedWithoutTheSkipIsRefused(t *testing.T) {
	simulate(t, configWith(t, "request-timeout-ms", "60000"), 3, func(s *simulated) {
		s.missChange("SET k v")
		if err := s.servers[0].settings.Set(s.t.Context(), sequenceSkipSetting, "100"); err != nil {
			t.Fatal(err)
		}
		c := s.dial(2)
		defer c.Close()
		c.do("MULTI", "SEQNEXT s")
		if got := s.pendingReply(c, "EXEC"); got == "1" {
			t.Error("the sequence has not skipped")
		}
		s.expect(0, "101", "SEQNEXT s")
	})
}

func TestSkipsAddUpWithoutOverflow(t *testing.T) {
	if got := addSequenceSkip("2", math.MaxUint64-1); got != strconv.FormatUint(math.MaxUint64, 10) {
		t.Errorf("the sum is %s", got)
	}
}

func TestRestoredClusterRequiresAPassword(t *testing.T) {
	simulate(t, configWith(t, "requirepass", "secret"), 1, func(s *simulated) {
		s.expect(0, "OK", "AUTH secret", "SET k value")
		file := s.backUp(0, "AUTH secret")
		s.cfg = configWith(t)
		if done := s.restore(1, file, backup.LoadOptions{}); !done.NeedsPassword || !s.Nodes[1].Identity().Protected() {
			t.Errorf("the restore returned %+v, and the peer port is protected: %v", done, s.Nodes[1].Identity().Protected())
		}
		s.startWith(1)
		s.expect(1, "DENIED this node serves no clients", "GET k")
		s.startWith(1, "requirepass", "another")
		s.expect(1, "value", "AUTH another", "GET k")

		s.expect(1, "OK", `AUTH another`, "ACL SETUSER default nopass")
		s.cfg = configWith(t)
		if done := s.restore(2, s.backUp(1), backup.LoadOptions{}); done.NeedsPassword || !done.Open {
			t.Errorf("after the password was removed, the restore returned %+v", done)
		}
		s.expect(2, "value", "GET k")

		s.expect(2, "OK", "ACL SETUSER default -acl")
		if s.restore(3, s.backUp(2), backup.LoadOptions{}); !s.Nodes[3].Identity().Protected() {
			t.Error("with a restricted default user, the peer port is open")
		}
	})
}
