package daemon

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

// withFeed runs a test on a node with several partitions. The keys {a}k and {b}k are in different ones.
func withFeed(t *testing.T, test func(s *simulated, c *pipeClient)) {
	simulate(t, configWith(t, "partitions", "4"), 1, func(s *simulated) {
		c := s.dial(0)
		defer c.Close()
		test(s, c)
	})
}

// changesSince returns the entries of a page without their timestamps, separated by commas.
func (c *pipeClient) changesSince(since *resp.Reply, request string) string {
	c.t.Helper()
	page := c.do(fmt.Sprint("KCHANGES ", request, " SINCE ", since.Text))
	if len(page.Parts) != 2 {
		return plain(page)
	}
	var entries []string
	for _, entry := range page.Parts[1].Parts {
		timestampWords := 1
		if entry.Parts[0].Text == "timestamp" {
			timestampWords = 2
		}
		entries = append(entries, plain(&resp.Reply{Kind: '*', Parts: entry.Parts[timestampWords:]}))
	}
	return strings.Join(entries, ", ")
}

func (c *pipeClient) wantChanges(since *resp.Reply, request string, entries ...string) {
	c.t.Helper()
	if got, want := c.changesSince(since, request), strings.Join(entries, ", "); got != want {
		c.t.Errorf("KCHANGES %s:\n got %.2000s\nwant %s", request, got, want)
	}
}

// wantEvents compares only the events.
func (c *pipeClient) wantEvents(since *resp.Reply, request, want string) {
	c.t.Helper()
	var events []string
	for entry := range strings.SplitSeq(c.changesSince(since, request+" META"), ", ") {
		events = append(events, entry[strings.LastIndex(entry, " ")+1:])
	}
	if got := strings.Join(events, " "); got != want {
		c.t.Errorf("KCHANGES %s has the events %q, want %q", request, got, want)
	}
}

func TestFeedHasExpiryBeforeRewrite(t *testing.T) {
	writes := []string{
		"SET {a}k v", "SET {a}k v NX", "KSET {a}k v NOREV", "INCR {a}k", "APPEND {a}k v", "SETBIT {a}k 1 1",
		"HSET {a}k f v", "RPUSH {a}k v", "SADD {a}k v", "ZADD {a}k 1 v", "XADD {a}k * f v",
		"MSET {a}k v {a}other v", "MSET {a}k v {b}k v", "MSET {b}k v {a}k v",
		"MULTI;INCR {a}k;INCR {a}k;EXEC", "MULTI;INCR {b}n;HSET {a}k f v;EXEC", "WATCH {a}k;MULTI;SET {a}k v;EXEC",
		"BEGIN;SET {a}k v;COMMIT", "BEGIN OPTIMISTIC;SET {a}k v;SET {b}k v;COMMIT",
		"INCR {b}n;INCR {a}k;INCR {c}n;INCR {b}n",
		`EVAL "redis.call('SET', KEYS[1], 'v')" 1 {a}k`,
		`EVAL "redis.call('SET', KEYS[1], 'v') redis.call('INCR', KEYS[2])" 2 {a}k {b}n`,
		"SET {b}from v;RENAME {b}from {a}k", "SET {a}from v;COPY {a}from {a}k",
		"RPUSH {b}list v;LMOVE {b}list {a}k LEFT LEFT", "SADD {b}set v;SUNIONSTORE {a}k {b}set",
	}
	withFeed(t, func(_ *simulated, c *pipeClient) {
		for _, write := range writes {
			lines := strings.Split(write, ";")
			for _, first := range []string{"SET {a}k old", write} {
				c.do("DEL {a}k")
				c.do(strings.Split(first, ";")...)
				since := c.do("PEXPIRE {a}k 10", "TIMESTAMP")
				time.Sleep(11 * time.Millisecond)
				c.want(0, "EXISTS {a}k")
				c.do(lines...)
				c.wantEvents(since, "{a}k", "expiry set")
				c.wantEvents(since, "{a}k EXACT KEYSONLY", "expiry set")
				if c.t.Failed() {
					c.t.Fatalf("%s, expiry, and then %s", first, write)
				}
			}
		}
	})
}

