package locks

import (
	"errors"
	"testing"
	"time"

	"kahuna/internal/op"
	"kahuna/mvcc"
	"kahuna/mvcc/viewtest"
)

type peeker struct{ *viewtest.View }

func (p peeker) Peek(n op.Name) (mvcc.Record, bool, error) { return p.Get(n) }

// The barrier refuses a request at least until the request's age does.
func TestBarrierOutlivesEarlierRequests(t *testing.T) {
	v := peeker{viewtest.New()}
	v.Begin(v.Now().Add(1000))
	name, owner := []byte("lock"), []byte("owner")
	raised, err := RaiseBarrier(v, &op.LockRelease{Name: name, Owner: owner})
	if err != nil {
		t.Fatal(err)
	}
	for _, age := range []time.Duration{time.Millisecond, SinceAgeMax - time.Millisecond, SinceAgeMax, barrierLifetime, 2 * barrierLifetime} {
		v.Begin(raised.Add(age.Milliseconds()))
		err := CheckBarrier(v, &op.LockAcquire{Name: name, Owner: owner, Since: raised - 1}, v.Now())
		if !errors.Is(err, ErrBarred) {
			t.Errorf("after %v, a request from before the barrier got %v", age, err)
		}
		err = CheckBarrier(v, &op.LockAcquire{Name: name, Owner: owner, Since: raised}, v.Now())
		if errors.Is(err, ErrBarred) != (age >= SinceAgeMax) {
			t.Errorf("after %v, a request from after the barrier got %v", age, err)
		}
	}
}
