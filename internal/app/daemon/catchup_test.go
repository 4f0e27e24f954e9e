package daemon

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/redis/resp"
)

// An idle follower would learn of the commit up to a second later.
func TestUserChangesOnAllNodesAtOnce(t *testing.T) {
	simulate(t, configWith(t), 3, func(s *simulated) {
		for i := range 3 {
			s.expect(i, "OK", "ACL SETUSER ann on >first")
			s.expect((i+1)%3, "OK", "AUTH ann first")
			s.expect(i, "1", "ACL DELUSER ann")
			s.expect((i+2)%3, "nil", "ACL GETUSER ann")
		}
		s.expect(0, "OK", "ACL SETUSER default resetpass >secret")
		s.expect(1, "NOAUTH", "GET k")
		s.expect(2, "NOAUTH", "GET k")
	})
}

// missChange stops node 2, runs a command on node 0, and starts node 2 cut off from the others.
func (s *simulated) missChange(line string) {
	s.stop(2)
	time.Sleep(5 * time.Second)
	s.expect(0, "OK", line)
	s.Net.Isolate(clustertest.Address(2))
	s.start(2)
}

// expectClosed checks that the server closes a connection without sending anything.
func (c *pipeClient) expectClosed() {
	c.t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(time.Minute))
	if reply, err := resp.ReadReply(c.in); !errors.Is(err, io.EOF) {
		c.t.Errorf("node %d: read %v, %v; want a closed connection", c.node, reply, err)
	}
}

func TestRestartedNodeWaitsForUsers(t *testing.T) {
	longtest.SkipIfShort(t)
	for _, line := range []string{"CONFIG SET requirepass secret", "ACL SETUSER default off"} {
		simulate(t, configWith(t), 3, func(s *simulated) {
			s.missChange(line)
			if code := s.consoleStatus(2); code != http.StatusServiceUnavailable {
				t.Errorf("%s: the console returned %d before the node had caught up", line, code)
			}
			time.AfterFunc(10*time.Millisecond, s.Net.Heal)
			s.expect(2, "NOAUTH", "SET k v")
		})
	}
}

func TestNodeWithoutMajorityAdmitsClients(t *testing.T) {
	longtest.SkipIfShort(t)
	simulate(t, configWith(t), 3, func(s *simulated) {
		for i, line := range []string{"SET k v", "CONFIG SET requirepass secret"} {
			s.missChange(line)
			c := s.dial(2)
			defer c.Close()
			c.want("PONG", "PING")
			s.Net.Heal()
			s.WaitReady(2)
			time.Sleep(10 * time.Second)
			if usersChanged := i > 0; usersChanged {
				c.expectClosed()
			} else {
				c.want("v", "GET k")
			}
		}
	})
}

// pendingReply sends commands, and heals the network while the first one waits.
func (s *simulated) pendingReply(c *pipeClient, lines ...string) string {
	time.AfterFunc(10*time.Millisecond, s.Net.Heal)
	defer s.WaitReady(c.node)
	return plain(c.try(lines...)[0])
}

func TestWaitingCommandNeedsCurrentUsers(t *testing.T) {
	longtest.SkipIfShort(t)
	simulate(t, configWith(t, "request-timeout-ms", "60000"), 3, func(s *simulated) {
		s.missChange("SET k old")
		c := s.dial(2)
		defer c.Close()
		c.want("PONG", "PING")
		if got := s.pendingReply(c, "GET k"); got != "old" {
			s.t.Errorf("with unchanged users, GET returned %s", got)
		}

		s.missChange("CONFIG SET requirepass secret")
		c = s.dial(2)
		defer c.Close()
		c.want("PONG", "PING")
		if got := s.pendingReply(c, "SET k new", "ACL SETUSER intruder on nopass"); got == "OK" {
			s.t.Error("SET succeeded without the password")
		}
		s.expect(0, "old", "AUTH secret", "GET k")
		s.expect(0, "nil", "AUTH secret", "ACL GETUSER intruder")
	})
}

func TestUnconfirmedUsersReachNoData(t *testing.T) {
	simulate(t, configWith(t), 3, func(s *simulated) {
		s.missChange("SET k v")
		c := s.dial(2)
		defer c.Close()
		c.do("SELECT 1", "INFO server", "CLUSTER STATUS", "CLIENT LIST", "MULTI", "INCR k")
		lines := []string{"EXEC", "GET k", "SUBSCRIBE news", "PUBLISH news v", "CLIENT TRACKING ON BCAST", "ACL LIST", "MONITOR"}
		began := time.Now()
		for i, reply := range c.try(lines...) {
			if text := reply.Err(); !strings.HasPrefix(text, "CLUSTERDOWN") || !strings.Contains(text, "cannot confirm its users") {
				s.t.Errorf("%s returned %s", lines[i], plain(reply))
			}
		}
		if took := time.Since(began); took >= 2*s.cfg.Router.Timeout {
			s.t.Errorf("the pipeline took %v, more than one timeout", took)
		}
		c.want("PONG", "PING") // EXEC has ended the transaction.
	})
}

func TestEventsLostBeforeCatchUpAreReported(t *testing.T) {
	longtest.SkipIfShort(t)
	simulate(t, configWith(t), 3, func(s *simulated) {
		for i, led := range []bool{false, true} {
			s.missChange(fmt.Sprint("CONFIG SET notify-keyspace-events E", "$g"[:i+1]))
			subscriber := s.dial(0)
			defer subscriber.Close()
			subscriber.do("SUBSCRIBE __keyevent@0__:del")
			if led {
				s.servers[2].changed(nil)
			}
			s.Net.Heal()
			s.WaitReady(2)
			time.Sleep(10 * time.Second)
			if led {
				subscriber.expectClosed()
			} else {
				subscriber.do("PING")
			}
		}
	})
}
