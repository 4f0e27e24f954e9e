package compat

import (
	"testing"

	"kahuna/commands/scripttest"
)

// TestOperatorsAsRedis compares operator commands with Redis in both protocol versions.
func TestOperatorsAsRedis(t *testing.T) {
	steps := scripttest.Load(t, "testdata/operators.script")
	redis := scripttest.Redis(t)
	for _, proto := range []string{"2", "3"} {
		want, got := scripttest.Dial(t, redis), scripttest.Dial(t, addr)
		for _, call := range []scripttest.Call{want, got} {
			if _, err := call([]string{"HELLO", proto}); err != nil {
				t.Fatal(err)
			}
		}
		if n := scripttest.Compare(t, steps, want, got); n < 100 {
			t.Errorf("%d steps only", n)
		}
	}
}
