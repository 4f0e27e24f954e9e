package fsm

import (
	"testing"

	"kahuna/internal/op"
)

// Each kind of scan returns the lease of the version that it reads, and only on request: a node of 1.9.0 cannot decode it.
func TestScanReturnsLeasesOnRequest(t *testing.T) {
	r, key := replicaAt(t, op.V10), []byte("{t}k")
	r.one(&op.Set{Key: key, Value: []byte("v"), Lease: 7})
	first := r.now
	r.one(&op.Set{Key: key, Value: []byte("v"), Lease: 8})
	slot := op.Slot(key)
	for _, o := range []op.Scan{{}, {ByName: true}, {ByName: true, From: op.Position{Slot: slot}, To: op.Position{Slot: slot + 1}}} {
		for at, lease := range map[op.Timestamp]op.LeaseID{first: 7, r.now: 8} {
			for _, values := range []bool{false, true} {
				o.Space, o.Limit, o.Values, o.Leases = op.SpaceKey, 1, values, false
				expectEqual(t, "the lease without a request", r.readAsOf(at, &o).Items[0].Lease, 0)
				o.Leases = true
				expectEqual(t, "the lease", r.readAsOf(at, &o).Items[0].Lease, lease)
			}
		}
	}
}
