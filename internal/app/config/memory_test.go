package config

import (
	"reflect"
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
	want.MemoryBytesMax = largeBudget
	if got := withBudget(largeBudget); !reflect.DeepEqual(got, want) {
		t.Errorf("a large budget changed a default: %+v", got)
	}
	c := withBudget(largeBudget, "KAHUNA_MEMORY_BYTES_MAX=268435456", "KAHUNA_REQUEST_BYTES_MAX=67108864", "KAHUNA_MULTI_BYTES_MAX=67108864")
	if c.MemoryBytesMax != smallBudget || c.ReplyBytesMax != 16*mib || c.MultiBytesMax != 64*mib || c.QueueBytesMax != 64*mib {
		t.Errorf("small budget: %+v", c)
	}
}
