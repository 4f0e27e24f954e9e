package daemon

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kahuna/internal/app/config"
	"kahuna/internal/op"
)

// withLeaseAndLock runs a test with a lease in the partition of the lock "d", and with one in another partition.
func withLeaseAndLock(t *testing.T, test func(s *simulated, c *pipeClient, id string, together bool)) {
	cfg := config.Default()
	cfg.Partitions = 4
	for _, near := range []string{"d", "f"} {
		simulate(t, cfg, 1, func(s *simulated) {
			c := s.dial(0)
			defer c.Close()
			id, routes := c.do("LEASE GRANT 600000 NEAR "+near), s.Nodes[0].Router()
			together := routes.Partition(op.LeaseID(id.Int).Name()) == routes.Partition(op.Lock([]byte("d")))
			if together != (near == "d") {
				t.Fatalf("the lease near %s shares the partition of d: %t", near, together)
			}
			test(s, c, plain(id), together)
		})
	}
}

func wantError(s *simulated, c *pipeClient, text, line string) {
	s.t.Helper()
	if got := c.try(line)[0]; !strings.Contains(got.Err(), text) {
		s.t.Errorf("%s: got %s, want an error with %q", line, plain(got), text)
	}
}

func TestPreviousHolderChangesNoLock(t *testing.T) {
	withLeaseAndLock(t, func(s *simulated, c *pipeClient, id string, _ bool) {
		previous := " LEASE " + id + " HOLDER 0"
		token := plain(c.do("LOCK d me 0" + previous))
		before := plain(c.do("LOCKINFO d"))
		next := " LEASE " + id + " HOLDER " + fieldText(c.do("LEASE ADOPT "+id), "holder")
		for _, line := range []string{
			"UNLOCK d me", "UNLOCK d me TOKEN " + token, "LOCK d me 0 SHARED", "LOCK d me 0 REPLACE " + token,
			"LOCK d me 0 WAIT 100 REPLACE " + token, "LOCK d me 0 WAIT 100 WAITED 5 SHARED", "LOCK {d}2 me 0",
		} {
			wantError(s, c, "has another holder", line+previous)
			wantError(s, c, "has another holder", `EVAL "return redis.call(unpack(ARGV))" 0 `+line+previous)
		}
		c.want(before, "LOCKINFO d")
		c.want("nil", "LOCKINFO {d}2")

		c.want(0, "UNLOCK d me TOKEN 1"+next)
		c.want(1, "UNLOCK d me TOKEN "+token+next)

		// The successor has moved a hold away from the lease, which has then ended.
		token = plain(c.do("LOCK d me 0" + next))
		c.want(token, "LOCK d me 60000")
		c.do("LEASE REVOKE " + id)
		c.want(0, "UNLOCK d me TOKEN "+token+previous)
		c.want(1, "UNLOCK d me")
	})
}

func TestReleaseAsHolderNeedsTheLeasesUser(t *testing.T) {
	withLeaseAndLock(t, func(s *simulated, c *pipeClient, id string, _ bool) {
		c.do("LOCK d me 0 LEASE "+id, "ACL SETUSER bob on nopass ~* +unlock", "AUTH bob any")
		wantError(s, c, "belongs to another user", "UNLOCK d me LEASE "+id+" HOLDER 0")
		wantError(s, c, "belongs to another user", "UNLOCK d me LEASE "+id+" HOLDER 5")
	})
}

func TestWaiterOfPreviousHolderAttachesNoHold(t *testing.T) {
	withLeaseAndLock(t, func(s *simulated, c *pipeClient, id string, _ bool) {
		c.do("LOCK d other 60000")
		waiter, ended := s.dial(0), make(chan struct{})
		defer waiter.Close()
		go func() {
			defer close(ended)
			wantError(s, waiter, "has another holder", "LOCK d me 0 WAIT 60000 LEASE "+id+" HOLDER 0")
		}()
		time.Sleep(time.Second)
		c.do("LEASE ADOPT "+id, "UNLOCK d other")
		<-ended
		c.want("nil", "LOCKINFO d")
	})
}

func TestPipelinedReleasesAsHolderShareALogEntry(t *testing.T) {
	withLeaseAndLock(t, func(s *simulated, c *pipeClient, id string, together bool) {
		var releases []string
		for i := range 50 {
			c.do(fmt.Sprintf("LOCK {d}%d me 0 LEASE %s", i, id))
			releases = append(releases, fmt.Sprintf("UNLOCK {d}%d me LEASE %s HOLDER 0", i, id))
		}
		replica := s.Nodes[0].Replica(s.Nodes[0].Router().Partition(op.Lock([]byte("d"))))
		before := replica.Machine().Applied()
		var replies []string
		for _, r := range c.try(releases...) {
			replies = append(replies, plain(r))
		}
		entries := replica.Machine().Applied() - before
		if !slices.Equal(replies, slices.Repeat([]string{"1"}, len(releases))) || together && entries > 2 {
			t.Errorf("the replies are %q, after %d log entries", replies, entries)
		}
	})
}

func TestLockInfoOfOneOwner(t *testing.T) {
	simulate(t, config.Default(), 1, func(s *simulated) {
		c := s.dial(0)
		defer c.Close()
		c.do("LOCK l first 60000 SHARED")
		id := plain(c.do("LEASE GRANT 60000"))
		token := plain(c.do("LOCK l second 0 SHARED LEASE " + id))
		want := "name l mode shared permits 0 holders owner second token " + token + " ttl-ms -1 lease " + id + " waiting 0"
		c.want(want, "LOCKINFO l OWNER second")
		c.want(want, "MULTI", "LOCKINFO l OWNER second", "EXEC")
		c.want("nil", "LOCKINFO l OWNER third")
		wantError(s, c, "syntax error", "LOCKINFO l ASOF -1 OWNER second")
	})
}
