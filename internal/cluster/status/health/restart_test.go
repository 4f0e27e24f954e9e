package health

import (
	"fmt"
	"testing"

	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/status/nodestatus"
)

// restartView returns a view with one group, which has a voter for each letter: u is up, b is behind,
// f is full, d is down, w waits to stop, and s is stopping. The voters are named "0", "1" and so on.
func restartView(letters string, led bool) (*view, map[string]stopState) {
	v := &view{state: &placement.State{}, groups: make([]nodestatus.Group, 1), nodes: map[string]*Node{}}
	peers := map[string]stopState{}
	for i, letter := range letters {
		id, up := string(rune('0'+i)), letter != 'd'
		v.nodes[id] = &Node{Up: up}
		v.state.MetaVoters = append(v.state.MetaVoters, id)
		if led {
			v.groups[0].Leader = "0"
			v.groups[0].Voters = append(v.groups[0].Voters, nodestatus.Voter{Node: id, Reachable: up, CaughtUp: up && letter != 'b', DiskFull: letter == 'f'})
		}
		if up && i > 0 {
			peers[id] = map[rune]stopState{'w': stopWaiting, 's': stopClaimed}[letter]
		}
	}
	return v, peers
}

func TestCheckStop(t *testing.T) {
	for _, c := range []struct {
		voters             string
		led, needed, helps bool
	}{
		{"uuu", true, false, false},
		{"buu", true, false, false},
		{"uuw", true, false, false},
		{"uud", true, true, true},
		{"uub", true, true, true},
		{"uuf", true, true, true},
		{"fuu", true, false, false},
		{"fff", true, false, false},
		{"uus", true, true, true},
		{"uuu", false, true, true},
		{"udd", false, true, false},
		{"uwd", true, true, false},
		{"u", true, false, false},
		{"uu", true, false, false},
		{"uuud", true, true, true},
		{"uuuud", true, false, false},
		{"uuusd", true, true, true},
		{"uuddd", false, true, false},
	} {
		v, peers := restartView(c.voters, c.led)
		if helps, reason := v.checkStop("0", peers); (reason != nil) != c.needed || helps != c.helps {
			t.Errorf("%+v: waiting helps: %v, reason: %v", c, helps, reason)
		}
		if _, reason := v.checkStop("other", peers); reason != nil {
			t.Errorf("%+v: a node without replicas is needed: %v", c, reason)
		}
	}
}

func TestCheckCaughtUp(t *testing.T) {
	for _, c := range []struct {
		voters        string
		led, caughtUp bool
	}{{"uuu", true, true}, {"uud", true, true}, {"uub", true, true}, {"buu", true, false}, {"uuu", false, false}, {"udd", false, false}} {
		v, _ := restartView(c.voters, c.led)
		if err := v.checkCaughtUp("0"); (err == nil) != c.caughtUp {
			t.Errorf("%+v: %v", c, err)
		}
		if err := v.checkCaughtUp("other"); err != nil {
			t.Errorf("%+v: a node without replicas: %v", c, err)
		}
	}
}

// Two sites with one vote each give the meta group two voters, although there are three nodes.
func TestNodesDoNotWaitForAVoterThatIsNotPlanned(t *testing.T) {
	v, peers := restartView("uu", true)
	v.state.Replication = 2
	for id, zone := range []string{"east", "west", "east"} {
		v.state.Nodes = append(v.state.Nodes, placement.Node{ID: fmt.Sprint(id), Zone: zone, Status: placement.Active})
	}
	if err := v.checkCaughtUp("2"); err != nil {
		t.Errorf("the third node is not ready: %v", err)
	}
	if _, err := v.checkStop("0", peers); err != nil {
		t.Errorf("a voter may not stop: %v", err)
	}
}

func TestCheckCaughtUpIgnoresPartitionsWithoutMajority(t *testing.T) {
	for replicas, caughtUp := range map[[3]string]bool{{"0", "1", "3"}: false, {"0", "3", "4"}: true} {
		v, _ := restartView("uuudd", true)
		v.groups = append(v.groups, nodestatus.Group{ID: 1})
		v.state.Ranges = []placement.Range{{ID: 1, Replicas: replicas[:]}}
		if err := v.checkCaughtUp("0"); (err == nil) != caughtUp {
			t.Errorf("a partition without a leader on %v: %v", replicas, err)
		}
	}
}
