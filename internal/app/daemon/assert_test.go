package daemon

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/raftgroup/simnet"
)

// asScript returns the EVAL that runs commands, and catches all their errors.
func asScript(lines []string) []string {
	var body, keys string
	for _, line := range lines {
		words := strings.Fields(line)
		body += "pcall(redis.pcall, '" + strings.Join(words, "', '") + "') "
		keys += " " + words[1]
	}
	return []string{fmt.Sprintf(`EVAL "%s" %d%s`, strings.ReplaceAll(body, "'nil'", "nil"), len(lines), keys)}
}

func enclosedBy(first, last string) func([]string) []string {
	return func(lines []string) []string {
		return slices.Concat(strings.Split(first, "; "), lines, strings.Split(last, "; "))
	}
}

// transactionForms make one transaction of commands. Where a script is nested, the first command is outside it.
var transactionForms = map[string]func([]string) []string{
	"EXEC":             enclosedBy("MULTI", "EXEC"),
	"watched EXEC":     enclosedBy("WATCH {c}unchanged; MULTI", "EXEC"),
	"EXEC of function": enclosedBy("MULTI; LMOVE {a}x {a}y LEFT LEFT", "EXEC"),
	"optimistic":       enclosedBy("BEGIN", "COMMIT"),
	"pessimistic":      enclosedBy("BEGIN PESSIMISTIC", "COMMIT"),
	"script":           asScript,
	"script in EXEC":   func(l []string) []string { return enclosedBy("MULTI; "+l[0], "EXEC")(asScript(l[1:])) },
	"script in BEGIN":  func(l []string) []string { return enclosedBy("BEGIN; "+l[0], "COMMIT")(asScript(l[1:])) },
}

// wantError checks that the last reply is an error that contains a text.
func (c *pipeClient) wantError(text string, lines ...string) {
	c.t.Helper()
	if got := c.try(lines...)[len(lines)-1]; got.Err() == "" || !strings.Contains(got.Err(), text) {
		c.t.Errorf("node %d: %q returned %s, want the error %q", c.node, lines, plain(got), text)
	}
}

// assertion acquires a lock, and returns the command that asserts the hold.
func (c *pipeClient) assertion(lock, options string) string {
	return c.expand("LOCKASSERT " + lock + " " + plain(c.do("LOCK "+lock+" "+options)))
}

func TestLockAssert(t *testing.T) {
	longtest.SkipIfQuick(t)
	onLayouts(t, func(s *simulated) {
		for node := range 2 {
			testAssertedForms(s.dial(node), s.dial(2))
			testHoldChangesDuringBegin(s.dial(node), s.dial(2))
		}
		testUnusableAssertions(s.dial(1), s.dial(1))
		testAssertedPipeline(s, s.dial(1))
	})
}

func testAssertedForms(c, subscriber *pipeClient) {
	c.do("SELECT 3")
	subscriber.do("SUBSCRIBE {a}news")
	defer subscriber.Close()
	for i := range 200 {
		c.do(fmt.Sprintf("LOCK {b}pool# holder-%d 3600000 PERMITS 500", i))
	}
	lasting := c.assertion("{c}lasting#", "me 3600000")
	for name, form := range transactionForms {
		for lock, options := range map[string]string{
			"{a}mutex#": "me 60000", "{a}shared#": "me 60000 SHARED", "{b}pool#": "me 60000 PERMITS 500",
			"{b}leased#": "me 0 LEASE " + plain(c.do("LEASE GRANT 60000")),
		} {
			assert, release := c.assertion(lock, options), "UNLOCK "+lock+" me"
			notHeld := c.expand("NOTHELD lock '" + lock + "' ")
			txns := [][]string{{assert, "INCR {a}n"}, {"INCR {a}n", assert}, {"INCR {a}n", lasting, assert, assert, "INCR {d}n"},
				{lasting, assert, "INCR {a}n", release}}
			c.want("OK", "DEL {a}n", assert)
			c.wantError(notHeld, form([]string{"INCR {a}n", release, assert})...)
			for _, txn := range txns {
				c.do(form(txn)...)
			}
			for _, txn := range txns {
				c.wantError(notHeld, form(txn)...)
			}
			c.wantError(notHeld, form([]string{"PUBLISH {a}news stale", assert})...)
			c.wantError(notHeld, assert)
			if got := plain(c.do("GET {a}n")); got != fmt.Sprint(len(txns)) {
				c.t.Errorf("%s under %s: %s of %d transactions have committed", name, lock, got, len(txns))
			}
		}
	}
	subscriber.want("pong x", "PING x") // No message precedes the reply.
	c.want("OK", `EVAL_RO "return redis.call(unpack(ARGV))" 0 `+lasting)
	c.wantError("NOTHELD", "MULTI", "CLIENT SETNAME stale", "LMOVE x y LEFT LEFT", "LOCKASSERT free 1", "EXEC")
	c.want("nil", "CLIENT GETNAME")
	c.want("nil", "WATCH w", "INCR w", "MULTI", lasting, "INCR w", "EXEC")
}

