package commands

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"kahuna/commands/command"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// full accepts a number of pages of deletions and rejects the rest.
type full struct {
	*fake
	left int
}

func (f *full) Do(ctx context.Context, ops []op.Op) []op.Outcome {
	if _, ok := ops[0].(*op.Delete); ok {
		if f.left--; f.left < 0 {
			err := fmt.Errorf("%w: the disk is nearly full; nothing was changed", router.ErrTryAgain)
			return slices.Repeat([]op.Outcome{{Err: err}}, len(ops))
		}
	}
	return f.fake.Do(ctx, ops)
}

// FLUSHALL must not claim that nothing was changed once it has deleted keys.
func TestInterruptedFlushIsUncertain(t *testing.T) {
	for left, want := range []string{"-TRYAGAIN ", "-UNCERTAIN ", "+OK"} {
		r := newFixture(command.Limits{})
		r.Handler.Backend = &full{r.fake, left}
		c := r.client(1, 2)
		for i := range 600 { // more than one page
			c.do(t, fmt.Sprint("SET k", i, " 1"))
		}
		got := c.do(t, "FLUSHALL")
		if !strings.HasPrefix(got, want) || strings.Contains(got, "nothing was changed") != (left == 0) {
			t.Errorf("after %d pages: %q", left, got)
		}
	}
}

// busy appends to the list l before each request of a command.
type busy struct{ *fake }

func (b busy) Do(ctx context.Context, ops []op.Op) []op.Outcome {
	b.fake.Do(ctx, []op.Op{&op.ListPush{Key: []byte("l"), Elements: [][]byte{[]byte("new")}}})
	return b.fake.Do(ctx, ops)
}

func TestFlushDeletesAKeyThatChangesMeanwhile(t *testing.T) {
	for _, line := range []string{"FLUSHDB", "FLUSHALL", "FLUSHALL ASYNC"} {
		r := newFixture(command.Limits{})
		r.Handler.Backend = busy{r.fake}
		c := r.client(1, 2)
		c.do(t, "RPUSH l old")
		if got := c.do(t, line) + c.do(t, "LRANGE l 0 -1"); !strings.HasPrefix(got, "+OK") || strings.Contains(got, "old") {
			t.Errorf("%s and LRANGE returned %q", line, got)
		}
	}
}

// An asynchronous flush deletes one page, and hides the other keys of its databases.
func TestAsynchronousFlushDeletesOnePage(t *testing.T) {
	for line, other := range map[string]string{"FLUSHDB ASYNC": ":1", "FLUSHALL ASYNC": ":0"} {
		r := newFixture(command.Limits{})
		r.Handler.Backend = &full{r.fake, 1}
		c := r.client(1, 2)
		c.do(t, "SELECT 3")
		c.do(t, "SET other 1")
		c.do(t, "SELECT 0")
		for i := range 1200 {
			c.do(t, fmt.Sprint("SET k", i, " 1"))
		}
		got := c.do(t, line) + c.do(t, "DBSIZE") + c.do(t, "SELECT 3") + c.do(t, "DBSIZE")
		if got, want := strings.ReplaceAll(got, "\r\n", ""), "+OK:0+OK"+other; got != want {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}

// fullTxn is a transaction over an endless key range that rejects every write.
type fullTxn struct{ pages int }

func (f *fullTxn) Do(_ context.Context, ops []op.Op) []op.Outcome {
	out := make([]op.Outcome, len(ops))
	for i, o := range ops {
		scan, ok := o.(*op.Scan)
		if !ok || f.pages == 1000 {
			out[i].Err = errors.New("too large")
			continue
		}
		f.pages++
		next := scan.From
		next.Slot++
		out[i].Items, out[i].Next = []op.Item{{Key: []byte("k")}}, &next
	}
	return out
}

// An oversized flush inside a transaction fails before it has read all keys.
func TestFlushInTransactionIsBounded(t *testing.T) {
	c, tx := newFixture(command.Limits{}).client(1, 2), &fullTxn{}
	args := bytesOf("FLUSHDB")[0].Args
	flush := c.s.parse(commandLine{c.s.Table.Find(args[0]), args, 0})
	err := c.s.TxnCall(&c.w, tx).Perform(t.Context(), &flush)
	if err == nil || tx.pages != 1 {
		t.Errorf("%v after %d pages", err, tx.pages)
	}
}

// RANDOMKEY reads a snapshot. Pages of the current state could all miss a key that moves between them.
func TestRandomKeyReadsASnapshot(t *testing.T) {
	r := newFixture(command.Limits{})
	c := r.client(1, 2)
	c.do(t, "SET k v")
	r.Backend = overtaken{r.fake, func() { t.Error("a page was read from the current state") }}
	if got := c.do(t, "RANDOMKEY"); got != "$1\r\nk\r\n" {
		t.Errorf("RANDOMKEY returned %q", got)
	}
}
