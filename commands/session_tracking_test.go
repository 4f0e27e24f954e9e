package commands

import (
	"context"
	"strings"
	"testing"

	"kahuna/commands/command"
	"kahuna/internal/cluster/feed/invalidation"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/internal/redis/tracking"
	"kahuna/txn/coord"
)

// during is a backend that calls a hook between a read and its reply.
type during struct {
	command.Backend
	then func()
}

func (d during) RunPipelined(ctx context.Context, p *coord.Pipeline, b coord.Batch) ([]op.Outcome, bool) {
	defer d.then()
	return d.Backend.RunPipelined(ctx, p, b)
}

func invalidationFor(keys ...string) (text string) {
	for _, k := range keys {
		text += ">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\n" + k + "\r\n"
	}
	return text
}

// A change between a read and its reply is reported again after the reply, because the first
// invalidation may have overtaken the reply.
func TestInvalidationFollowsReply(t *testing.T) {
	r := newFixture(command.Limits{})
	a := r.listener(1, 3)
	a.do(t, "CLIENT TRACKING ON")
	r.Handler.Backend = during{r.fake, func() { r.tracking.Changed([]string{"k"}) }}
	a.do(t, "GET k")
	if got := a.takePushed(); got != invalidationFor("k", "k") {
		t.Errorf("pushed %q", got)
	}
	r.Handler.Backend = r.fake
	for _, step := range []string{"GET k", "MGET j k", "HGETALL k", "EVAL_RO return(1) 1 k", "MULTI;GET k;EXEC"} {
		a.send(lines(step)...)
		if got := a.takePushed(); got != "" {
			t.Errorf("%s: pushed %q before anything changed", step, got)
		}
		r.tracking.Changed([]string{"k"})
		if got := a.takePushed(); got != invalidationFor("k") {
			t.Errorf("%s: pushed %q", step, got)
		}
	}
}

// Reads from an older snapshot and reads of locks are invalidated immediately, so clients do not
// cache them.
func TestUncacheableReadsAreInvalidated(t *testing.T) {
	for _, mode := range []string{"", " BCAST"} {
		r := newFixture(command.Limits{})
		a := r.listener(1, 3)
		a.send(lines("CLIENT TRACKING ON" + mode + ";BEGIN")...)
		a.do(t, "GET k")
		inside := a.takePushed()
		a.do(t, "ROLLBACK")
		if inside != invalidationFor("k") {
			t.Errorf("inside BEGIN%s: pushed %q", mode, inside)
		}
		a.do(t, "LOCKINFO l")
		if got := a.takePushed(); got != invalidationFor("l") {
			t.Errorf("of a lock%s: pushed %q", mode, got)
		}
		if n := r.tracking.Counts().Entries; n != 0 {
			t.Errorf("%d keys are tracked%s", n, mode)
		}
	}
}

// A tracking session does not read from replicas, which may be older than an invalidation.
func TestTrackingReadsNoReplica(t *testing.T) {
	r := newFixture(command.Limits{})
	c := &client{s: r.Open(command.Conn{ID: 1, Cluster: true})}
	c.w.SetProto(3)
	c.do(t, "READONLY")
	c.do(t, "CLIENT TRACKING ON BCAST")
	r.cluster.replicaReads = 0
	c.send(lines("GET k;MGET k j")...)
	if n := r.cluster.replicaReads; n != 0 {
		t.Errorf("%d reads of replicas", n)
	}
	c.do(t, "CLIENT TRACKING OFF")
	if c.send(lines("GET k;MGET k j")...); r.cluster.replicaReads == 0 {
		t.Error("no replica reads after tracking was turned off")
	}
}

// The invalidation of a client's own write directly follows the reply that makes the write visible.
func TestOwnWritesAreInvalidatedAtOnce(t *testing.T) {
	const ok, queued, pong = "+OK\r\n", "+QUEUED\r\n", "+PONG\r\n"
	k := invalidationFor("k")
	for _, mode := range []string{"", " BCAST PREFIX k"} {
		for steps, want := range map[string]string{
			"SET k 2":                              ok + k,
			"SET j 2;SET k 2;SET j 3":              ok + ok + k + ok,
			"MSET j 2 k 2":                         ok + k,
			"RENAME k j":                           ok + k,
			"SELECT 1;SET k 2":                     ok + ok + k,
			"MULTI;SET k 2;SET j 2;EXEC":           ok + queued + queued + "*2\r\n" + ok + ok + k,
			"MULTI;RENAME k j;PING;EXEC":           ok + queued + queued + "*2\r\n" + ok + pong + k,
			"EVAL return(redis.call('del','k')) 0": ":1\r\n" + k,
			// These change nothing.
			"SET k 2 NX":                     "_\r\n",
			"COPY k j":                       ":1\r\n",
			"MULTI;SET k 2;DISCARD":          ok + queued + ok,
			"BEGIN;SET k 2;ROLLBACK;SET j 2": "",
			"EVAL return(redis.call('setnx','k',2)) 0":                                       ":0\r\n",
			"CLIENT TRACKING ON NOLOOP" + strings.TrimSuffix(mode, " PREFIX k") + ";SET k 2": ok + ok,
		} {
			r := newFixture(command.Limits{})
			a := r.listener(1, 3)
			a.send(lines("SET k 1;CLIENT TRACKING ON" + mode + ";GET k")...)
			got := a.send(lines(steps+";PING")...) + a.takePushed()
			if !strings.HasSuffix(got, want+pong) || strings.Count(got, "invalidate") != strings.Count(want, "invalidate") {
				t.Errorf("%s%s: %q, want %q", steps, mode, got, want+pong)
			}
		}
	}
}

