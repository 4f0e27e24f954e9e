package health

import (
	"strings"
	"testing"

	"kahuna/internal/net/rpc"
)

func brokenLink(from, to, relay string) rpc.BrokenLink {
	return rpc.BrokenLink{From: from, To: to, Relay: relay, Error: "no answer"}
}

func TestBrokenLinksDegradeTheReport(t *testing.T) {
	both := []rpc.BrokenLink{brokenLink("1", "0", "2"), brokenLink("0", "1", "2")}
	for _, c := range []struct {
		links     []rpc.BrokenLink
		tolerance int
		reason    string
	}{
		{nil, 2, ""},
		{both[:1], 1, "the link from 1 to 0 is broken (no answer), and 2 relays its traffic"},
		{both, 1, "the link from 0 to 1 is broken (no answer), and 2 relays its traffic"},
		{append(both, brokenLink("3", "4", "2"), brokenLink("3", "1", "2")), 0, "3 links affected in all"},
	} {
		v, _ := restartView("uuuuu", true)
		r := &Report{Verdict: Healthy, FaultTolerance: 2, CaughtUp: true}
		v.addBrokenLinks(r, c.links)
		if step := r.NextStep(); strings.Contains(step, "Keep 2 running") != (c.links != nil) {
			t.Errorf("links %v: the next step is %q", c.links, step)
		}
		if (r.Verdict == Healthy) != (c.links == nil) || !strings.Contains(r.Reason, c.reason) || len(r.BrokenLinks) != len(c.links) ||
			r.FaultTolerance != c.tolerance || r.CaughtUp != (c.tolerance > 0) {
			t.Errorf("links %v: got %+v", c.links, r)
		}
	}
}

func TestBrokenLinkWithoutARelay(t *testing.T) {
	v, _ := restartView("uuu", true)
	r := &Report{Verdict: Healthy}
	v.addBrokenLinks(r, []rpc.BrokenLink{brokenLink("1", "0", "")})
	if r.Verdict != Degraded || !strings.Contains(r.Reason, "no node relays") || !strings.Contains(r.NextStep(), "can fail") {
		t.Errorf("got %+v with the next step %q", r, r.NextStep())
	}
}

func TestRelayWaitsBeforeItStops(t *testing.T) {
	for _, c := range []struct {
		nodes string
		link  rpc.BrokenLink
		waits bool
	}{
		{"uuu", brokenLink("1", "2", "0"), true},
		{"uuu", brokenLink("1", "0", "2"), false},
		{"uuw", brokenLink("1", "2", "0"), false},
	} {
		v, peers := restartView(c.nodes, true)
		if helps, reason := v.checkRelay("0", peers, []rpc.BrokenLink{c.link}); helps != c.waits || (reason != nil) != c.waits {
			t.Errorf("%+v: waiting helps: %v, reason: %v", c, helps, reason)
		}
	}
}
