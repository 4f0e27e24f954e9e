package commands

import (
	"context"
	"strings"
	"testing"

	"kahuna/commands/command"
	"kahuna/internal/op"
)

// scanRecorder is a backend that notes the prefix of the last scan. Its snapshots read the present.
type scanRecorder struct {
	*fake
	prefix *[]byte
}

func (r scanRecorder) Do(ctx context.Context, ops []op.Op) []op.Outcome {
	if o, ok := ops[0].(*op.Scan); ok {
		*r.prefix = o.Prefix
	}
	return r.fake.Do(ctx, ops)
}

func (r scanRecorder) Snapshot(ctx context.Context, at op.Timestamp) (command.Doer, op.Timestamp, error) {
	_, at, err := r.fake.Snapshot(ctx, at)
	return r, at, err
}

func TestPatternsScanOnlyTheirPrefix(t *testing.T) {
	r, prefix := newFixture(command.Limits{}), new([]byte)
	o := r.options
	o.Backend = scanRecorder{r.fake, prefix}
	c := &client{s: NewHandler(o).Open(command.Conn{ID: 1})}
	for db, selection := range []string{"SELECT 0", "SELECT 1"} {
		c.do(t, selection)
		c.do(t, "MSET few/1 v other v")
		for _, line := range []string{"KEYS few/?", "SCAN 0 MATCH few/*"} {
			*prefix = nil
			got := c.do(t, line)
			if want := op.DB(db).Qualify([]byte("few/")); string(*prefix) != string(want) || !strings.HasSuffix(got, "*1\r\n$5\r\nfew/1\r\n") {
				t.Errorf("%s in database %d: got %q from a scan of %q", line, db, got, *prefix)
			}
		}
	}
}
