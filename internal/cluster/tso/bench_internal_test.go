package tso

import (
	"context"
	"testing"

	"kahuna/internal/base/clock"
	"kahuna/internal/op"
)

// BenchmarkAllocate measures the oracle's critical section, without a quorum or a network.
func BenchmarkAllocate(b *testing.B) {
	o := &oracle{clock: clock.Real(), ahead: DefaultBoundAhead, jump: DefaultMaxJump,
		raise: func(_ context.Context, until op.Timestamp) (op.Timestamp, error) { return until, nil }}
	if err := o.lead(1, 0, o.clock.Wall()); err != nil {
		b.Fatal(err)
	}
	defer o.close()
	b.ResetTimer()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			if _, err := o.nextUnconfirmed(context.Background(), 1); err != nil {
				b.Error(err)
				return
			}
		}
	})
}
