package config

import (
	"reflect"
	"slices"
	"testing"
)

func TestMemoryBudgetScalesOnlyDefaults(t *testing.T) {
	withBudget := func(budget int64, environ ...string) *Config {
		t.Helper()
		c, err := Load(Sources{Flag: func(string) (string, bool) { return "", false }, Environ: environ, MemoryBytes: budget})
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	want := Default()
	want.MemoryBytes = largeBudget
	if got := withBudget(largeBudget); !reflect.DeepEqual(got, want) {
		t.Errorf("a large budget changed a default: %+v", got)
	}
	c := withBudget(largeBudget, "KAHUNA_MEMORY_BYTES_MAX=268435456", "KAHUNA_REQUEST_BYTES_MAX=67108864", "KAHUNA_MULTI_BYTES_MAX=67108864")
	if c.MemoryBytes != smallBudget || c.Commands.ReplyBytes != 16*mib || c.Commands.QueuedBytes != 64*mib || c.Partition.QueueBytes != 64*mib {
		t.Errorf("small budget: %+v", c)
	}
	given := func(v Value) bool { return v.Key == "multi-bytes-max" || v.Key == "memory-bytes-max" }
	if !slices.Contains(c.Lowered(), Value{"clients-max", "2000"}) || slices.ContainsFunc(c.Lowered(), given) {
		t.Errorf("the lowered defaults are %v", c.Lowered())
	}
}
