package commands

import (
	"bufio"
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"kahuna/commands/command"
	"kahuna/commands/scripttest"
	"kahuna/internal/redis/auth"
	"kahuna/internal/redis/cursor"
	"kahuna/internal/redis/pubsub"
	"kahuna/internal/redis/resp"
	"kahuna/internal/redis/resp/resptest"
)

// fixture is a Handler over a fake backend with a manual clock.
type fixture struct {
	*Handler
	options Options
	fake    *fake
	docs    *fakeUserStore

	cluster *fakeCluster
	clock   time.Time
	seed    uint64
	after   func(time.Duration) <-chan time.Time
	member  bool // the node has joined its cluster
}

func newFixture(limits command.Limits) *fixture {
	r := &fixture{clock: time.Date(2025, 6, 1, 0, 0, 0, 0, time.UTC), seed: 1, after: afterNoDelay, member: true}
	r.fake = newFake(func() time.Time { return r.clock })
	r.docs, r.cluster = &fakeUserStore{}, newFakeCluster()
	r.cluster.backend = r.fake
	r.options = Options{Backend: r.fake, Auth: auth.Options{Store: r.docs, Member: func() bool { return r.member }}, History: &fakeHistory{fake: r.fake}, Backups: &fakeBackups{}, Feed: fakeFeed{r.fake}, KeyWaits: fakeKeyWaits{r.fake}, Leases: newFakeLessor(r.fake), Limits: limits, Cluster: r.cluster, Operators: r.cluster, Now: func() time.Time { return r.clock }, Rand: r.random,
		After: func(d time.Duration) <-chan time.Time { return r.after(d) }, Hub: pubsub.New(nil), Cursors: cursor.New(cursor.DefaultLimit),
		Settings: func() []command.Setting {
			return []command.Setting{{"maxclients", "100"}, {"save", ""}, {"appendonly", "yes"}, {"peer-listen", "10.0.0.1:6381"}, {"cluster-secret-file", "/secret"}, {"peer-tls-ca-file", ""}}
		}}
	r.options.Scripts.Store = emptyScriptStore{}
	r.options.Share = func(ctx context.Context, name, value string) error { return r.setShared(ctx, name, value) }
	r.Handler = NewHandler(r.options)
	r.docs.add(r.Handler)
	return r
}

// setShared is Options.Share for a cluster of one node.
func (h *Handler) setShared(ctx context.Context, name, value string) error {
	if name == "requirepass" {
		return h.auth.SetPassword(ctx, value)
	}
	h.SetEvents(value)
	return nil
}

// realTimeOptions returns a fixture's options with the backend b and the real clock.
func realTimeOptions(b command.Backend, f *fake) Options {
	o := newFixture(command.Limits{}).options
	o.Backend, o.Feed, o.KeyWaits, o.Now = b, fakeFeed{f}, fakeKeyWaits{f}, time.Now
	return o
}

// afterNoDelay is a time.After that fires immediately.
func afterNoDelay(time.Duration) <-chan time.Time {
	c := make(chan time.Time)
	close(c)
	return c
}

// random is xorshift64*.
func (r *fixture) random() uint64 {
	r.seed ^= r.seed >> 12
	r.seed ^= r.seed << 25
	r.seed ^= r.seed >> 27
	return r.seed * 2685821657736338717
}

// client is a session and its writer.
type client struct {
	s       *Session
	w       resp.Writer
	timeout time.Duration // the client disconnects after this long; 0 means never
}

func (r *fixture) client(id int64, proto int) *client {
	c := &client{s: r.Open(command.Conn{ID: id, Remote: "127.0.0.1:1000", Local: "127.0.0.1:6379"})}
	c.w.SetProto(proto)
	return c
}

// send serves cmds as one pipeline and returns the replies.
func (c *client) send(cmds ...[]string) string {
	c.w.Reset()
	batch := make([]Request, len(cmds))
	for i, cmd := range cmds {
		for _, a := range cmd {
			batch[i].Args = append(batch[i].Args, []byte(a))
		}
	}
	ctx := context.Background()
	if c.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.timeout)
		defer cancel()
	}
	c.s.Serve(ctx, batch, &c.w)
	return string(c.w.Bytes())
}

// do sends one command line.
func (c *client) do(t testing.TB, line string) string {
	t.Helper()
	words, err := scripttest.Words(line)
	if err != nil {
		t.Fatal(err)
	}
	return c.send(words)
}

// call is a scripttest.Call.
func (c *client) call(args []string) (string, error) {
	if reply := c.send(args); wellFormed(reply, 1) {
		return reply, nil
	}
	return "", errors.New("not exactly one well-formed reply")
}

// wellFormed reports whether text is exactly n replies.
func wellFormed(text string, n int) bool {
	r := bufio.NewReader(strings.NewReader(text))
	for range n {
		if _, err := resptest.ReadRaw(r); err != nil {
			return false
		}
	}
	return r.Buffered() == 0
}

// TestLikeRedis checks that shared commands return the same bytes as a real Redis.
func TestLikeRedis(t *testing.T) {
	addr := scripttest.Redis(t)
	for _, name := range []string{"redis", "bitmaps", "hashes", "lists", "lockpatterns"} {
		t.Run(name, func(t *testing.T) { likeRedis(t, addr, scripttest.Load(t, "testdata/"+name+".script")) })
	}
}

func likeRedis(t *testing.T, addr string, steps []scripttest.Step) {
	for _, proto := range []string{"2", "3"} {
		t.Run("RESP"+proto, func(t *testing.T) {
			redis := scripttest.Dial(t, addr)
			f := newFake(time.Now)
			h := NewHandler(realTimeOptions(f, f))
			h.share = h.setShared
			c := &client{s: h.Open(command.Conn{ID: 1, Remote: "127.0.0.1:1000", Local: "127.0.0.1:6379"})}
			if proto == "3" {
				redis([]string{"HELLO", "3"})
				c.send([]string{"HELLO", "3"})
			}
			if n := scripttest.Compare(t, steps, redis, c.call); n < len(steps)/2 {
				t.Errorf("only %d commands were compared", n)
			}
		})
	}
}
