package e2e

import (
	"strings"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework"
	"kahuna/tests/workload"
)

// Delayed requests spare the later holds of their owner. Without tokens they do not, and the checker
// of the fault campaign notices.
func TestDelayedRequestsOfReusedOwners(t *testing.T) {
	longtest.SkipIfQuick(t)
	s := start(t, framework.ServerConfig{Dir: t.TempDir()})
	for prefix, noTokens := range map[string]bool{"tokens": false, "control": true} {
		w := workload.New(prefix, 1)
		owners := workload.NewReusedOwners(w)
		owners.TTL, owners.NoTokens = time.Hour, noTokens
		c, step := w.NewClient(w.NewConn("node", s.Listen)), owners.NewStep()
		for range 20 {
			step(c)
		}
		c.Close()
		found := strings.Join(append(owners.Check(), w.Failures()...), "\n")
		if noTokens && !strings.Contains(found, "ended early") {
			t.Errorf("the negative control has found %q", found)
		}
		if err := w.Counts().AtLeast(owners.Minimums()); !noTokens && (found != "" || err != nil) {
			t.Errorf("%s; %v", found, err)
		}
	}
	stop(t, s)
}
