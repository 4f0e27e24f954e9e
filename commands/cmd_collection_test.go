package commands

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// measured is a backend that adds up the size of the results outside transactions.
type measured struct {
	*fake
	bytes *int
}

type measuredDoer struct {
	command.Doer
	bytes *int
}

func (m measuredDoer) Do(ctx context.Context, ops []op.Op) []op.Outcome {
	out := m.Doer.Do(ctx, ops)
	for i := range out {
		*m.bytes += out[i].DataBytes()
	}
	return out
}

func (m measured) Do(ctx context.Context, ops []op.Op) []op.Outcome {
	return measuredDoer{m.fake, m.bytes}.Do(ctx, ops)
}

func (m measured) RunPipelined(ctx context.Context, _ *coord.Pipeline, b coord.Batch) ([]op.Outcome, bool) {
	return m.Do(ctx, plainOps(b)), false
}

func (m measured) Snapshot(ctx context.Context, at op.Timestamp) (command.Doer, op.Timestamp, error) {
	d, at, err := m.fake.Snapshot(ctx, at)
	return measuredDoer{d, m.bytes}, at, err
}

// largeCollections returns a client with collections of several chunks, and the size of its results. The
// list l, the set s and the sorted set z hold the numbers below 9,000, and the set odd the odd ones below
// 18,000. The hash h has three long values.
func largeCollections(t *testing.T, limits command.Limits) (c *client, resultBytes *int) {
	f, resultBytes := newFixture(limits), new(int)
	o := f.options
	o.Backend = measured{f.fake, resultBytes}
	c = &client{s: NewHandler(o).Open(command.Conn{ID: 1})}
	list, set, odd, sorted := []string{"RPUSH", "l"}, []string{"SADD", "s"}, []string{"SADD", "odd"}, []string{"ZADD", "z"}
	for i := range 9000 {
		n := fmt.Sprint(i)
		list, set, sorted = append(list, fmt.Sprint(i*7%9000)), append(set, n), append(sorted, n, n)
		odd = append(odd, fmt.Sprint(2*i+1))
	}
	long := strings.Repeat("x", 50_000)
	if got := c.send(list, set, odd, sorted, []string{"HSET", "h", "b", long, "a", long, "c", long}); strings.Contains(got, "-") {
		t.Fatal(got)
	}
	return c, resultBytes
}

// values returns the strings and integers of a reply.
func values(reply string) string {
	var words []string
	for _, word := range strings.Fields(reply) {
		if word == "$-1" || word[0] != '$' && word[0] != '*' {
			words = append(words, strings.TrimPrefix(word, ":"))
		}
	}
	return strings.Join(words, " ")
}

func TestSmallRepliesNeedSmallReads(t *testing.T) {
	c, resultBytes := largeCollections(t, command.Limits{})
	for line, want := range map[string]string{
		"HKEYS h": "b a c", "HRANDFIELD h 3": "b a c", "HSCAN h 0 NOVALUES": "0 a b c", "HSTRLEN h a": "50000", "HSTRLEN h d": "0",
		"HEXISTS h a": "1", "HEXISTS h d": "0", "MGET h l": "$-1 $-1", "OBJECT ENCODING h": "hashtable", "MEMORY USAGE h": "150145",
		"SINTERCARD 2 s odd LIMIT 10": "10", "ZINTERCARD 2 z s LIMIT 3": "3", "SINTERCARD 1 s": "9000",
		"SORT l BY nosort LIMIT 4095 3": "1665 1672 1679", "SORT l BY nosort DESC LIMIT 0 2": "8993 8986",
		"SORT z BY nosort DESC LIMIT 1 2": "8998 8997", "SORT s BY nosort LIMIT 1 3": "1 10 100", "SORT l BY nosort LIMIT 9000 1": "",
	} {
		*resultBytes = 0
		if got := values(c.do(t, line)); got != want {
			t.Errorf("%s returned %.80q, want %q", line, got, want)
		}
		if *resultBytes > 8<<10 {
			t.Errorf("%s read %d bytes", line, *resultBytes)
		}
	}
}

// The limit admits about 5,600 members of a set operation, and 2,000 of SORT.
func TestCommandsHoldOnlyTheirResults(t *testing.T) {
	c, _ := largeCollections(t, command.Limits{ReplyBytes: 100 << 10})
	const refused = "-ERR the command must hold too many elements at once (limit 204800 bytes, twice reply-bytes-max)"
	for line, want := range map[string]string{
		"SINTERCARD 2 s odd": "4500", "SINTERSTORE to s odd": "4500", "SDIFFSTORE to s odd": "4500", "ZDIFF 2 z s": "",
		"SORT l LIMIT 5 3": "5 6 7", "SORT s DESC LIMIT 0 2 GET # GET none*": "8999 $-1 8998 $-1", "SORT z ALPHA LIMIT 2 2": "10 100",
		"SORT s LIMIT 0 0": "", "SORT s BY nosort LIMIT 8998 5": "998 999",
		"SORT l": refused, "SUNIONSTORE to s odd": refused,
	} {
		if got := values(c.do(t, line)); got != want {
			t.Errorf("%s returned %.100q, want %q", line, got, want)
		}
	}
}

func TestUnionMergesChunks(t *testing.T) {
	c, _ := largeCollections(t, command.Limits{})
	for _, step := range [][2]string{
		{"SUNIONSTORE u odd s missing s", "13500"},
		{"SMISMEMBER u 0 8999 9000 17999", "1 1 0 1"},
		{"ZUNIONSTORE u 3 z odd z WEIGHTS 1 5 2", "13500"},
		{"ZMSCORE u 4 8999 9001", "12 27002 5"},
	} {
		if got := values(c.do(t, step[0])); got != step[1] {
			t.Errorf("%s returned %.100q, want %q", step[0], got, step[1])
		}
	}
}
