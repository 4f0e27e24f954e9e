package commands

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kahuna/commands/command"
)

// aheadFixture returns a fixture whose cluster time is an hour ahead of the returned wall clock.
func aheadFixture() (r *fixture, wall time.Time) {
	r = newFixture(command.Limits{})
	wall = r.clock.Add(-time.Hour)
	r.ClockAhead = func() (time.Duration, time.Time) { return time.Hour, wall }
	return r, wall
}

func TestExpiryThatWouldComeEarlyIsRefused(t *testing.T) {
	r, wall := aheadFixture()
	c := r.client(1, 2)
	for _, form := range []string{"SET k new EXAT %[1]d", "SET k new PXAT %[2]d", "KSET k new EXAT %[1]d", "KSET k new PXAT %[2]d",
		"GETEX k EXAT %[1]d", "GETEX k PXAT %[2]d", "EXPIREAT k %[1]d", "PEXPIREAT k %[2]d NX",
		`EVAL "return redis.call('EXPIREAT', KEYS[1], ARGV[1])" 1 k %[1]d`} {
		for in, refused := range map[time.Duration]bool{
			-time.Second: false, time.Second: true, 90 * time.Minute: true, 2*time.Hour - time.Second: true, 2 * time.Hour: false,
		} {
			c.do(t, "SET k old")
			line := fmt.Sprintf(form, wall.Add(in).Unix(), wall.Add(in).UnixMilli())
			if got := c.do(t, line); strings.HasPrefix(got, "-"+command.ErrClockAhead+" by 1h") != refused {
				t.Errorf("%s, which is in %v: %q", line, in, got)
			}
			if got := c.do(t, "GET k") + c.do(t, "TTL k"); refused && got != "$3\r\nold\r\n:-1\r\n" {
				t.Errorf("after the refusal of %s: %q", line, got)
			}
		}
	}
	got := c.send([]string{"MULTI"}, []string{"SET", "m", "v", "EXAT", fmt.Sprint(wall.Unix() + 60)}, []string{"EXEC"})
	if !strings.Contains(got, "-"+command.ErrClockAhead) {
		t.Errorf("in MULTI: %q", got)
	}
	if got := c.do(t, "SET k v EX 60"); got != "+OK\r\n" {
		t.Errorf("a relative TTL: %q", got)
	}
}

func TestUnixTimeInThePastIsRefusedWhileAhead(t *testing.T) {
	r, wall := aheadFixture()
	c := r.client(1, 2)
	c.do(t, "SET k v")
	for at, refused := range map[string]bool{
		fmt.Sprint(wall.Unix()): true, fmt.Sprint(wall.UnixMilli()): true, strings.Trim(c.do(t, "TIMESTAMP"), ":\r\n"): false, "-1": false, "0": false,
	} {
		if got := c.do(t, "KGET k ASOF "+at); strings.HasPrefix(got, "-"+command.ErrClockAhead) != refused {
			t.Errorf("ASOF %s: %q", at, got)
		}
	}
}

func TestClaimTimeIsWallTimeWhileAhead(t *testing.T) {
	r, wall := aheadFixture()
	c := r.client(1, 2)
	c.do(t, "XADD s 1-1 f v")
	c.do(t, "XGROUP CREATE s g 0")
	c.do(t, fmt.Sprintf("XCLAIM s g me 0 1-1 FORCE TIME %d", wall.UnixMilli()-7000))
	if got := c.do(t, "XPENDING s g - + 1"); !strings.Contains(got, "me\r\n:7000\r\n") {
		t.Errorf("the pending entry is %q, want an idle time of 7000 ms", got)
	}
}