func TestFeedOptionsForKeys(t *testing.T) {
	withFeed(t, func(_ *simulated, c *pipeClient) {
		since := c.do("TIMESTAMP")
		c.do("SET k a")
		c.do("SET k1 x")
		c.do("SET k b PX 10")
		time.Sleep(11 * time.Millisecond)
		c.do("HSET k f v")
		c.do("DEL k")
		c.do("KSET k c NOREV")
		c.do("SET k d PX 10")
		time.Sleep(2 * time.Second)
		c.wantChanges(since, "k", "k 1 a", "k1 1 x", "k 2 b", "k 2 nil", "k 3 f v", "k 4 nil", "k 5", "k 6 d", "k 7 nil")
		c.wantChanges(since, "k EXACT KEYSONLY", "k 1", "k 2", "k 2 nil", "k 3", "k 4 nil", "k 5", "k 6", "k 7 nil")
		c.wantChanges(since, "k1 KEYSONLY META", "key k1 revision 1 event set")
		c.wantChanges(since, `"" EXACT`)
		c.wantChanges(since, "k EXACT META",
			"key k revision 1 value a previous nil event set",
			"key k revision 2 value b previous a event set",
			"key k revision 2 value nil previous b event expiry",
			"key k revision 3 value f v previous nil event set",
			"key k revision 4 value nil previous f v event delete",
			"key k revision 5 previous nil event set",
			"key k revision 6 value d event set",
			"key k revision 7 value nil previous d event expiry")
		c.do("SELECT 3", "SET k other")
		c.wantChanges(since, "k EXACT", "k 1 other")
		for _, option := range []string{"EXACT", "KEYSONLY", "META"} {
			if r := c.try(fmt.Sprint("KCHANGES k ", option, " ", option))[0]; r.Err() != "ERR syntax error" {
				t.Errorf("%s twice: %s", option, plain(r))
			}
		}
		page := c.do("HELLO 3", "KCHANGES k META SINCE "+since.Text)
		if kind := page.Parts[1].Parts[0].Kind; kind != '%' {
			t.Errorf("in RESP3, an entry has the type %c", kind)
		}
	})
}

func TestFeedEventsOfDeletions(t *testing.T) {
	withFeed(t, func(_ *simulated, c *pipeClient) {
		for end, want := range map[string]string{
			"LEASE REVOKE ID": "lease", "BEGIN;LEASE REVOKE ID;COMMIT": "lease", "PING": "lease",
			"DEL {a}k": "delete", "EXPIRE {a}k -1": "delete", "RENAME {a}k {b}k": "delete", "FLUSHDB": "delete",
			"FLUSHDB ASYNC;SET {a}k v": "delete set", "PEXPIRE {a}k 10": "set expiry",
		} {
			id := c.do("LEASE GRANT 2000").Text
			since := c.do("KSET {a}k v LEASE "+id, "KSET {c}k v LEASE "+id, "TIMESTAMP")
			c.do(strings.Split(strings.ReplaceAll(end, "ID", id), ";")...)
			time.Sleep(5 * time.Second)
			c.wantEvents(since, "{a}k", want)
			if c.t.Failed() {
				c.t.Fatalf("after %s", end)
			}
		}
	})
}

func TestFeedEventsOfLocks(t *testing.T) {
	withFeed(t, func(s *simulated, c *pipeClient) {
		since, id := c.do("TIMESTAMP"), c.do("LEASE GRANT 60000").Text
		for _, line := range []string{"LOCK l a 9000", "LOCKEXTEND l a 9000", "LOCK l a 9000", "UNLOCK l a",
			"LOCK l a 9000 SHARED", "LOCK l b 9000 SHARED", "UNLOCK l a", "LOCKBREAK l", "LOCK l a 0 LEASE " + id, "LEASE REVOKE " + id,
			"LOCK l a 9000", "MULTI;UNLOCK l a;LOCK l b 100;EXEC"} {
			c.do(strings.Split(line, ";")...)
		}
		c.do("LOCK l waiter 9000 WAIT 5000")
		const want = "grant extend extend unlock grant grant unlock break grant revoke grant grant expiry grant"
		c.wantEvents(since, "l LOCKS", want)
		c.wantEvents(since, "l LOCKS EXACT KEYSONLY", want)
		if got := c.changesSince(since, "l LOCKS META"); !strings.Contains(got, "revision 4 value nil previous name l mode exclusive") {
			t.Errorf("the release lacks the previous holder: %s", got)
		}

		// This many holders are stored in a list.
		since = c.do("TIMESTAMP")
		for i := range 40 {
			c.do(fmt.Sprintf("LOCK many %0150d 9000 SHARED", i))
		}
		c.do(fmt.Sprintf("LOCKEXTEND many %0150d 9000", 39))
		c.do(fmt.Sprintf("UNLOCK many %0150d", 38))
		c.do("MULTI", fmt.Sprintf("UNLOCK many %0150d", 37), "LOCK many new 9000 SHARED", "EXEC")
		c.do("LOCKBREAK many")
		c.wantEvents(since, "many LOCKS", strings.Repeat("grant ", 40)+"extend unlock grant break")
	})
}

