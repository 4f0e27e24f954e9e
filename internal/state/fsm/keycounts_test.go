package fsm

import (
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Each batch counts once, whether it is recorded before or after the base that includes it.
func TestExpiryCounterOverlapsApply(t *testing.T) {
	var c expiryCounter
	apply := func(index uint64) {
		c.record(&effects{next: State{Index: index}, changes: []mvcc.Change{
			{Name: op.Key([]byte("k")), Record: mvcc.Record{ExpireAt: op.FromUnixMilli(2e12)}},
		}})
	}
	for _, base := range []int64{1, 3} {
		c.begin(0)
		apply(1)
		apply(2)
		c.finish(uint64(base), expirySums{{keys: base, seconds: base * 2e9}})
		apply(3)
		apply(4)
		if sum, valid := c.get(0); !valid || sum[0].keys != 4 || sum[0].mean() != 2e12 {
			t.Errorf("with a base at index %d: %+v, %v", base, sum, valid)
		}
	}
	if _, valid := c.get(1); valid {
		t.Error("the sum is valid after a restore")
	}
	c.begin(0)
	c.record(&effects{rangeChanged: true})
	c.finish(4, expirySums{})
	if _, valid := c.get(0); valid {
		t.Error("the sum is valid after a range change")
	}
}

func TestMeanExpiryOfManyKeys(t *testing.T) {
	var s expirySum
	s.add(op.FromUnixMilli(2e12+100), 500_000_000)
	s.add(op.FromUnixMilli(2e12+1900), 500_000_000)
	if got := s.mean(); got != 2e12+1000 {
		t.Errorf("the mean is %d", got)
	}
}
