package daemon

import (
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dustin/go-humanize"

	"kahuna/internal/app/config"
	"kahuna/internal/app/keytree"
	"kahuna/internal/cluster/backup"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/status/health"
)

// audited returns the entries for the keys that a connection with a name has written, as command, key and outcome, in sorted order.
func (s *simulated) audited(name string) (all []string) {
	for line := range strings.Lines(s.log.String()) {
		var e struct{ Message, Name, Command, Key, Outcome string }
		if json.Unmarshal([]byte(line), &e) == nil && e.Message == "audit" && e.Name == name && e.Key != "" {
			all = append(all, strings.TrimSuffix(e.Command+" "+e.Key+" "+e.Outcome, " ok"))
		}
	}
	slices.Sort(all)
	return all
}

// splitInTwo gives the cluster a second partition.
func (s *simulated) splitInTwo() {
	s.keep(0, "PARTITION SPLIT 1")
	s.WaitPlaced()
}

func TestAuditOfKeys(t *testing.T) {
	const script = `EVAL "redis.call('set', KEYS[1], 'secret') redis.call('set', KEYS[1], 'again') redis.call('del', KEYS[2])" 2 a/#x a/#y`
	tests := []struct{ commands, want string }{
		{"SET a/#x secret;SET other# 1;GET a/#x;SET a/#x 2 NX;DEL a/#y;LPUSH a/#x 1;EXPIRE a/#x 100", "EXPIRE a/#x,SET a/#x"},
		{"MSET a/#x 1 a/#y 2 other# 3;RENAME a/#x b:#z;DEL a/#x a/#y", "DEL a/#y,MSET a/#x,MSET a/#y,RENAME a/#x,RENAME b:#z"},
		{"MULTI;SET a/#x 1;HSET a/#y f v;DEL a/#z;EXEC", "HSET a/#y,SET a/#x"},
		{"MULTI;SET a/#x 1;COPY a/#x a/#y;PUBLISH c m;EXEC", "COPY a/#y,SET a/#x"},
		{"MULTI;SET a/#x 1;COPY a/#x a/#y;LOCKASSERT lock# 1;EXEC", ""},
		{"WATCH a/#x;SET a/#x 1;MULTI;DEL a/#x;EXEC", "SET a/#x"},
		{"SET a/#x 1 PX 1;WATCH a/#x;UNWATCH", "SET a/#x"},
		{"SET a/#y 1;" + script + ";" + script, "DEL a/#y,SET a/#x,SET a/#x,SET a/#y"},
		{"BEGIN;SET a/#x 1;" + script + ";COMMIT", "SET a/#x"},
		{"BEGIN PESSIMISTIC;INCR a/#x;ROLLBACK", "INCR a/#x rolled back"},
		{"LOCK a/#x me 1000;SEQNEXT a/#x;KSET a/#x 1 IFHELD a/#x 1", ""},
		{"RPUSH a/#y 1 2 3;BLPOP a/#x a/#y 1;BLMOVE a/#y a/#z LEFT LEFT 1;BLPOP a/#y 1", "BLMOVE a/#y,BLMOVE a/#z,BLPOP a/#y,BLPOP a/#y,RPUSH a/#y"},
		{"AUTH reader pw;SET a/#x 1;GET a/#x", "SET a/#x NOPERM"},
	}
	simulate(t, config.Default(), 3, func(s *simulated) {
		admin := s.keep(0, "ACL SETUSER reader on >pw +@all %R~*", `CONFIG SET audit-prefixes "a/* b:"`)
		admin.want("audit-prefixes a/*,b:", "CONFIG GET audit-prefixes")
		for _, prepare := range []func(){func() {}, s.splitInTwo} {
			prepare()
			for _, test := range tests {
				for i := range 6 { // Each node gets the commands as a pipeline and singly.
					c := s.keep(i%3, "CLIENT SETNAME c#")
					for part := range slices.Chunk(strings.Split(test.commands, ";"), 1+i/3*100) {
						c.try(part...)
						time.Sleep(2 * time.Millisecond)
					}
					want := c.expand(test.want)
					if got := strings.Join(s.audited(c.expand("c#")), ","); got != want {
						t.Errorf("node %d: %s has the entries %q, want %q", i%3, test.commands, got, want)
					}
				}
			}
		}
		if strings.Contains(s.log.String(), "secret") {
			t.Error("the log has a value")
		}
		admin.do(`CONFIG SET audit-prefixes ""`)
		s.keep(1, "CLIENT SETNAME late", "SET a/late 1")
		if got := s.audited("late"); got != nil {
			t.Errorf("without the setting, the log has %q", got)
		}
		if got := firstError(admin.try("CONFIG SET audit-prefixes a/*/b")[0]); !strings.Contains(got, "star") {
			t.Errorf("a pattern got %q", got)
		}
	})
}

