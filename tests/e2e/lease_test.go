package e2e

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"kahuna/tests/framework"
	"kahuna/tests/framework/wire"
)

// TestLeases checks leases over real connections, with names in several partitions.
func TestLeases(t *testing.T) {
	s := start(t, framework.ServerConfig{Dir: t.TempDir(), Args: []string{"--partitions", "4"}})
	t.Run("one commit", func(t *testing.T) { leaseEndsInOneCommit(t, s) })
	t.Run("another connection", func(t *testing.T) { leaseMovesToAnotherConnection(t, s) })
	t.Run("waiters", func(t *testing.T) { leaseWaiters(t, s) })
	t.Run("crowd", func(t *testing.T) { leaseCrowd(t, s) })
	t.Run("pipeline", func(t *testing.T) { leasePipeline(t, s) })
	stop(t, s)
}

func grantLease(t *testing.T, c *wire.Conn) string {
	return do(t, c, "LEASE", "GRANT", "600000").String()
}

// The keys of a connection's lease are deleted together after the connection has closed.
func leaseEndsInOneCommit(t *testing.T, s *framework.Server) {
	const keys = 8
	owner, c := connect(t, s.Listen), connect(t, s.Listen)
	id := do(t, owner, "LEASE", "GRANT", "5000", "CONNECTION").String()
	for i := range keys {
		do(t, owner, "KSET", fmt.Sprint("member/", i), "up", "LEASE", id)
	}
	since := do(t, c, "TIMESTAMP").String()
	expect(t, owner, "1", "LEASE", "RENEW", id, "300")
	owner.Close()
	var changes []*wire.Reply
	for limit := time.Now().Add(2 * time.Minute); len(changes) == 0 && time.Now().Before(limit); {
		changes = do(t, c, "KCHANGES", "member/", "SINCE", since, "BLOCK", "5000").Parts[1].Parts
	}
	if len(changes) != keys {
		t.Fatalf("the first page of changes: %v", changes)
	}
	expect(t, c, "(nil)", "LEASE", "INFO", id)
}

// A lease ends with the connection that has bound it last. Only its user can bind it.
func leaseMovesToAnotherConnection(t *testing.T, s *framework.Server) {
	previous, next, other := connect(t, s.Listen), connect(t, s.Listen), connect(t, s.Listen)
	id := do(t, previous, "LEASE", "GRANT", "600000", "CONNECTION").String()
	do(t, previous, "KSET", "moved", "up", "LEASE", id)
	do(t, other, "ACL", "SETUSER", "other", "on", ">secret", "+@lock", "~*")
	do(t, other, "AUTH", "other", "secret")
	if r, err := other.Do("LEASE", "RENEW", id, "CONNECTION"); err != nil || !strings.HasPrefix(r.Err(), "NOPERM") {
		t.Errorf("another user got %v, %v", r, err)
	}
	since := do(t, next, "TIMESTAMP").String()
	do(t, next, "HELLO", "3")
	expect(t, next, "1", "LEASE", "RENEW", id, "300", "CONNECTION")
	next.Close()
	for limit := time.Now().Add(2 * time.Minute); time.Now().Before(limit); {
		if len(do(t, previous, "KCHANGES", "moved", "SINCE", since, "BLOCK", "5000").Parts[1].Parts) > 0 {
			break
		}
	}
	expect(t, previous, "0", "LEASE", "RENEW", id, "CONNECTION")
}

// A waiter leaves the queue when its lease ends. The next one gets a hold that lasts as long as its
// own lease.
func leaseWaiters(t *testing.T, s *framework.Server) {
	c := connect(t, s.Listen)
	ids := []string{grantLease(t, c), grantLease(t, c), grantLease(t, c)}
	do(t, c, "LOCK", "leader", "0", "0", "LEASE", ids[0])
	waiters := []*wire.Conn{1: connect(t, s.Listen), 2: connect(t, s.Listen)}
	for i := 1; i <= 2; i++ {
		if err := waiters[i].Send([]string{"LOCK", "leader", fmt.Sprint(i), "0", "WAIT", "600000", "LEASE", ids[i]}); err != nil {
			t.Fatal(err)
		}
		awaitLine(t, c, "leader", i)
	}
	expect(t, c, "0", "LEASE", "REVOKE", ids[1])
	if r := receive(t, waiters[1]); !strings.Contains(r.Err(), "has ended") {
		t.Errorf("the waiter whose lease was revoked got %s", r)
	}
	awaitLine(t, c, "leader", 1)
	expect(t, c, "1", "LEASE", "REVOKE", ids[0])
	token := receive(t, waiters[2]).String()
	expect(t, waiters[2], token, "LOCK", "leader", "2", "0", "WAIT", "1000", "LEASE", ids[2])
	expect(t, c, "1", "KSET", "fenced", "v", "IFHELD", "leader", token, "LEASE", ids[2])
	expect(t, c, "2", "LEASE", "REVOKE", ids[2])
	expect(t, c, "(nil)", "KSET", "fenced", "v", "IFHELD", "leader", token)
}

// Clients that share a lease, a key and a lock do not conflict.
func leaseCrowd(t *testing.T, s *framework.Server) {
	const clients = 16
	c := connect(t, s.Listen)
	id, token := grantLease(t, c), do(t, c, "LOCK", "fence", "o", "600000").String()
	var running sync.WaitGroup
	for i := range clients {
		conn, me := connect(t, s.Listen), fmt.Sprint(i)
		running.Go(func() {
			for _, args := range [][]string{
				{"KSET", "own" + me, "v", "LEASE", id},
				{"KSET", "hot", me, "LEASE", id},
				{"KSET", "guarded", me, "IFHELD", "fence", token},
				{"LOCK", "readers", me, "0", "SHARED", "LEASE", id},
				{"LEASE", "RENEW", id},
				{"EVAL", "return redis.call('KSET', KEYS[1], 'v', 'LEASE', ARGV[1])", "1", "script" + me, id},
			} {
				if r, err := conn.Do(args...); err != nil || r.Int == 0 {
					t.Errorf("%q: %v, %v", args, r, err)
				}
			}
		})
	}
	running.Wait()
	expect(t, c, fmt.Sprint(3*clients+1), "LEASE", "REVOKE", id)
}

// Pipelined writes with guards have the replies that they would have one by one.
func leasePipeline(t *testing.T, s *framework.Server) {
	c := connect(t, s.Listen)
	id, token := grantLease(t, c), do(t, c, "LOCK", "pipe", "o", "600000").String()
	steps := [][2]string{
		{"KSET pa 1 LEASE " + id, "1"}, {"KSET pb 1 XX LEASE " + id, "(nil)"}, {"KSET pc 1 LEASE " + id, "1"},
		{"KSET pa 2 LEASE " + id, "2"}, {"INCR pa", "3"},
		{"KSET pd 1 IFHELD pipe 1", "(nil)"}, {"KSET pe 1 IFHELD pipe 1", "(nil)"},
		{"KSET pd 1 IFHELD pipe " + token, "1"}, {"KDEL pc IFHELD pipe " + token, "1"},
		{"LEASE REVOKE " + id, "1"}, {"EXISTS pa pb pc pd pe", "1"},
	}
	var commands [][]string
	for _, step := range steps {
		commands = append(commands, strings.Fields(step[0]))
	}
	if err := c.Send(commands...); err != nil {
		t.Fatal(err)
	}
	for _, step := range steps {
		if got := receive(t, c).String(); got != step[1] {
			t.Errorf("%s: %s, want %s", step[0], got, step[1])
		}
	}
}
