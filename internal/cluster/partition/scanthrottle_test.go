package partition

import (
	"testing"
	"time"
)

// TestBulkReadsRest sees which answers are held back, and for how long.
func TestBulkReadsRest(t *testing.T) {
	onReplica(t, &counterClock{}, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		for _, c := range []struct {
			took   time.Duration
			writes bool
			rests  time.Duration
		}{
			{bulkAfter, true, 0},
			{5 * bulkAfter, false, 0},
			{5 * bulkAfter, true, 5 * bulkAfter * bulkRest},
			{time.Second, true, bulkRestMax},
		} {
			b := beginBulk(Part{Replica: r})
			if c.writes {
				if _, err := r.Write(t.Context(), setTo("k", "v")); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(c.took - time.Since(b.began))
			ended := time.Now()
			if b.rest(t.Context()); time.Since(ended) != c.rests {
				t.Errorf("%+v: held back for %v", c, time.Since(ended))
			}
		}
	})
}
