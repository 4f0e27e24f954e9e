package commands

import (
	"strings"
	"testing"

	"kahuna/commands/command"
)

func TestLateBreakSparesTheNextHold(t *testing.T) {
	c := newFixture(command.Limits{}).client(1, 2)
	breakFirst := "LOCKBREAK l o TOKEN " + strings.Trim(c.do(t, "LOCK l o 60000"), ":\r\n")
	if got := c.do(t, breakFirst); got != ":1\r\n" {
		t.Fatalf("%s: %q", breakFirst, got)
	}
	second := c.do(t, "LOCK l o 60000")
	if got := c.do(t, breakFirst); got != ":0\r\n" || c.do(t, "LOCKEXTEND l o 60000") != second {
		t.Errorf("the repeated %s returned %q, or ended the next hold", breakFirst, got)
	}
}

func TestLeaseIsNotBoundForAClientThatHasGone(t *testing.T) {
	r := newFixture(command.Limits{})
	id := strings.Trim(r.client(1, 2).do(t, "LEASE GRANT 60000"), ":\r\n")
	b := &blocking{s: r.Open(command.Conn{ID: 2, Gone: func() bool { return true }})}
	b.s.Serve(t.Context(), bytesOf("LEASE RENEW "+id+" CONNECTION"), &b.w)
	if got := string(b.w.Bytes()); !strings.HasPrefix(got, "-TRYAGAIN lease "+id+" was not bound") {
		t.Errorf("the reply is %q", got)
	}
}
