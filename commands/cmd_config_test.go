package commands

import (
	"strings"
	"testing"

	"kahuna/commands/command"
)

// budgeted is a backend with a memory budget.
type budgeted struct{ *fake }

func (b budgeted) Info() command.NodeInfo {
	info := b.fake.Info()
	info.MemoryMax = 1 << 30
	return info
}

func TestMaxmemoryCanOnlyBeTurnedOff(t *testing.T) {
	r := newFixture(command.Limits{})
	c := r.client(1, 2)
	c.s.h.Backend = budgeted{r.fake}
	if got := c.do(t, "CONFIG SET maxmemory 0"); got != "+OK\r\n" {
		t.Errorf("maxmemory 0: %q", got)
	}
	if got := c.do(t, "CONFIG SET maxmemory 1000"); !strings.Contains(got, "immutable") {
		t.Errorf("maxmemory 1000: %q", got)
	}
}
