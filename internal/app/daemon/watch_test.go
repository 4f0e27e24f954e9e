package daemon

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

// endedWatches reads until n watches have ended, and returns their events by tag.
func (c *pipeClient) endedWatches(n int) map[string]*resp.Reply {
	c.t.Helper()
	ended := map[string]*resp.Reply{}
	for began := time.Now(); len(ended) < n; {
		for _, e := range c.do("KWATCH READ 3000").Parts {
			if len(e.Parts[2].Parts) > 0 || !e.Parts[3].Nil() {
				ended[e.Parts[0].Text] = e
			}
		}
		if time.Since(began) > 5*time.Second || c.t.Failed() {
			c.t.Fatalf("%d watches have ended, want %d", len(ended), n)
		}
	}
	return ended
}

func TestWatchHasThePagesOfKChanges(t *testing.T) {
	queries := []string{"k", `""`, "k EXACT", "k KEYSONLY", "k META", "k LOCKS", "k LOCKS META EXACT", "k COUNT 1"}
	withFeed(t, func(_ *simulated, c *pipeClient) {
		for _, proto := range []string{"2", "3"} {
			since := c.do("HELLO "+proto, "SELECT "+proto, "KWATCH OPEN", "TIMESTAMP").Text
			c.do("MSET k a k1 b", "HSET k2 f v", "DEL k", "LOCK k o 60000")
			for _, from := range []string{since, "-60000"} {
				for i, query := range queries {
					c.do(fmt.Sprint("KWATCH ADD ", i, " ", query, " SINCE ", from))
				}
				events := c.endedWatches(len(queries))
				for i, query := range queries {
					got, want := events[fmt.Sprint(i)].Parts[2], c.do("KCHANGES " + query + " SINCE " + since).Parts[1]
					if got.String() != want.String() {
						c.t.Errorf("%s: got %s, want %s", query, got, want)
					}
				}
			}
		}
	})
}

func TestWatchBeginsAfterEarlierWrites(t *testing.T) {
	withFeed(t, func(s *simulated, c *pipeClient) {
		other := s.dial(0)
		defer other.Close()
		r := c.try("KWATCH OPEN", "KWATCH ADD a x", "KWATCH ADD b x", "SET k own", "KWATCH ADD own k")
		if r[1].Int != r[2].Int {
			c.t.Errorf("the watches of one pipeline took the timestamps %s and %s", r[1], r[2])
		}
		other.do("SET j other")
		c.do("KWATCH ADD other j")
		other.do("MSET k later j later")
		for tag, e := range c.endedWatches(2) {
			if first := e.Parts[2].Parts[0].Parts[3].Text; first != "later" {
				c.t.Errorf("the watch %s begins with %q", tag, first)
			}
		}
		began := time.Now()
		c.want("PONG", "KWATCH READ 60000", "PING")
		fmt.Fprint(c, "KWATCH READ 60000\r\n")
		synctest.Wait()
		c.do("PING") // This returns the reply to the READ.
		if took := time.Since(began); took > 0 {
			c.t.Errorf("a READ delayed the next command by %v", took)
		}
		c.Close()
		synctest.Wait()
		if n := s.Nodes[0].Watch().Waiting(); n != 0 {
			c.t.Errorf("%d watches outlast their connection", n)
		}
	})
}

