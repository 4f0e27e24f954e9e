package commands

import (
	"context"
	"strings"
	"testing"

	"kahuna/internal/cluster/invalidation"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/internal/redis/tracking"
)

// during is a backend that lets something happen after it has read and before the reply is written.
type during struct {
	Backend
	then func()
}

func (d during) Do(ctx context.Context, ops []op.Op) []op.Outcome {
	out := d.Backend.Do(ctx, ops)
	d.then()
	return out
}

func told(keys ...string) (text string) {
	for _, k := range keys {
		text += ">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\n" + k + "\r\n"
	}
	return text
}

// A change that comes between the read and its reply is told again behind the reply: by then the first word may have been sent ahead of it,
// and is forgotten.
func TestToldBehindTheReply(t *testing.T) {
	r := newRig(Limits{})
	a := r.listener(1, 3)
	a.do(t, "CLIENT TRACKING ON")
	r.Handler.backend = during{r.fake, func() { r.tracking.Changed([]string{"k"}) }}
	a.do(t, "GET k")
	if got := a.took(); got != told("k", "k") {
		t.Errorf("told %q", got)
	}
	r.Handler.backend = r.fake
	for _, step := range []string{"GET k", "MGET j k", "HGETALL k", "EVAL_RO return(1) 1 k", "MULTI;GET k;EXEC"} {
		a.send(lines(step)...)
		if got := a.took(); got != "" {
			t.Errorf("%s: told %q before anything changed", step, got)
		}
		r.tracking.Changed([]string{"k"})
		if got := a.took(); got != told("k") {
			t.Errorf("%s: told %q", step, got)
		}
	}
}

// What is read from a state that is older than the note, and what is not noted at all, is told right away: it is not to be cached.
func TestToldAtOnce(t *testing.T) {
	for _, mode := range []string{"", " BCAST"} {
		r := newRig(Limits{})
		a := r.listener(1, 3)
		a.send(lines("CLIENT TRACKING ON" + mode + ";BEGIN")...)
		a.do(t, "GET k")
		inside := a.took()
		a.do(t, "ROLLBACK")
		if inside != told("k") {
			t.Errorf("inside BEGIN%s: told %q", mode, inside)
		}
		a.do(t, "LOCKINFO l")
		if got := a.took(); got != told("l") {
			t.Errorf("of a lock%s: told %q", mode, got)
		}
		if n := r.tracking.Counts().Noted; n != 0 {
			t.Errorf("%d are noted%s", n, mode)
		}
	}
}

// A session that tracks is not shown what a replica has, which may be older than what it was told.
func TestTrackingReadsNoReplica(t *testing.T) {
	r := newRig(Limits{})
	c := &client{s: r.Open(Conn{ID: 1, Cluster: true})}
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
		t.Error("and none without tracking")
	}
}

// The client that is named is told, in the way that its protocol has; when it has gone, the one that reads learns of it.
func TestRedirection(t *testing.T) {
	r := newRig(Limits{})
	a, b := r.listener(1, 3), r.listener(2, 2)
	b.do(t, "SUBSCRIBE "+invalidationChannel)
	a.do(t, "CLIENT TRACKING ON REDIRECT 2")
	a.do(t, "GET k")
	r.tracking.Changed([]string{"k"})
	if got := b.took(); got != "*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n*1\r\n$1\r\nk\r\n" {
		t.Errorf("told %q", got)
	}
	a.do(t, "GET k")
	r.tracking.Lost()
	if got := b.took(); got != "*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n$-1\r\n" {
		t.Errorf("told %q", got)
	}
	b.s.Close()
	a.do(t, "GET k")
	r.tracking.Changed([]string{"k"})
	if got := a.took(); got != ">2\r\n$21\r\ntracking-redir-broken\r\n:2\r\n" || !strings.Contains(a.do(t, "CLIENT INFO"), "flags=tR") {
		t.Errorf("when it has gone: %q", got)
	}
}

// A client in RESP2 that stops listening just as it is to be told something is told nothing: it would take that for a reply.
func TestRedirectionToWhoStopsListening(t *testing.T) {
	r := newRig(Limits{})
	a := r.listener(1, 3)
	b := &client{}
	pushed := resp.Writer{}
	b.s = r.Open(Conn{ID: 2, Push: func(fn func(w *resp.Writer)) {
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

// What is read in the transaction in which tracking begins is tracked too.
func TestTrackingBeginsInMulti(t *testing.T) {
	for _, mode := range []string{"OFF", "ON OPTIN"} {
		r := newRig(Limits{})
		a := r.listener(1, 3)
		a.do(t, "CLIENT TRACKING "+mode)
		a.send(lines("MULTI;CLIENT TRACKING ON;GET k;EXEC")...)
		r.tracking.Changed([]string{"k"})
		if got := a.took(); got != told("k") {
			t.Errorf("after %s: told %q", mode, got)
		}
	}
}

// A transaction that is run again asks for the same prefixes again.
func TestTrackingInATransactionThatIsRunAgain(t *testing.T) {
	r := newRig(Limits{})
	r.fake.conflicts = 1
	a := r.listener(1, 3)
	a.send(lines("MULTI;CLIENT TRACKING ON BCAST PREFIX p;KEYS *")...)
	if got := a.do(t, "EXEC"); got != "*2\r\n+OK\r\n*0\r\n" {
		t.Errorf("%q", got)
	}
}

// How many prefixes a client has, and how long they are, is bounded.
func TestPrefixesAreBounded(t *testing.T) {
	r := newRig(Limits{Subscriptions: 3, NameBytes: 5})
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

// The table counts keys, not bytes: what is too long to be a key's name is not noted.
func TestLongNamesAreNotNoted(t *testing.T) {
	r := newRig(Limits{NameBytes: 5})
	a := r.listener(1, 3)
	a.do(t, "CLIENT TRACKING ON")
	for _, line := range []string{"GET longer", "MGET longer longest", "EVAL_RO return(1) 1 longer", "MULTI;GET longer;EXEC"} {
		a.send(lines(line)...)
		if n := r.tracking.Counts().Noted; n != 0 {
			t.Errorf("%s: %d are noted", line, n)
		}
	}
}

// A session that ends is forgotten, and the feed with the last one.
func TestTrackingEnds(t *testing.T) {
	r := newRig(Limits{})
	stopped := make(chan struct{})
	var listens invalidation.Listener
	r.Handler.tracking = r.newTracking(func(l invalidation.Listener) func() {
		listens = l
		return func() { close(stopped) }
	})
	a := r.listener(1, 3)
	a.do(t, "CLIENT TRACKING ON")
	if a.do(t, "GET k"); listens == nil {
		t.Fatal("nobody listens to changes")
	}
	listens.Changed([]string{"k"})
	if got := a.took(); got != told("k") {
		t.Errorf("told %q", got)
	}
	a.do(t, "GET k")
	a.s.Close()
	<-stopped
	if c := r.tracking.Counts(); c != (tracking.Counts{}) {
		t.Errorf("%+v is left", c)
	}
}
