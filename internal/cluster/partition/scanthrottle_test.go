package partition

import (
	"testing"
	"time"
)

// TestScanThrottle checks which pages are delayed, and for how long.
func TestScanThrottle(t *testing.T) {
	onReplica(t, &counterClock{}, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		for _, c := range []struct {
			took   time.Duration
			writes bool
			rests  time.Duration
		}{
			{slowScan, true, 0},
			{5 * slowScan, false, 0},
			{5 * slowScan, true, 5 * slowScan * scanDelayFactor},
			{time.Second, true, scanDelayMax},
		} {
			b := beginScan(&r.stats)
			if c.writes {
				if _, err := r.Write(t.Context(), setTo("k", "v")); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(c.took - time.Since(b.began))
			ended := time.Now()
			if b.delay(t.Context()); time.Since(ended) != c.rests {
				t.Errorf("%+v: held back for %v", c, time.Since(ended))
			}
		}
	})
}
