package commands

import (
	"strconv"
	"strings"
	"testing"

	"kahuna/commands/command"
)

// A command that takes elements either returns them or leaves them, whatever the size of its reply.
func TestLargeReplyLosesNoElements(t *testing.T) {
	const read, left = "XREADGROUP GROUP g c NOACK ", "XREADGROUP GROUP g other STREAMS s >;LRANGE l 0 -1"
	long := strings.Repeat("x", 2000)
	for _, taking := range []string{
		read + "STREAMS s >",
		read + "BLOCK 10 STREAMS s >",
		read + "STREAMS s s > >",
		"MULTI;DBSIZE;" + read + "STREAMS s >;EXEC",
		"MULTI;" + read + "STREAMS s s > >;EXEC",
		"MULTI;DBSIZE;LPOP l;EXEC",
		"EVAL return(redis.call('LPOP','l')) 0",
	} {
		c := newFixture(command.Limits{ReplyBytes: 1000}).client(1, 2)
		c.send(lines("XADD s 1 f " + long + ";XGROUP CREATE s g 0;RPUSH l " + long)...)
		got := c.send(lines(taking)...)
		if n := strings.Count(got+c.send(lines(left)...), long); n != 2 {
			t.Errorf("%s returned %.120q, and %d of the 2 elements reached a client", taking, got, n)
		}
	}
}

func TestMemoryUsageCountsGroups(t *testing.T) {
	c := newFixture(command.Limits{}).client(1, 2)
	usage := func() int {
		n, err := strconv.Atoi(values(c.do(t, "MEMORY USAGE s")))
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	const entries, pendingBytesMin = 100, 10
	for range entries {
		c.do(t, "XADD s * f v")
	}
	before := usage()
	c.send(lines("XGROUP CREATE s g 0;XREADGROUP GROUP g c STREAMS s >")...)
	if after := usage(); after < before+entries*pendingBytesMin {
		t.Errorf("%d pending entries raise the usage from %d to %d bytes", entries, before, after)
	}
}
