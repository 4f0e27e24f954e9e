package commands

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"kahuna/commands/command"
	"kahuna/internal/net/rpc/rpctest"
	"kahuna/internal/op"
	"kahuna/internal/redis/cursor"
)

// itemCounter counts the items that the backend returns.
type itemCounter struct {
	command.Backend
	items int
}

func (b *itemCounter) Do(ctx context.Context, ops []op.Op) []op.Outcome {
	out := b.Backend.Do(ctx, ops)
	for i := range out {
		b.items += len(out[i].Items)
	}
	return out
}

// A scan of a crowded slot reads and returns each name once, whichever nodes receive its calls. After a restart of
// the node that has issued its cursor, it repeats names.
func TestScanAcrossNodes(t *testing.T) {
	const names = 500
	r := newFixture(command.Limits{})
	writer := r.client(1, 2)
	for i := range names {
		name := fmt.Sprintf("{tenant}%s:%d", strings.Repeat("p", 40), i)
		writer.do(t, "SET "+name+" v")
		writer.do(t, "LOCK "+name+" owner 60000")
		writer.do(t, "SEQNEXT "+name)
	}
	for _, command := range []string{"SCAN %d", "SCAN %d MATCH *p:* TYPE string COUNT 3", "LOCKSCAN %d", "SEQSCAN %d COUNT 50"} {
		for _, restart := range []bool{false, true} {
			ids, backend := []string{"a", "b", "c"}, &itemCounter{Backend: r.fake}
			net, nodes := rpctest.NewNetwork(ids...), map[string]*client{}
			start := func(id string) {
				o := r.options
				o.Backend, o.Cursors = backend, cursor.New(cursor.DefaultLimit)
				o.Cursors.Connect(net.Start(id))
				r.Handler = NewHandler(o)
				r.docs.add(r.Handler)
				nodes[id] = r.client(1, 2)
			}
			for _, id := range ids {
				start(id)
			}
			seen, returned := map[string]bool{}, 0
			for call, at := 0, uint64(0); call == 0 || at != 0; call++ {
				id := ids[call%len(ids)]
				var page []string
				if at, page = parseScanReply(t, nodes[id].do(t, fmt.Sprintf(command, at))); call > names {
					t.Fatalf("%s, restart %v: the scan does not end", command, restart)
				}
				for _, name := range page {
					seen[name] = true
				}
				if returned += len(page); restart && call == 1 {
					start(id)
				}
			}
			repeated := returned > names || backend.items > names
			if len(seen) != names || repeated != restart {
				t.Errorf("%s, restart %v: read %d, returned %d, distinct %d; want %d",
					command, restart, backend.items, returned, len(seen), names)
			}
		}
	}
}

// A cursor that is stored nowhere starts its slot again.
func TestScanWithLostCursor(t *testing.T) {
	c := newFixture(command.Limits{}).client(1, 2)
	c.do(t, "MSET {t}a 1 {t}c 1")
	lost, _ := cursor.New(1).Issue(op.SpaceKey, cursor.Position{Slot: op.Slot([]byte("t")), Name: []byte("{t}b")}, op.Newest)
	if next, keys := scanPage(t, c, lost); next != 0 || len(keys) != 2 {
		t.Errorf("got cursor %d and keys %q", next, keys)
	}
}

// The members at the cursor are always newer than the scan, and a permanent one lies behind them.
func TestScanSkipsNewerMembers(t *testing.T) {
	c := newFixture(command.Limits{}).client(1, 2)
	added := 0
	add := func(count int) {
		line := "SADD s worker"
		for range count {
			line += fmt.Sprintf(" job:%06d", added)
			added++
		}
		c.do(t, line)
	}
	add(200)
	var page []string
	for calls, at := 0, uint64(0); calls == 0 || at != 0; calls++ {
		if calls == 100 {
			t.Fatal("the scan does not end")
		}
		at, page = parseScanReply(t, c.do(t, fmt.Sprint("SSCAN s ", at)))
		add(20)
	}
	if !slices.Contains(page, "worker") {
		t.Errorf("the last page is %q", page)
	}
}
