package health

import (
	"cmp"
	"fmt"
	"slices"

	"kahuna/internal/base/text"
	"kahuna/internal/net/rpc"
)

// BrokenLink describes a node that From reaches only through Relay, which is "" if no path carries all calls. A link
// that fails in both directions appears twice.
type BrokenLink struct {
	From  string `json:"from"`
	To    string `json:"to"`
	Relay string `json:"relay"`
	Error string `json:"error"` // of the last direct attempt
}

// addBrokenLinks adds the links that the nodes have reported, and degrades the report if there are any.
func (v *view) addBrokenLinks(r *Report, reported []rpc.BrokenLink) {
	var pairs []string
	name := v.state.DisplayName
	for _, l := range reported {
		r.BrokenLinks = append(r.BrokenLinks, BrokenLink{From: name(l.From), To: name(l.To), Relay: name(l.Relay), Error: l.Error})
		pairs = append(pairs, v.describeEnds(l))
	}
	if len(pairs) == 0 {
		return
	}
	slices.SortFunc(r.BrokenLinks, func(a, b BrokenLink) int { return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To)) })
	pairs = slices.Compact(slices.Sorted(slices.Values(pairs)))
	// The loss of a relay may separate the ends of a link, so each link counts as the loss of one end.
	r.FaultTolerance = max(0, r.FaultTolerance-len(pairs))
	r.ZoneTolerance.Tolerant = false // A zone may hold every relay.
	r.CaughtUp = r.CaughtUp && r.FaultTolerance > 0

	first := r.BrokenLinks[0]
	problem := fmt.Sprintf("the link from %s to %s is broken (%s), and %s relays its traffic", first.From, first.To, first.Error, cmp.Or(first.Relay, "no node"))
	if len(pairs) > 1 {
		problem += fmt.Sprintf("; %s affected in all", text.Count(len(pairs), "link"))
	}
	r.Degrade(problem)
}

// describeEnds names the two nodes of a link, in the same order for both directions.
func (v *view) describeEnds(l rpc.BrokenLink) string {
	return text.List(v.names([]string{l.From, l.To}))
}

// checkRelay is like checkStop for the links that the node self relays. peers has the state of each peer
// that is up.
func (v *view) checkRelay(self string, peers map[string]stopState, links []rpc.BrokenLink) (helps bool, reason error) {
	for _, l := range links {
		if l.Relay == self && peers[l.From] == stopNone && peers[l.To] == stopNone {
			return true, fmt.Errorf("this node relays the traffic between %s, whose link is broken", v.describeEnds(l))
		}
	}
	return false, nil
}