// The previous value of a collection is assembled from pages that have been replaced or deleted since.
func TestFeedPreviousValueOfLargeCollection(t *testing.T) {
	withFeed(t, func(_ *simulated, c *pipeClient) {
		elements := strings.TrimSpace(strings.Repeat(strings.Repeat("e", 100)+" ", 300))
		for _, end := range []string{"DEL k", "PEXPIRE k 1", "FLUSHDB ASYNC"} {
			since := c.do("RPUSH k "+elements, "TIMESTAMP")
			c.do(end)
			time.Sleep(10 * time.Second)
			if got := c.changesSince(since, "k META"); !strings.Contains(got, "value nil previous "+elements+" event") {
				t.Errorf("after %s: %.200s", end, got)
			}
		}
	})
}

func TestFeedExactNeedsOnlyItsName(t *testing.T) {
	withFeed(t, func(_ *simulated, c *pipeClient) {
		c.do("ACL SETUSER ann on >secret +@all ~job")
		c.do("AUTH ann secret", "KCHANGES job COUNT 1 exact")
		for _, line := range []string{"KCHANGES job", "KCHANGES job META", "KCHANGES job1 EXACT", "KCHANGES EXACT"} {
			if r := c.try(line)[0]; !strings.HasPrefix(r.Err(), "NOPERM") {
				t.Errorf("%s: %s", line, plain(r))
			}
		}
	})
}

// The number of reads that a write causes does not depend on the number of watchers.
func TestFeedWatchersShareReads(t *testing.T) {
	const watchers, writes = 50, 10
	withFeed(t, func(s *simulated, c *pipeClient) {
		start := c.do("KCHANGES {a}k").Parts[0].Text
		seen := make(chan string)
		for range watchers {
			w := s.dial(0)
			go func() {
				defer w.Close()
				var values []string
				for at := start; len(values) < writes && !t.Failed(); {
					page := w.do("KCHANGES {a}k BLOCK 60000 SINCE " + at)
					at = page.Parts[0].Text
					for _, entry := range page.Parts[1].Parts {
						values = append(values, entry.Parts[3].Text)
					}
				}
				seen <- strings.Join(values, " ")
			}()
		}
		synctest.Sleep(time.Second) // The reads that confirm the first calls have ended.
		before := s.Nodes[0].Stats().ChangePages
		for range writes {
			c.do("INCR {a}k")
			time.Sleep(time.Second)
		}
		for range watchers {
			if got := <-seen; got != "1 2 3 4 5 6 7 8 9 10" {
				t.Errorf("a watcher saw %s", got)
			}
		}
		// The watchers call again after each write but the last, and those calls need a read.
		if reads := s.Nodes[0].Stats().ChangePages - before; reads < writes-1 || reads > 3*writes {
			t.Errorf("%d writes caused %d reads", writes, reads)
		}
	})
}

// A reader of a cluster that this one has replaced must list again, but a time before the creation is only the beginning.
func TestFeedRefusesAPositionOfAnEarlierCluster(t *testing.T) {
	withFeed(t, func(_ *simulated, c *pipeClient) {
		c.do("SET k v")
		now, _ := strconv.ParseUint(c.do("TIMESTAMP").Text, 10, 64)
		earlier := op.Timestamp(now).Add(-time.Hour.Milliseconds())
		c.do("KWATCH OPEN")
		for _, request := range []string{"KCHANGES k", "KCHANGES k BLOCK 10", "KWATCH ADD tag k"} {
			if got := c.try(fmt.Sprintf("%s SINCE %d", request, earlier))[0].Text; !strings.Contains(got, "was collected") {
				t.Errorf("%s returned %s", request, got)
			}
		}
		for _, since := range []string{"0", "-3600000", fmt.Sprint(earlier.UnixMilli())} {
			c.wantChanges(&resp.Reply{Text: since}, "k", "k 1 v")
			c.wantChanges(c.do("KWATCH ADD tag"+since+" k SINCE "+since), "k", "k 1 v")
		}
		began := c.do("BEGIN READONLY ASOF -3600000")
		c.do("ROLLBACK")
		c.wantChanges(began, "k", "k 1 v")
	})
}
