package daemon

import (
	"fmt"
	"strings"
	"testing"
)

// The user team has patterns for "team:". No reply to it may contain "secret", and each listing has its own name.
func TestUserSeesOnlyItsNames(t *testing.T) {
	simulate(t, configWith(t, "partitions", "4"), 1, func(s *simulated) {
		admin, team := s.dial(0), s.dial(0)
		admin.do("CONFIG SET slowlog-log-slower-than 0", "CONFIG SET slowlog-max-len 1000")
		admin.do("ACL SETUSER team on nopass ~team:* %W~secret:* +@all")
		admin.do("ACL SETUSER other on nopass ~other:* +@all")
		lease := plain(admin.do("LEASE GRANT 600000"))
		for i := range 30 {
			prefix := "secret:"
			if i%10 == 0 {
				prefix = "team:"
			}
			name := fmt.Sprint(prefix, "{tag}", i)
			admin.do("KSET "+name+" v LEASE "+lease, "LOCK "+name+" me 600000", "SEQNEXT "+name)
		}
		s.dial(0).try("AUTH other x", "GET secret:denied")
		slot := plain(admin.do("CLUSTER KEYSLOT {tag}"))
		team.do("AUTH team x")
		team.do("GET team:{tag}0")

		scan := func(format, first, last string) (all string) {
			for cursor := first; ; {
				r := team.do(fmt.Sprintf(format, cursor))
				all += plain(r.Parts[1])
				if cursor = r.Parts[0].Text; cursor == last {
					return all
				}
			}
		}
		listings := map[string]string{}
		for _, line := range []string{"SCAN %s", "SCAN %s COUNT 1", "SCAN %s MATCH *tag*", "LOCKSCAN %s", "SEQSCAN %s"} {
			listings[line] = scan(line, "0", "0")
		}
		for _, line := range []string{
			"KEYS *", `EVAL "return redis.call('keys','*')" 0`, `EVAL "return redis.call('scan',0,'count',1000)" 0`,
			"CLUSTER GETKEYSINSLOT " + slot + " 3", "LEASE NAMES " + lease,
		} {
			listings[line] = plain(team.do(line))
		}
		listings["MULTI"] = plain(team.do("MULTI", "KEYS *", "EXEC"))
		for page := team.do("LEASE NAMES " + lease + " LIMIT 2"); ; page = team.do("LEASE NAMES " + lease + " LIMIT 2 AFTER " + page.Parts[0].Text) {
			listings["LEASE NAMES in pages"] += plain(page)
			if page.Parts[0].Text == "" {
				break
			}
		}
		for line, got := range listings {
			if strings.Count(got, "team:") != 3 || strings.Contains(got, "secret") || strings.Contains(got, fmt.Sprintf("%x", "secret")) {
				t.Errorf("%s returned %s", line, got)
			}
		}
		for range 20 {
			if got := plain(team.do("RANDOMKEY")); !strings.HasPrefix(got, "team:") {
				t.Errorf("RANDOMKEY returned %s", got)
			}
		}
		if got := plain(team.do("SLOWLOG GET -1")); strings.Contains(got, "secret") || !strings.Contains(got, "team:") {
			t.Errorf("SLOWLOG GET returned %s", got)
		}
		if got := plain(team.do("ACL LOG")); strings.Contains(got, "secret") {
			t.Errorf("ACL LOG returned %s", got)
		}
		if hit, miss := plain(team.do("SCAN 0 MATCH secret:* COUNT 1")), plain(team.do("SCAN 0 MATCH absent:* COUNT 1")); hit != miss {
			t.Errorf("the cursor reveals a match: %s and %s", hit, miss)
		}
		if got := firstError(team.try("KPREFIX s")[0]); !strings.HasPrefix(got, "NOPERM") {
			t.Errorf("KPREFIX returned %q", got)
		}
		for _, line := range []string{"KEYS *", "SLOWLOG GET -1", "ACL LOG"} {
			if got := plain(admin.do(line)); !strings.Contains(got, "secret") {
				t.Errorf("%s hides names from the administrator: %s", line, got)
			}
		}
	})
}

// The limit ends the whole transaction, as the other limits do.
func TestExecCannotOverfillALease(t *testing.T) {
	simulate(t, configWith(t), 1, func(s *simulated) {
		c := s.dial(0)
		lease := plain(c.do("LEASE GRANT 600000"))
		reply := c.try(`EVAL "for i=1,20001 do redis.pcall('kset','k'..i,1,'lease',ARGV[1]) end" 0 ` + lease)[0]
		if !strings.Contains(firstError(reply), "more than 20000 keys and locks") {
			t.Errorf("the script returned %s", plain(reply))
		}
		c.want(0, "DBSIZE")
	})
}