// Contended transactions are repeated, shipped and share commits. Each has one entry all the same.
func TestAuditOfRepeatedAttempts(t *testing.T) {
	const clients, rounds = 6, 10
	const move = `EVAL "redis.call('incr', KEYS[1]) redis.call('incr', KEYS[2])" 2 hot/a hot/b`
	simulate(t, config.Default(), 3, func(s *simulated) {
		s.splitInTwo()
		admin := s.keep(0, "CONFIG SET audit-prefixes *")
		var running sync.WaitGroup
		for i := range clients {
			c := s.keep(i%3, "CLIENT SETNAME same")
			running.Go(func() {
				for range rounds {
					c.do(move, "MULTI", "INCR hot/a", "INCR hot/b", "EXEC", move)
				}
			})
		}
		running.Wait()
		admin.want(clients*rounds*3, "GET hot/a")
		want := slices.Concat(slices.Repeat([]string{"INCR hot/a"}, clients*rounds*3), slices.Repeat([]string{"INCR hot/b"}, clients*rounds*3))
		if got := s.audited("same"); !slices.Equal(got, want) {
			t.Errorf("the log has %d entries, want %d", len(got), len(want))
		}
	})
}

func TestAuditOfAWait(t *testing.T) {
	simulate(t, config.Default(), 3, func(s *simulated) {
		leader := s.AwaitLeader(1)
		admin, waiter := s.keep(leader, "CONFIG SET audit-prefixes a/"), s.keep((leader+1)%3, "CLIENT SETNAME waiter")
		var waiting sync.WaitGroup
		waiting.Go(func() { waiter.want("a/y 1", "BLPOP a/x a/y 0") })
		time.Sleep(time.Second)
		admin.do("RPUSH a/y 1")
		waiting.Wait()
		if got := s.audited("waiter"); !slices.Equal(got, []string{"BLPOP a/y"}) {
			t.Errorf("the waiter has the entries %q", got)
		}
	})
}

func TestAuditOfAWriteInDoubt(t *testing.T) {
	for _, commands := range []string{"SET a/x 1", "MULTI;SET a/x 1;SET other 1;EXEC"} {
		simulate(t, config.Default(), 3, func(s *simulated) {
			leader := s.AwaitLeader(1)
			c := s.keep(leader, "CONFIG SET audit-prefixes a/", "CLIENT SETNAME writer", "SET other 0")
			s.Net.Isolate(clustertest.Address(leader))
			defer s.Net.Heal()
			replies := c.try(strings.Split(commands, ";")...)
			if got := s.audited("writer"); !slices.Equal(got, []string{"SET a/x UNCERTAIN"}) {
				t.Errorf("%s got %q, and has the entries %q", commands, replies[len(replies)-1].Text, got)
			}
		})
	}
}

func TestAuditContinuesAfterARestore(t *testing.T) {
	simulate(t, config.Default(), 1, func(s *simulated) {
		s.expect(0, "OK", "CONFIG SET audit-prefixes a/")
		s.restore(1, s.backUp(0), backup.LoadOptions{})
		s.keep(1, "CLIENT SETNAME later", "SET a/x 1")
		if got := s.audited("later"); !slices.Equal(got, []string{"SET a/x"}) {
			t.Errorf("the restored cluster has the entries %q", got)
		}
	})
}

func TestBusiestClients(t *testing.T) {
	simulate(t, config.Default(), 3, func(s *simulated) {
		admin := s.keep(0, "ACL SETUSER watcher on >pw +@all -client|list", "CLIENT SETNAME admin")
		busiest := func(c *pipeClient) (names []string, first health.Client) {
			var report health.Report
			if err := json.Unmarshal([]byte(c.do("CLUSTER STATUS").Text), &report); err != nil {
				t.Fatal(err)
			}
			for _, one := range slices.Backward(report.Clients) {
				names, first = append(names, one.Name), one
			}
			return names, first
		}
		time.Sleep(2 * time.Minute)
		for i := range 30 { // The connections of the busiest client do not last.
			c := s.dial(i % 3)
			c.do(append([]string{"CLIENT SETNAME poller"}, slices.Repeat([]string{"PING"}, 99)...)...)
			c.Close()
		}
		for i := range 7 {
			s.keep(i%3, fmt.Sprint("CLIENT SETNAME quiet", i), "PING")
		}
		s.keep(1, "CLIENT SETNAME large", "ECHO "+strings.Repeat("x", 100_000))
		time.Sleep(30 * time.Second)
		names, first := busiest(admin)
		if len(names) != 5 || names[3] != "large" || first.Name != "poller" || first.Commands < 3000.0/66 || first.Commands > 3000.0/59 {
			t.Errorf("the busiest clients, from the last, are %q; the first has %+v", names, first)
		}
		s.expectPage(1, "", http.StatusOK, "Busiest clients", ">poller<")
		if got := admin.do("CLIENT LIST").Text; !regexp.MustCompile(`name=admin .* tot-net-in=1\d\d tot-net-out=[1-9]\d{3} tot-cmds=3\n`).MatchString(got) {
			t.Errorf("CLIENT LIST returned %q", got)
		}
		if names, _ := busiest(s.keep(2, "AUTH watcher pw")); names != nil {
			t.Errorf("a user without CLIENT LIST sees %q", names)
		}
		time.Sleep(40 * time.Second)
		if names, _ := busiest(admin); slices.Contains(names, "poller") {
			t.Errorf("after more than a minute, the busiest clients are %q", names)
		}
	})
}

