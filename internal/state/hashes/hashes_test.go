package hashes

import (
	"strings"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/state/collection"
	"kahuna/mvcc/viewtest"
)

// Increments and the limit of a reply are the same in both formats.
func TestIncrementsInBothFormats(t *testing.T) {
	for _, rules := range []op.ClusterVersion{op.V1, op.V2} {
		v := viewtest.New()
		v.Rules = rules
		for _, step := range [][2]string{
			{"hincr h n 20", "done int 20 rev 1"},
			{"hincrfloat h n 0.5", `done int 0 "20.5" rev 2`},
			{"hincr h n 1", "not an integer"},
			{"hincrfloat h n inf", "not finite"},
			{"hget h max 4 n", `no found int 1 "20.5" rev 2`},
			{"hget h max 3 n", "too large"},
		} {
			if got := show(viewtest.Exec(t, v, parse(viewtest.NewArgs(strings.Fields(step[0]))), Run)); got != step[1] {
				t.Errorf("version %d, %s: got %s, want %s", rules, step[0], got, step[1])
			}
		}
		if rec, _, _ := v.Get(op.Key([]byte("h"))); collection.IsHead(rec.Type, rec.Value) != (rules == op.V2) {
			t.Errorf("version %d stores %x", rules, rec.Value)
		}
	}
}

func TestOnlyVersion1LimitsTheSize(t *testing.T) {
	key := []byte("h")
	set := func(rules op.ClusterVersion, maxBytes int) (status op.Status, storedBytes int) {
		v := viewtest.New()
		v.Rules = rules
		res := viewtest.Exec(t, v, &op.HashIncr{Key: key, Field: key, Delta: 1, MaxBytes: uint64(maxBytes)}, Run)
		rec, _, _ := v.Get(op.Key(key))
		return res.Status, len(rec.Value)
	}
	_, size := set(op.V1, 100)
	for _, c := range []struct {
		rules    op.ClusterVersion
		maxBytes int
		want     op.Status
	}{{op.V1, size, op.OK}, {op.V1, size - 1, op.TooLarge}, {op.V2, 1, op.OK}} {
		if got, _ := set(c.rules, c.maxBytes); got != c.want {
			t.Errorf("%+v: status %d", c, got)
		}
	}
}
