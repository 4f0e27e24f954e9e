package coord

import (
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

func TestOwnWriteInAPageHasItsLease(t *testing.T) {
	n := &name{id: op.Key([]byte("k")), next: mvcc.Record{Lease: 7}}
	for asked, want := range map[bool]op.LeaseID{false: 0, true: 7} {
		if got := overlay(nil, &op.Scan{Leases: asked}, n)[0].Lease; got != want {
			t.Errorf("with Leases %v, the lease is %d, want %d", asked, got, want)
		}
	}
}
