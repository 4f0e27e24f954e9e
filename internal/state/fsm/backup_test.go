package fsm

import (
	"fmt"
	"testing"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
)

// One Export examines a bounded number of keys even if none has changed, so a remote caller does
// not time out.
func TestExportOfUnchangedKeysIsBounded(t *testing.T) {
	longtest.SkipIfShort(t)
	r := newReplica(t, op.Position{}, op.Position{})
	const keys, answers = exportSeenMax + 1000, 10
	for i := 0; i < keys; i += 1000 {
		u := make(RequestBatch, 1000)
		for k := range u {
			u[k] = set(fmt.Sprint("k", i+k), "v")
		}
		r.do(u)
	}
	var since op.Timestamp
	for i := range answers {
		since = r.now
		r.one(&op.SeqNext{Name: []byte("s"), Count: 1, Idem: fmt.Append(nil, i), IdemMilli: 1 << 30})
	}
	r.one(set("new", "v"))
	for _, c := range []struct {
		space       op.Space
		since       op.Timestamp
		pages, rows int
	}{{op.SpaceKey, 0, 2, keys + 1}, {op.SpaceKey, since, 2, 1}, {op.SpaceIdem, 0, 1, answers}, {op.SpaceIdem, since, 1, 1}} {
		pages, rows := 0, 0
		for o := (&op.Export{Space: c.space, Since: c.since, MaxBytes: 64 << 20}); ; {
			res := r.read(o)
			all, err := op.DecodeRows(res.Value)
			if err != nil {
				t.Fatal(err)
			}
			if pages, rows = pages+1, rows+len(all); len(all) > 0 {
				o.After = all[len(all)-1].Name
			}
			if res.Next == nil {
				break
			}
			o.From = *res.Next
		}
		if pages != c.pages || rows != c.rows {
			t.Errorf("space %d since %d: %d rows on %d pages, want %d on %d", c.space, c.since, rows, pages, c.rows, c.pages)
		}
	}
}