func testHoldChangesDuringBegin(c, other *pipeClient) {
	for _, txn := range [][2]string{{"BEGIN", "INCR {a}n"}, {"BEGIN PESSIMISTIC", "INCR {a}n"}, {"BEGIN", "PUBLISH news x"}, {"BEGIN READONLY", "GET {a}n"}} {
		for change, ends := range map[string]bool{
			"LOCKEXTEND {b}l me 9000": false, "LOCK {b}l you 9000 SHARED; UNLOCK {b}l you": false,
			"UNLOCK {b}l me; LOCK {b}l me 9000": true, "LOCKBREAK {b}l; INCR {a}n": true, "BLPOP none 1.1": true,
		} {
			other.do("LOCKBREAK {b}l")
			c.do(txn[:]...)
			c.do(other.assertion("{b}l", "me 1000 SHARED")) // The hold is newer than the snapshot.
			other.do(strings.Split(change, "; ")...)
			if ends {
				c.wantError("NOTHELD lock '{b}l'", "COMMIT")
			} else {
				c.do("COMMIT")
			}
		}
	}
	c.do("BEGIN", "GET {a}n")
	other.do("INCR {a}n")
	c.wantError("CONFLICT key", other.assertion("read#", "me 9000"), "COMMIT")

	extended := other.assertion("extended", "me 9000")
	c.do("BEGIN", "LOCKEXTEND extended me 9000", extended, "COMMIT", "BEGIN", "LOCKEXTEND extended me 9000", extended)
	other.do("LOCKBREAK extended")
	c.wantError("NOTHELD", "COMMIT")

	c.do("BEGIN")
	c.do(c.assertion("own#", "me 9000"), "COMMIT")

	c.wantError("NOTHELD", "BEGIN PESSIMISTIC", "INCR {a}n", "LOCKASSERT free 1", "GET {a}n")
	began := time.Now()
	other.do("INCR {a}n")
	if took := time.Since(began); took > time.Second/2 {
		c.t.Errorf("the failed transaction has delayed a writer by %v", took)
	}
	c.want("PONG", "ROLLBACK", "PING")
}

// An assertion that cannot run must not leave the writes without their fence.
func testUnusableAssertions(c, admin *pipeClient) {
	allowed, denied := admin.assertion("readable", "me 600000"), admin.assertion("secret", "me 600000")
	admin.do("ACL SETUSER worker on >secret ~{* %R~readable +@all")
	c.want("OK", "AUTH worker secret", allowed)
	for _, form := range transactionForms {
		for _, assert := range []string{"lockassert {a}l", "LOCKASSERT {a}l nil", "LOCKASSERT {a}l 0", "LOCKASSERT {a}l 1 2"} {
			c.wantError("", form([]string{"INCR {a}unfenced", assert})...)
		}
	}
	for _, form := range []string{"EXEC", "optimistic"} {
		c.wantError("", transactionForms[form]([]string{"INCR {a}unfenced", denied})...)
	}
	c.wantError("", `EVAL "redis.call('INCR', '{a}unfenced') redis.pcall(unpack(ARGV))" 0 `+denied)
	c.do("MULTI", allowed, "INCR {a}unfenced")
	admin.do("ACL SETUSER worker -lockassert")
	c.wantError("NOPERM", "EXEC")
	c.want(0, "EXISTS {a}unfenced")
}

