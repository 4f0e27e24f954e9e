package daemon

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"kahuna/commands"
	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

// leaseIn returns the partition of a lease.
func (s *simulated) leaseIn(id string) uint32 {
	n, _ := strconv.ParseUint(id, 10, 64)
	return s.Nodes[0].Router().Partition(op.LeaseID(n).Name())
}

// queue sends a command that blocks, and returns the channel for its reply.
func (s *simulated) queue(node int, line string) <-chan *resp.Reply {
	c, reply := s.dial(node), make(chan *resp.Reply, 1)
	go func() { reply <- c.try(line)[0] }()
	time.Sleep(300 * time.Millisecond)
	return reply
}

// wantAttachedByGrant checks that the first version of a lock with a token has the hold on its lease.
func wantAttachedByGrant(c *pipeClient, lock, owner, token, lease string) {
	c.t.Helper()
	want := fmt.Sprintf("owner %s token %s ttl-ms -1 lease %s", owner, token, lease)
	if got := plain(c.do("LOCKINFO " + lock + " ASOF " + token)); !strings.Contains(got, want) {
		c.t.Errorf("node %d: at its grant, the lock is %q, want %q", c.node, got, want)
	}
}

func TestLeaseIsGrantedNearAName(t *testing.T) {
	simulate(t, configWith(t, "partitions", "6"), 1, func(s *simulated) {
		c := s.dial(0)
		for i, form := range []string{"%s", "CONNECTION %s", "%s CONNECTION", "%s", "%s", "%s"} {
			name := fmt.Sprint("{tag", i, "}lock")
			id := plain(c.do("LEASE GRANT 60000 " + fmt.Sprintf(form, "NEAR "+name)))
			if got, want := s.leaseIn(id), s.Nodes[0].Router().Partition(op.Lock([]byte(name))); got != want {
				t.Errorf("the lease near %s is in partition %d, want %d", name, got, want)
			}
		}
		c.do("MULTI", "LEASE GRANT 60000 NEAR a", "EXEC", `EVAL "return redis.call('LEASE','GRANT',60000,'NEAR','a')" 0`)
		for _, options := range []string{"NEAR", `NEAR ""`, "NEAR a NEAR b"} {
			if got := c.try("LEASE GRANT 60000 " + options)[0]; got.Err() == "" {
				t.Errorf("%s returned %s, want an error", options, plain(got))
			}
		}
	})
}

// The tags a and b are in different partitions.
func TestLockOnALease(t *testing.T) {
	simulate(t, configWith(t, "partitions", "2"), 3, func(s *simulated) {
		for node := range 3 {
			c, lock := s.dial(node), fmt.Sprint("{a}lock", node)
			grant := func(near string) string { return plain(c.do("LEASE GRANT 60000 NEAR " + near)) }
			request := func(owner, wait, lease string) string {
				return fmt.Sprintf("LOCK %s %s 0 WAIT %s LEASE %s REPLACE 0", lock, owner, wait, lease)
			}
			first, sliced, revoked, far, last := grant(lock), grant(lock), grant(lock), grant("{b}"), grant(lock)
			wantAttachedByGrant(c, lock, "first", plain(c.do(request("first", "9000", first))), first)

			c.want("nil", request("sliced", "100 KEEP", sliced))
			revokedReply := s.queue(node, request("revoked", "9000", revoked))
			slicedReply := s.queue(node, request("sliced", "9000 WAITED 400 KEEP", sliced))
			farReply := s.queue(node, request("far", "9000", far))
			lastReply := s.queue(node, request("last", "9000", last))

			c.want(1, "UNLOCK "+lock+" first")
			wantAttachedByGrant(c, lock, "sliced", plain(<-slicedReply), sliced)

			// The leader proposes the next grant before the waiter's node learns of the revocation.
			c.do("MULTI", "LEASE REVOKE "+revoked, "UNLOCK "+lock+" sliced", "EXEC")
			if got := (<-revokedReply).Err(); !strings.Contains(got, "has ended") {
				t.Errorf("node %d: the waiter of a revoked lease got %q", node, got)
			}
			c.want(plain(<-farReply), "LOCK "+lock+" far 0 WAIT 100 LEASE "+far)
			c.want(1, "LEASE REVOKE "+far)
			wantAttachedByGrant(c, lock, "last", plain(<-lastReply), last)
			c.want(1, "LEASE REVOKE "+last)
			c.want("nil", "LOCKINFO "+lock)
		}
	})
}

func TestSplitSeparatesAWaiterFromItsLease(t *testing.T) {
	simulate(t, configWith(t, "partitions", "1"), 1, func(s *simulated) {
		c := s.dial(0)
		lease := plain(c.do("LEASE GRANT 60000"))
		c.do("LOCK l holder 60000")
		reply := s.queue(0, "LOCK l waiter 0 WAIT 30000 LEASE "+lease)
		at := op.Position{Slot: max(op.Slot([]byte("l")), op.Slot([]byte(lease)))}
		if at.Slot == op.Slot([]byte(lease)) && at.Slot == op.Slot([]byte("l")) {
			at.Name = []byte("l")
		}
		s.Split(0, s.leaseIn(lease), &at)
		c.want(1, "UNLOCK l holder")
		if got := <-reply; got.Err() != "" || got.Nil() {
			t.Errorf("the waiter got %s", plain(got))
		}
		time.Sleep(6 * time.Second) // An interim hold would have expired.
		c.want(1, "LEASE REVOKE "+lease)
		c.want("nil", "LOCKINFO l")
	})
}

func TestBoundLeaseLimitsTheSilenceOfItsConnection(t *testing.T) {
	simulate(t, configWith(t), 1, func(s *simulated) {
		id := s.reply(0, "LEASE GRANT 45000")
		for line, want := range map[string]time.Duration{
			"LEASE GRANT 3000":                  0,
			"LEASE GRANT 3000 CONNECTION":       10 * time.Second,
			"LEASE GRANT 86400000 CONNECTION":   10 * time.Minute,
			"LEASE RENEW " + id + " CONNECTION": 45 * time.Second,
		} {
			var got time.Duration
			session := s.servers[0].handler.Load().Open(command.Conn{ID: 1000, DetectLoss: func(d time.Duration) { got = d }})
			var w resp.Writer
			session.Serve(s.t.Context(), []commands.Request{{Args: bytes.Fields([]byte(line))}}, &w)
			session.Close()
			if got != want {
				t.Errorf("%s returned %q and set a bound of %v, want %v", line, w.Bytes(), got, want)
			}
		}
	})
}
