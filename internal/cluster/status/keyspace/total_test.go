package keyspace

import (
	"strings"
	"testing"

	"kahuna/internal/net/rpc/rpctest"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

func counted(keys int64) Totals { return Totals{3: {Keys: keys}} }

func TestTotalCountsEachRangeOnce(t *testing.T) {
	part := func(from, to uint16, epoch uint64, keys int64) fsm.KeyCounts {
		return fsm.KeyCounts{From: op.Position{Slot: from}, To: op.Position{Slot: to}, Epoch: epoch, Databases: counted(keys), Complete: true}
	}
	incomplete := fsm.KeyCounts{Epoch: 1, Databases: counted(9)}
	for name, c := range map[string]struct {
		all     []fsm.KeyCounts
		keys    int64
		covered bool
	}{
		"nothing":      {nil, 0, false},
		"two replicas": {[]fsm.KeyCounts{part(5, 0, 1, 2), part(0, 5, 1, 1), part(5, 0, 1, 4)}, 3, true},
		"gap":          {[]fsm.KeyCounts{part(0, 5, 1, 1), part(7, 0, 1, 2)}, 3, false},
		"split":        {[]fsm.KeyCounts{part(0, 0, 1, 8), part(0, 5, 2, 1), part(5, 0, 2, 2)}, 3, true},
		"merge":        {[]fsm.KeyCounts{part(0, 5, 1, 1), part(5, 0, 2, 2), part(0, 0, 3, 4)}, 4, true},
		"lagging":      {[]fsm.KeyCounts{part(0, 0, 1, 4), {Epoch: 1, Index: 1, Databases: counted(5), Complete: true}}, 5, true},
		"incomplete":   {[]fsm.KeyCounts{incomplete}, 9, false},
		"completed":    {[]fsm.KeyCounts{incomplete, part(0, 0, 1, 4)}, 4, true},
	} {
		if got, covered := total(c.all); got[3].Keys != c.keys || covered != c.covered {
			t.Errorf("%s: got %d keys, %v; want %d, %v", name, got[3].Keys, covered, c.keys, c.covered)
		}
	}
}

func TestWireFormat(t *testing.T) {
	counts := fsm.KeyCounts{To: op.Position{Slot: 1, Name: []byte("a")}, Epoch: 2, Index: 6, Complete: true}
	counts.Databases[0] = fsm.DatabaseCounts{Keys: 4, Expiring: 3, MeanExpiry: 5}
	rpctest.Golden(t, []fsm.KeyCounts{counts}, "01 0000 010161 02 06 01 04 03 05"+strings.Repeat(" 000000", op.Databases-1))
}
