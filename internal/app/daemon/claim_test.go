package daemon

import (
	"testing"
	"time"

	"kahuna/internal/cluster/membership"
)

func TestClaimWait(t *testing.T) {
	for _, c := range []struct {
		settings []string
		want     time.Duration
	}{
		{nil, localClaimWait},
		{[]string{"requirepass", "p"}, localClaimWait},
		{[]string{"cluster-secret-file", "secret"}, membership.MemberDialWait},
		{[]string{"peer-listen", "127.0.0.1:0"}, 0},
		{[]string{"peer-listen", "127.0.0.1:0", "advertise-peer-port", "7000"}, localClaimWait},
	} {
		if got := claimWait(configWith(t, c.settings...)); got != c.want {
			t.Errorf("with %q, the node waits %v, want %v", c.settings, got, c.want)
		}
	}
}
