package nodestatus

import (
	"strings"
	"testing"
	"time"
)

func TestDistantNodeCountsOnlyIfWritesNeedIt(t *testing.T) {
	const near, far = time.Millisecond, 200 * time.Millisecond
	times := peerTimes{roundTrips: map[string]time.Duration{"near": near, "near2": near, "far": far, "far2": far}}
	if got := times.quorumRoundTrip(); got != near {
		t.Errorf("a majority of the nodes is %v away, want %v", got, near)
	}
	times.roundTrips["failed"], times.unreachable = near, []string{"failed"}
	for group, want := range map[string]time.Duration{
		"self near far":   near,
		"near near2 far":  near,
		"far self near":   far,
		"self far far2":   far,
		"self down far":   far,
		"self failed far": far,
	} {
		members := strings.Fields(group)
		if got := times.groupRoundTrip("self", members[0], members); got != want {
			t.Errorf("the group %q, whose first member leads, is %v away, want %v", group, got, want)
		}
	}
}
