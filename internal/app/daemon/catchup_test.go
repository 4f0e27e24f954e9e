package daemon

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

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

func TestEventsLostBeforeCatchUpAreReported(t *testing.T) {
	simulate(t, configWith(t), 3, func(s *simulated) {
		for i, led := range []bool{false, true} {
			s.missChange(fmt.Sprint("CONFIG SET notify-keyspace-events E", "$g"[:i+1]))
			subscriber := s.dial(2)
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