func TestWatchPermissions(t *testing.T) {
	withFeed(t, func(s *simulated, admin *pipeClient) {
		admin.do("ACL SETUSER u on nopass +kchanges ~a* ~b* ~c* ~one", "ACL SETUSER v on nopass +@all -kchanges ~*")
		c := s.dial(0)
		defer c.Close()
		refuses := func(line, want string) {
			if got := c.try(line)[0].Err(); !strings.Contains(got, want) {
				c.t.Errorf("%s: got %q, want %q", line, got, want)
			}
		}
		wantForbidden := func(n int) {
			for tag, e := range c.endedWatches(n) {
				if !strings.HasPrefix(e.Parts[3].Text, "NOPERM") || len(e.Parts[2].Parts) > 0 {
					c.t.Errorf("the watch %s ended with %s", tag, e)
				}
			}
		}
		if users := admin.do("ACL SETUSER v +kwatch +KWATCH|add -kwatch|read", "ACL LIST"); strings.Contains(plain(users), "kwatch") {
			c.t.Errorf("a rule without an effect was stored: %s", users)
		}
		c.do("AUTH v x", "KWATCH OPEN")
		refuses("KWATCH ADD a a", "no permissions to run the 'kchanges' command")
		c.do("AUTH u x", "KWATCH ADD idle a", "KWATCH ADD changed b", "KWATCH ADD kept c", "KWATCH ADD 1 one EXACT", "KWATCH READ 100")
		refuses("KWATCH ADD a secret", "NOPERM")
		refuses("KWATCH ADD EXACT one", "NOPERM")

		admin.do("SET b 1", "ACL SETUSER u resetkeys ~c* ~one")
		wantForbidden(2)
		c.do("AUTH default x", "KWATCH ADD secret secret", "AUTH u x")
		wantForbidden(1)
		admin.do("MSET c 1 secret 1")
		time.Sleep(time.Second)
		if e := c.endedWatches(1); len(e) != 1 || e["kept"] == nil || !e["kept"].Parts[3].Nil() {
			c.t.Errorf("the remaining watches ended with %v", e)
		}
	})
}

func TestIdleWatchOutlastsTheRetention(t *testing.T) {
	longtest.SkipIfShort(t)
	simulate(t, configWith(t), 1, func(s *simulated) {
		c := s.dial(0)
		defer c.Close()
		first := c.do("SET k old", "KWATCH OPEN", "KWATCH ADD idle k").Int
		position := c.do("KWATCH READ 100").Parts[0].Parts[1].Int
		pages := s.Nodes[0].Stats().ChangePages
		c.do("KWATCH READ 59000")
		if now := s.Nodes[0].Stats().ChangePages; now != pages || pages == 0 {
			s.t.Errorf("an idle watch raised the pages from %d to %d within a minute", pages, now)
		}
		follow := func(reads int, ageMax int64) {
			for range reads {
				for _, e := range c.do("SET other 1", "KWATCH READ 30000").Parts {
					position = e.Parts[1].Int
				}
				if now := c.do("TIMESTAMP").Int; op.Timestamp(position).Add(ageMax) < op.Timestamp(now) {
					s.t.Fatalf("the position is %d at %d, want an age of at most %d ms", position, now, ageMax)
				}
			}
		}
		follow(8, 91_000)
		// The age of the position shortens the outage that the watch survives, so it follows the retention.
		c.do("CONFIG SET history-retention-ms 600000")
		follow(16, 4600)
		c.do(fmt.Sprint("KWATCH ADD resumed k SINCE ", position), fmt.Sprint("KWATCH ADD behind other SINCE ", first), "SET k new")
		events := c.endedWatches(3)
		for tag, want := range map[string]string{"idle": "k 2 new", "resumed": "k 2 new", "behind": "was collected"} {
			if got := plain(events[tag]); !strings.Contains(got, want) {
				s.t.Errorf("the watch %s ended with %q, want %q", tag, got, want)
			}
		}
	})
}

func TestManyWatchesFitASmallOutputBuffer(t *testing.T) {
	watches := longtest.Pick(1000, 10_000)
	if testing.Short() {
		watches = 300
	}
	simulate(t, configWith(t, "output-buffer-bytes-max", "65536"), 1, func(s *simulated) {
		c := s.dial(0)
		defer c.Close()
		adds, writes := []string{"KWATCH OPEN"}, []string{}
		for i := range watches {
			adds = append(adds, fmt.Sprintf("KWATCH ADD %d k%d/ EXACT", i, i))
			writes = append(writes, fmt.Sprintf("SET k%d/ %0300d", i, i))
		}
		c.do(adds...)
		c.do(writes...)
		time.Sleep(time.Second)
		for tag, e := range c.endedWatches(watches) {
			if !strings.Contains(plain(e.Parts[2]), " k"+tag+"/ 1 ") {
				s.t.Fatalf("the watch %s ended with %s", tag, e)
			}
		}
		c.do("KWATCH ADD backlog k SINCE -60000", "KWATCH ADD large large", "SETRANGE large 70000 x")
		events := c.endedWatches(2)
		if got := events["large"].Parts[3].Text; !strings.Contains(got, "exceeds output-buffer") || !events["backlog"].Parts[3].Nil() {
			s.t.Errorf("a large value gave the error %q, and a backlog %s", got, events["backlog"].Parts[3])
		}
	})
}
