package commands

import (
	"strings"
	"testing"

	"kahuna/commands/command"
	"kahuna/internal/base/testutil/longtest"
)

// A command that cannot create a name treats the empty one like any that does not exist.
func TestEmptyNameIsMissing(t *testing.T) {
	longtest.SkipIfShort(t)
	for _, line := range []string{
		"GET @", "MGET @ k @", "STRLEN @", "GETRANGE @ 0 1", "GETDEL @", "GETEX @", "GETEX @ EX 9", "LCS @ k",
		"DEL @ k", "UNLINK @", "DELEX @ IFNE v", "DELIFEQ @ v", "EXISTS k @", "TOUCH @", "TYPE @", "RENAME @ b", "COPY @ b",
		"EXPIRE @ 9", "PERSIST @", "TTL @", "EXPIRETIME @", "OBJECT ENCODING @", "MEMORY USAGE @",
		"HGET @ f", "HMGET @ f g", "HEXISTS @ f", "HSTRLEN @ f", "HLEN @", "HGETALL @", "HDEL @ f", "HSCAN @ 0", "HRANDFIELD @",
		"LPUSHX @ a", "LLEN @", "LPOP @", "RPOP @ 2", "LINDEX @ 0", "LRANGE @ 0 -1", "BLPOP @ l 1",
		"LINSERT @ BEFORE a b", "LSET @ 0 v", "LREM @ 0 v", "LTRIM @ 0 1", "LPOS @ v", "RPOPLPUSH @ l", "LMPOP 2 @ l LEFT",
		"XLEN @", "XRANGE @ - +", "XDEL @ 1", "XTRIM @ MAXLEN 0", "XACK @ g 1", "XSETID @ 1", "XINFO STREAM @", "XREAD STREAMS @ 0",
		"KGET @", "KGET @ META", "KGET @ REV 1", "KGET @ ASOF -1", "KEXISTS @", "KHISTORY @", "KDEL @ IFREV 0",
		"UNLOCK @ me", "LOCKEXTEND @ me 9", "LOCKBREAK @", "LOCKINFO @", "LOCKINFO @ ASOF -1", "SEQGET @", "SEQDEL @",
	} {
		for _, form := range []string{"%", "WATCH @;MULTI;%;EXEC", "MULTI;%;KHISTORY k;EXEC", "BEGIN;%;ROLLBACK"} {
			var replies [2]string
			for i, name := range []string{`""`, "missing"} {
				c := newFixture(command.Limits{}).client(1, 3)
				c.do(t, "SET k v")
				c.do(t, "RPUSH l v")
				for step := range strings.SplitSeq(strings.Replace(form, "%", line, 1), ";") {
					replies[i] += c.do(t, strings.ReplaceAll(step, "@", name))
				}
			}
			if replies[0] != replies[1] {
				t.Errorf("%s in %s: got %q, want %q", line, form, replies[0], replies[1])
			}
		}
	}
}

func TestEmptyNameCannotBeWritten(t *testing.T) {
	c := newFixture(command.Limits{}).client(1, 3)
	for _, line := range []string{
		"SET @ v", "KSET @ v", "MSET k v @ v", "INCR @", "APPEND @ v", "HSET @ f v", "LPUSH @ v", "RENAME k @", "COPY k @",
		"XADD @ * f v", "XGROUP CREATE @ g 0 MKSTREAM", "LOCK @ me 9", "SEQCREATE @", "SEQNEXT @", "SEQSET @ 1", "SEQALTER @ STEP 2",
	} {
		if got := c.do(t, strings.ReplaceAll(line, "@", `""`)); got != "-ERR name is empty\r\n" {
			t.Errorf("%s: %q", line, got)
		}
	}
}
