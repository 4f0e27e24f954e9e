package commands

import (
	"context"
	"testing"
	"testing/synctest"

	"kahuna/internal/op"
)

// hangingUp is a Backend that ends a connection while a write is in flight.
type hangingUp struct {
	*fake
	disconnect func()
}

func (h hangingUp) Do(ctx context.Context, ops []op.Op) []op.Outcome {
	h.disconnect()
	return h.fake.Do(ctx, ops)
}

// Elements that were popped for a client that disconnected in the meantime return to their places.
func TestUndeliveredPopIsPutBack(t *testing.T) {
	for _, test := range []struct{ fill, pop, read string }{
		{"RPUSH k a b c", "BLMPOP 0 1 k LEFT COUNT 2", "LRANGE k 0 -1"},
		{"RPUSH k a b c", "BLMPOP 0 1 k RIGHT COUNT 2", "LRANGE k 0 -1"},
		{"ZADD k 1.5 a", "BZPOPMAX k 0", "ZRANGE k 0 -1 WITHSCORES"},
	} {
		r := newFixture(Limits{})
		c := r.client(1, 2)
		c.do(t, test.fill)
		want, args := c.do(t, test.read), bytesOf(test.pop)[0].Args
		row := r.table.find(args[0])
		conn, disconnect := context.WithCancel(t.Context())
		r.backend = hangingUp{r.fake, disconnect}
		w := &popWait{popCommand: row.parse(&parser{h: r.Handler, row: row, args: args[1:]}).pop, s: c.s, conn: conn, line: commandLine{row: row, args: args}}
		if !w.useTurn([]byte("k")) || len(w.got.elements) == 0 {
			t.Fatalf("%s popped nothing: %v", test.pop, w.err)
		}
		if got := c.do(t, test.read); got != want {
			t.Errorf("after %s: %q, want %q", test.pop, got, want)
		}
	}
}

// A blocked move delivers any element. A destination of the wrong type ends it and moves nothing.
func TestBlockedMove(t *testing.T) {
	for _, test := range []struct{ before, push, want, left string }{
		{"PING", `RPUSH from ""`, "$0\r\n\r\n", ":0\r\n"},
		{"PING", `RPUSH from "-a\r\nb"`, "$5\r\n-a\r\nb\r\n", ":0\r\n"},
		{"SET to text", "RPUSH from a", "-" + string(errWrongType) + "\r\n", ":1\r\n"},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newFixture(Limits{})
			c, b := r.client(1, 2), r.blocking(2)
			c.do(t, test.before)
			b.serve("BLMOVE from to LEFT LEFT 0")
			c.do(t, test.push)
			b.want(t, test.want)
			if got := c.do(t, "LLEN from"); got != test.left {
				t.Errorf("after %s, LLEN is %q", test.push, got)
			}
		})
	}
}
