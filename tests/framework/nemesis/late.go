package nemesis

import (
	"maps"
	"slices"

	"kahuna/tests/framework"
)

// LateBytes is the counter of the bytes that LateDelivery has delivered.
const LateBytes = "bytes delivered late"

// LateDelivery holds back the requests on all links but those of one node, through which the senders repeat them.
// It delivers the first copies 15 to 35 s later. The leaders change in between, and most of them then return.
var LateDelivery = Fault{Name: "late delivery", Exclusive: true, Begin: func(n *Nemesis) ([]int, bool, error) {
	leaders, links := n.Leaders(), Star(n.shuffled())
	for _, l := range links {
		if err := n.HoldBack(l.From, l.To); err != nil {
			return nil, false, err
		}
	}
	n.Pause(8000, 4000)
	if err := n.awaitServing("during late delivery", n.Members()); err != nil {
		return nil, false, err
	}
	n.moveLeaders(4)
	n.Pause(7000, 14_000)
	for _, id := range slices.Sorted(maps.Keys(leaders)) {
		if n.Rng.IntN(4) > 0 {
			n.tryOperate("PARTITION", "LEADER", id, framework.Name(leaders[id]))
		}
	}
	n.Pause(500, 500) // A new leader accepts no waiters at first.
	for _, l := range links {
		bytes, err := n.Deliver(l.From, l.To)
		if err != nil {
			return nil, false, err
		}
		n.Observer.Count(LateBytes, bytes)
	}
	return nil, false, nil
}}
