package daemon

import (
	"fmt"
	"math"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/raftgroup/simnet"
)

// The commands of the clients' transactions, elections and leases take these round trips between the nodes.
func TestRoundTripsOfClientCalls(t *testing.T) {
	longtest.SkipIfShort(t)
	const roundTrip = 20 * time.Millisecond
	simulate(t, configWith(t), 3, func(s *simulated) {
		s.Net.SetFaults(simnet.Faults{Latency: roundTrip / 2})
		time.Sleep(15 * time.Second) // The leader of the meta group settles.
		for forwards := range 2 {
			c := s.dial((s.AwaitLeader(1) + forwards) % 3)
			defer c.Close()
			fewest := map[string]float64{}
			trips := func(name, line string) string {
				time.Sleep(330 * time.Millisecond)
				began := time.Now()
				reply := plain(c.do(line))
				took := math.Round(float64(time.Since(began)) / float64(roundTrip))
				if known, ok := fewest[name]; !ok || took < known {
					fewest[name] = took
				}
				return reply
			}
			for range 5 {
				lease := trips("grant", "LEASE GRANT 60000")
				token := trips("lock", "LOCK l me 0 LEASE "+lease)
				trips("begin", "BEGIN")
				trips("read", "KGET k META")
				trips("leased write", "KSET leased v LEASE "+lease)
				trips("assertion", "LOCKASSERT l "+token)
				trips("write", "KSET k v")
				trips("commit", "COMMIT")
				trips("revoke", "LEASE REVOKE "+lease+" HOLDER 0")
			}
			write := float64(1 + forwards)
			want := map[string]float64{"grant": write, "lock": write, "begin": 1, "read": 1, "leased write": 1, "assertion": write,
				"write": 0, "commit": write, "revoke": write}
			if fmt.Sprint(fewest) != fmt.Sprint(want) {
				t.Errorf("with %d forwards, the round trips are\n%v, want\n%v", forwards, fewest, want)
			}
		}
	})
}