// measure returns the folders below a prefix, and the cursors that the client has got.
func (c *pipeClient) measure(prefix string) (byName map[string]keytree.Usage, cursors string) {
	folders, err := keytree.Measure(prefix, "/:", func(command []string) (keytree.UsagePage, error) {
		for i := range command {
			command[i] = strconv.Quote(command[i])
		}
		reply := c.do(strings.Join(command, " "))
		page := keytree.UsagePage{Next: reply.Parts[0].Text, Last: reply.Parts[0].Nil()}
		for _, row := range reply.Parts[1].Parts {
			page.Rows = append(page.Rows, keytree.Usage{Name: row.Parts[0].Text, Keys: row.Parts[1].Int, LiveBytes: row.Parts[2].Int, HistoryBytes: row.Parts[3].Int})
		}
		cursors += page.Next + " "
		return page, nil
	})
	if err != nil {
		c.t.Fatal(err)
	}
	byName = map[string]keytree.Usage{}
	for _, f := range folders {
		byName[f.Name] = f
	}
	return byName, cursors
}

func TestUsageByFolder(t *testing.T) {
	const hotVersions = 45_000 // more than a page within one name
	simulate(t, config.Default(), 3, func(s *simulated) {
		s.splitInTwo()
		c, value := s.keep(1, "ACL SETUSER app on >pw +@all ~live/*"), strings.Repeat("v", 5000)
		var writes []string
		for i := range 100 {
			writes = append(writes, fmt.Sprintf("SET live/%d/k%d %s", i%2, i, value), fmt.Sprintf("SET gone:%d %s", i, value), fmt.Sprint("DEL gone:", i),
				fmt.Sprintf("HSET hash/h f%d %s", i, value), fmt.Sprintf("HSET dropped/h f%d %s", i, value))
		}
		c.do(append(writes, "DEL dropped/h", "SET top 1", "SELECT 1", "SET elsewhere/k 1", "SELECT 0")...)
		c.do(slices.Repeat([]string{"SET hot/k 1"}, hotVersions)...)

		folders, cursors := c.measure("")
		about := func(bytes int64) bool { return bytes > 500_000 && bytes < 550_000 }
		hot := folders["hot/"]
		for name, ok := range map[string]bool{
			"live/":    folders["live/"].Keys == 100 && about(folders["live/"].LiveBytes) && folders["live/"].HistoryBytes == 0,
			"gone:":    folders["gone:"].Keys == 0 && folders["gone:"].LiveBytes == 0 && about(folders["gone:"].HistoryBytes),
			"hash/":    folders["hash/"].Keys == 1 && about(folders["hash/"].LiveBytes),
			"dropped/": folders["dropped/"].LiveBytes == 0 && folders["dropped/"].HistoryBytes > 500_000,
			"hot/":     hot.Keys == 1 && hot.HistoryBytes > hotVersions*hot.LiveBytes && hot.HistoryBytes < 2*hotVersions*hot.LiveBytes,
			"":         folders[""].Keys == 1 && len(folders) == 6,
		} {
			if !ok {
				t.Errorf("the folder %q has %+v, among %d", name, folders[name], len(folders))
			}
		}
		if again, _ := c.measure("hot/"); again["hot/"] != hot {
			t.Errorf("with other pages, the key has %+v instead of %+v", again["hot/"], hot)
		}
		if below, _ := c.measure("live/"); len(below) != 2 || below["live/0/"].Keys != 50 {
			t.Errorf("below live/, the folders are %+v", below)
		}
		s.expectPage(2, "keys?prefix=live/", http.StatusOK, "/ui/keys/usage?prefix=live%2F")
		s.expectPage(2, "keys/usage", http.StatusOK, ">gone:<", ">Keys in no folder<", humanize.IBytes(uint64(hot.HistoryBytes)), "does not update itself")
		s.expectPage(2, "keys/usage?prefix=live/", http.StatusOK, ">live/1/<", ">50<", "!gone:")
		hexName := fmt.Sprintf("%x", "hot/k")
		if own, ownCursors := s.keep(2, "AUTH app pw").measure(""); len(own) != 1 || own["live/"] != folders["live/"] || strings.Contains(ownCursors, hexName) {
			t.Errorf("a restricted user sees %+v, and the cursors %s", own, ownCursors)
		}
		if !strings.Contains(cursors, hexName) {
			t.Errorf("negative control: no page has ended within the key; the cursors are %s", cursors)
		}
		if other, _ := s.keep(0, "SELECT 1").measure(""); len(other) != 1 || other["elsewhere/"].Keys != 1 {
			t.Errorf("database 1 has %+v", other)
		}
		if got := firstError(c.try("KUSAGE a AFTER 00ff")[0]); !strings.Contains(got, "cursor") {
			t.Errorf("a wrong cursor got %q", got)
		}
	})
}