func testAssertedPipeline(s *simulated, c *pipeClient) {
	const calls = 100
	held := []string{"MULTI", c.assertion("{b}l#", "me 60000"), "INCR {a}n#", "EXEC"}
	before := s.logEntries()
	c.do(slices.Repeat(held, calls)...)
	if entries := s.logEntries() - before; entries >= calls {
		s.t.Errorf("%d transactions needed %d log entries", calls, entries)
	}
	stale := []string{"INCR {a}n#", "LOCKASSERT {b}l# 1"}
	c.try(slices.Repeat(slices.Concat(held, enclosedBy("MULTI", "EXEC")(stale), asScript(stale)), calls)...)
	c.want(2*calls, "GET {a}n#")
}

// Asserted transactions and the changes of their locks neither fail nor delay each other.
func TestAssertionsBesideRenewals(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	onLayouts(t, func(s *simulated) {
		time.Sleep(time.Minute) // The leaders are balanced by then.
		s.Net.SetFaults(simnet.Faults{Latency: time.Millisecond})
		holder := s.dial(0)
		first, second := holder.assertion("{a}l", "me 60000 SHARED"), holder.assertion("{b}l", "me 60000")
		until := time.Now().Add(2 * time.Second)
		var running sync.WaitGroup
		repeat := func(bound time.Duration, lines ...string) {
			c := s.dial(s.newID() % 3)
			running.Go(func() {
				for began := time.Now(); began.Before(until) && !t.Failed(); began = time.Now() {
					c.do(lines...)
					if took := time.Since(began); took > bound {
						s.t.Errorf("%q took %v", lines, took)
					}
					time.Sleep(5 * time.Millisecond)
				}
			})
		}
		repeat(100*time.Millisecond, "LOCKEXTEND {a}l me 60000", "LOCKEXTEND {b}l me 60000")
		repeat(100*time.Millisecond, "LOCK {a}l you 60000 SHARED", "UNLOCK {a}l you")
		for _, form := range []string{"EXEC", "script", "optimistic", "pessimistic"} {
			repeat(time.Second/2, transactionForms[form]([]string{"INCR {a}n#", first})...)
			repeat(time.Second/2, transactionForms[form]([]string{"INCR {c}n#", first, second})...)
		}
		running.Wait()
	})
}

func TestTimeoutOfBeginIsStated(t *testing.T) {
	simulate(t, configWith(t), 1, func(s *simulated) {
		c := s.dial(0)
		for begin, timeout := range map[string]time.Duration{"BEGIN": 5 * time.Second, "BEGIN TIMEOUT 60000": time.Minute} {
			c.do(begin)
			time.Sleep(timeout - 100*time.Millisecond)
			c.do("INCR n")
			time.Sleep(time.Second)
			c.wantError(fmt.Sprintf("ERR the transaction timed out and was rolled back: nothing was changed; it had %d ms, and BEGIN TIMEOUT", timeout.Milliseconds()), "COMMIT")
		}
	})
}

// A reader types one line of the guide every 20 s.
func TestTransactionExamplesCanBeTyped(t *testing.T) {
	page, err := os.ReadFile("../../../docs/guide/transactions.md")
	if err != nil {
		t.Fatal(err)
	}
	examples, _, _ := strings.Cut(string(page), "To read a busy key")
	simulate(t, configWith(t), 1, func(s *simulated) {
		c, token := s.dial(0), ""
		for _, line := range regexp.MustCompile(`(?m)^    ([^#\n]+)`).FindAllStringSubmatch(examples, -1) {
			reply := c.do(strings.ReplaceAll(line[1], "254402568196096", token))
			if strings.HasPrefix(line[1], "LOCK ") {
				token = plain(reply)
			}
			time.Sleep(20 * time.Second)
		}
		c.want("3 paid", "MGET stock order:1")
	})
}
