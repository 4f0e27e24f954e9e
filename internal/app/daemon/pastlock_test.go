package daemon

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// The server stores neither the queue of a lock nor the clock on which a TTL runs.
func TestRepliesAboutThePastOmitWhatOnlyTheLeaderKnew(t *testing.T) {
	simulate(t, configWith(t), 1, func(s *simulated) {
		c := s.dial(0)
		lease, token := c.do("LEASE GRANT 600000").Text, c.do("LOCK l a 600000 SHARED").Text
		time.Sleep(time.Minute)
		then := c.do("LOCK l b 600000 SHARED").Text
		expect := func(line string, parts ...string) {
			t.Helper()
			got := plain(c.do(line))
			for _, part := range parts {
				if !strings.Contains(got, part) {
					t.Errorf("%s returned %s, which lacks %q", line, got, part)
				}
			}
		}
		firstHold := fmt.Sprint("token ", token, " ttl-ms ")
		expect("LOCKINFO l ASOF "+then, "waiting nil", firstHold+"540000")
		expect("KCHANGES l LOCKS SINCE "+token, "waiting nil", firstHold+"600000")
		c.do("BEGIN READONLY ASOF " + then)
		expect("LOCKINFO l", "waiting nil", firstHold+"nil")
		expect("LEASE INFO "+lease, "ttl-ms nil")
		c.do("ROLLBACK", "BEGIN READONLY")
		expect("LOCKINFO l", "waiting 0", firstHold+"540000")
		expect("LEASE INFO "+lease, "ttl-ms 540000")
	})
}