// Writes with a precondition and blocking pops in a transaction do not take the path of other writes.
func TestOwnConditionalWritesAndPopsAreInvalidatedAtOnce(t *testing.T) {
	for _, steps := range []string{
		"KSET k 2 IFHELD l <token>", "KDEL k IFHELD l <token>", "KSET k 2 LEASE <lease>", "KSET j 2 LEASE <lease>;KSET k 2 LEASE <lease>",
		"MULTI;KSET k 2 IFHELD l <token>;EXEC", "BEGIN;KSET k 2 LEASE <lease>;COMMIT",
		"MULTI;BLPOP none q 0;EXEC", "BEGIN;BLPOP none q 1;COMMIT", "EVAL return(redis.call('blpop','none','q',0)) 0",
		"LMPOP 2 none q LEFT", "MULTI;BLMOVE q other LEFT LEFT 0;EXEC",
	} {
		r := newFixture(command.Limits{})
		c, a := r.client(2, 2), r.listener(1, 3)
		number := func(line string) string { return strings.Trim(c.do(t, line), ":\r\n") }
		filled := strings.NewReplacer("<token>", number("LOCK l o 60000"), "<lease>", number("LEASE GRANT 60000")).Replace(steps)
		a.send(lines("SET k 1;RPUSH q 1 2;CLIENT TRACKING ON;GET k;LLEN q")...)
		want := invalidationFor("k")
		if strings.Contains(steps, "q") {
			want = invalidationFor("q")
		}
		if got := a.send(lines(filled + ";PING")...); !strings.HasSuffix(got, want+"+PONG\r\n") {
			t.Errorf("%s: %q, want %q before PONG", steps, got, want)
		}
	}
}

// The report of a leader can overtake the reply of a write. The invalidation then still precedes the next
// reply, and a read of the same pipeline still gets an invalidation after its own reply.
func TestOwnWriteThatTheLeaderReportsFirst(t *testing.T) {
	for _, mode := range []string{"", " BCAST"} {
		r := newFixture(command.Limits{})
		a := r.listener(1, 3)
		a.send(lines("CLIENT TRACKING ON" + mode + ";GET k")...)
		r.Handler.Backend = during{r.fake, func() {
			r.tracking.Changed([]string{"k"})
			r.tracking.Changed([]string{"j"})
		}}
		got := a.send(lines("SET k 1;GET j")...) + a.takePushed()
		before, after, _ := strings.Cut(got, "_\r\n")
		if !strings.HasPrefix(before, "+OK\r\n"+invalidationFor("k")) || !strings.Contains(after, invalidationFor("j")) {
			t.Errorf("mode %q: %q", mode, got)
		}
	}
}

func TestOwnWritesInBeginAreInvalidatedAtCommit(t *testing.T) {
	a := newFixture(command.Limits{}).listener(1, 3)
	a.send(lines("CLIENT TRACKING ON;GET k")...)
	if got := a.send(lines("BEGIN;SET k 1;CLIENT GETREDIR")...); strings.Contains(got, "invalidate") {
		t.Errorf("before COMMIT: %q", got)
	}
	if got := a.do(t, "COMMIT"); !strings.HasSuffix(got, invalidationFor("k")) {
		t.Errorf("COMMIT: %q", got)
	}
}

// A pool shares one cache between its connections, and may receive invalidations on yet another.
func TestOwnWritesReachOtherConnectionsAtOnce(t *testing.T) {
	r := newFixture(command.Limits{})
	writer, reader, target := r.listener(1, 3), r.listener(2, 3), r.listener(3, 3)
	writer.send(lines("CLIENT TRACKING ON REDIRECT 3;GET k")...)
	reader.send(lines("CLIENT TRACKING ON;GET k")...)
	if got := writer.do(t, "SET k 1"); got != "+OK\r\n" {
		t.Errorf("SET: %q", got)
	}
	for _, c := range []*listener{reader, target} {
		if got := c.do(t, "PING"); got != invalidationFor("k")+"+PONG\r\n" {
			t.Errorf("PING: %q", got)
		}
	}
}

