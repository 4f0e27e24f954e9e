package keys

import (
	"math"
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc/viewtest"
)

func TestExpiryAfterTheLastTimestamp(t *testing.T) {
	const now, year2300 = op.EpochUnixMilli + 1000, 10_413_792_000_000
	last := op.MaxTimestamp.UnixMilli()
	for _, test := range []struct {
		version op.ClusterVersion
		expiry  op.Expiry
		want    int64
	}{
		{op.V3, op.Expiry{Mode: op.ExpiryAt, Milli: last}, last},
		{op.V3, op.Expiry{Mode: op.ExpiryAt, Milli: last + 1}, last + 1},
		{op.V3, op.Expiry{Mode: op.ExpiryAt, Milli: math.MaxInt64}, math.MaxInt64},
		{op.V3, op.Expiry{Mode: op.ExpiryIn, Milli: year2300 - now}, year2300},
		{op.V3, op.Expiry{Mode: op.ExpiryIn, Milli: math.MaxInt64}, math.MaxInt64},
		{op.V2, op.Expiry{Mode: op.ExpiryAt, Milli: year2300}, last},
	} {
		v, key := viewtest.New(), []byte("k")
		v.Rules = test.version
		v.Begin(op.FromUnixMilli(now))
		if _, err := Set(v, &op.Set{Key: key, Expiry: test.expiry}); err != nil {
			t.Fatal(err)
		}
		r, _, err := v.Get(op.Key(key))
		if err != nil || r.ExpireAt.UnixMilli() != test.want {
			t.Errorf("%+v: the key expires at %d, %v", test, r.ExpireAt.UnixMilli(), err)
		}
		later := &op.Expire{Key: key, Expiry: op.Expiry{Mode: op.ExpiryAt, Milli: year2300 + 1}, Conds: op.ExpireLater}
		res, err := Expire(v, later)
		if want := test.version >= op.V3 && test.want <= year2300; err != nil || res.Done != want {
			t.Errorf("%+v: EXPIREAT GT is done: %t, %v", test, res.Done, err)
		}
	}
}