// The redirect target is notified in its own protocol version. If it disconnects, the tracking
// client is notified.
func TestTrackingRedirect(t *testing.T) {
	r := newFixture(command.Limits{})
	a, b := r.listener(1, 3), r.listener(2, 2)
	b.do(t, "SUBSCRIBE "+invalidationChannel)
	a.do(t, "CLIENT TRACKING ON REDIRECT 2")
	a.do(t, "GET k")
	r.tracking.Changed([]string{"k"})
	if got := b.takePushed(); got != "*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n*1\r\n$1\r\nk\r\n" {
		t.Errorf("pushed %q", got)
	}
	r.tracking.Flushed()
	if got := b.takePushed(); got != "*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n$-1\r\n" {
		t.Errorf("pushed %q", got)
	}
	b.s.Close()
	a.do(t, "GET k")
	r.tracking.Changed([]string{"k"})
	if got := a.takePushed(); got != ">2\r\n$21\r\ntracking-redir-broken\r\n:2\r\n" || !strings.Contains(a.do(t, "CLIENT INFO"), "flags=tR") {
		t.Errorf("after the target disconnected: %q", got)
	}
}

// A RESP2 target that unsubscribes concurrently gets no invalidation, which it would take for a
// reply.
func TestTrackingRedirectTargetUnsubscribes(t *testing.T) {
	r := newFixture(command.Limits{})
	a := r.listener(1, 3)
	b := &client{}
	pushed := resp.Writer{}
	b.s = r.Open(command.Conn{ID: 2, Push: func(fn func(w *resp.Writer)) {
		b.do(t, "UNSUBSCRIBE")
		fn(&pushed)
	}})
	b.do(t, "SUBSCRIBE "+invalidationChannel)
	a.do(t, "CLIENT TRACKING ON REDIRECT 2")
	a.do(t, "GET k")
	r.tracking.Changed([]string{"k"})
	if pushed.Len() > 0 {
		t.Errorf("%q", pushed.Bytes())
	}
}

// Reads in the MULTI that enables tracking are tracked too.
func TestTrackingBeginsInMulti(t *testing.T) {
	for _, mode := range []string{"OFF", "ON OPTIN"} {
		r := newFixture(command.Limits{})
		a := r.listener(1, 3)
		a.do(t, "CLIENT TRACKING "+mode)
		a.send(lines("MULTI;CLIENT TRACKING ON;GET k;EXEC")...)
		r.tracking.Changed([]string{"k"})
		if got := a.takePushed(); got != invalidationFor("k") {
			t.Errorf("after %s: pushed %q", mode, got)
		}
	}
}

// A retried transaction may request the same prefixes again.
func TestTrackingInRetriedTransaction(t *testing.T) {
	r := newFixture(command.Limits{})
	r.fake.conflicts = 1
	a := r.listener(1, 3)
	a.send(lines("MULTI;CLIENT TRACKING ON BCAST PREFIX p;KEYS *")...)
	if got := a.do(t, "EXEC"); got != "*2\r\n+OK\r\n*0\r\n" {
		t.Errorf("%q", got)
	}
}

// The number and length of a client's prefixes are bounded.
func TestPrefixesAreBounded(t *testing.T) {
	r := newFixture(command.Limits{Subscriptions: 3, NameBytes: 5})
	a := r.listener(1, 3)
	for line, want := range map[string]string{
		"CLIENT TRACKING ON BCAST PREFIX longer":                       "-ERR name too large (limit 5 bytes)\r\n",
		"CLIENT TRACKING ON BCAST PREFIX a PREFIX b PREFIX c PREFIX d": "-ERR too many prefixes (limit 3)\r\n",
		"CLIENT TRACKING ON BCAST PREFIX a PREFIX b":                   "+OK\r\n",
	} {
		if got := a.do(t, line); got != want {
			t.Errorf("%s: %q", line, got)
		}
	}
	if got := a.do(t, "CLIENT TRACKING ON BCAST PREFIX c PREFIX d"); got != "-ERR too many prefixes (limit 3)\r\n" {
		t.Errorf("more of them: %q", got)
	}
}

// An argument that is too long to be a key is not registered.
func TestOversizedKeysAreNotTracked(t *testing.T) {
	r := newFixture(command.Limits{NameBytes: 5})
	a := r.listener(1, 3)
	a.do(t, "CLIENT TRACKING ON")
	for _, line := range []string{"GET longer", "MGET longer longest", "EVAL_RO return(1) 1 longer", "MULTI;GET longer;EXEC"} {
		a.send(lines(line)...)
		if n := r.tracking.Counts().Entries; n != 0 {
			t.Errorf("%s: %d keys are tracked", line, n)
		}
	}
}

// Closing a session removes it from the table, and closing the last one stops the feed.
func TestTrackingEnds(t *testing.T) {
	r := newFixture(command.Limits{})
	stopped := make(chan struct{})
	var listens invalidation.Listener
	r.Handler.tracking = r.newTracking(func(l invalidation.Listener) func() {
		listens = l
		return func() { close(stopped) }
	})
	a := r.listener(1, 3)
	a.do(t, "CLIENT TRACKING ON")
	if a.do(t, "GET k"); listens == nil {
		t.Fatal("the table does not follow changes")
	}
	listens.Changed([]string{"k"})
	if got := a.takePushed(); got != invalidationFor("k") {
		t.Errorf("pushed %q", got)
	}
	a.do(t, "GET k")
	a.s.Close()
	<-stopped
	if c := r.tracking.Counts(); c != (tracking.Counts{}) {
		t.Errorf("%+v is left", c)
	}
}
