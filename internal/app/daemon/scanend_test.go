package daemon

import (
	"fmt"
	"strings"
	"testing"
)

// scannedType has the commands for the names of one kind of scan. Each has a %s for the name or the cursor.
type scannedType struct {
	add, remove, scan string
	// rewrite changes a name without removing it. Some of these commands keep no history.
	rewrite string
	// arrivals is more than a page.
	arrivals int
}

var scannedTypes = []scannedType{
	{"HSET h %s v", "HDEL h %s", "HSCAN h %s NOVALUES", "HSET h %s w", 20},
	{"SADD s %s", "SREM s %s", "SSCAN s %s", "SADD s %s", 20},
	{"ZADD z 1 %s", "ZREM z %s", "ZSCAN z %s", "ZINCRBY z 1 %s", 20},
	{"KSET {k}%s v NOREV", "DEL {k}%s", "SCAN %s MATCH {k}*", "KSET {k}%s w NOREV", 120},
	{"LOCK {k}%s me 600000", "UNLOCK {k}%s me", "LOCKSCAN %s", "LOCKEXTEND {k}%s me 600000", 120},
	{"SEQNEXT {k}%s", "SEQDEL {k}%s", "SEQSCAN %s", "SEQNEXT {k}%s", 120},
}

func commandsFor(format string, names []string) (lines []string) {
	for _, name := range names {
		lines = append(lines, fmt.Sprintf(format, name))
	}
	return lines
}

func jobNames(from, count int) (names []string) {
	for i := range count {
		names = append(names, fmt.Sprintf("job:%06d", from+i))
	}
	return names
}

// Between two pages, the oldest jobs end, and as many with higher IDs begin. The scan alternates between two nodes.
func TestScansEndWhileNamesArriveAheadOfTheCursor(t *testing.T) {
	const jobs, pagesMax = 600, 100
	// The small memtable of the quick suite, which no server has, cannot hold the pages that one pipeline writes here.
	simulate(t, configWith(t, "memtable-bytes", "32mb"), 2, func(s *simulated) {
		clients, permanent := []*pipeClient{s.dial(0), s.dial(1)}, []string{"cron", "job:", "job:~", "worker"}
		for _, typ := range scannedTypes {
			writer := clients[0]
			writer.do(commandsFor(typ.add, append(jobNames(0, jobs), permanent...))...)
			seen := map[string]bool{}
			for page, cursor := 0, "0"; page == 0 || cursor != "0"; page++ {
				if page == pagesMax {
					t.Fatalf("%s: the scan has not ended after %d pages", typ.scan, page)
				}
				reply := clients[page%2].do(fmt.Sprintf(typ.scan, cursor))
				if t.Failed() {
					return
				}
				cursor = reply.Parts[0].Text
				for _, name := range reply.Parts[1].Parts {
					seen[strings.TrimPrefix(name.Text, "{k}")] = true
				}
				writer.do(commandsFor(typ.add, jobNames(jobs+page*typ.arrivals, typ.arrivals))...)
				writer.do(commandsFor(typ.remove, jobNames(page*typ.arrivals, typ.arrivals))...)
				writer.do(commandsFor(typ.rewrite, permanent)...)
			}
			for _, name := range permanent {
				if !seen[name] {
					t.Errorf("%s has missed %s", typ.scan, name)
				}
			}
		}
	})
}

// No committed state has the members that the transaction has added.
func TestLongScanSeesTheWritesOfItsTransaction(t *testing.T) {
	const script = `for i = 1, 2000 do redis.call('SADD', 's', i) end
		local cursor, count = 0, 0
		repeat
			local page = redis.call('SSCAN', 's', tostring(cursor))
			cursor, count = cjson.decode(cjson.encode(tonumber(page[1]))), count + table.getn(page[2])
		until cursor == 0
		return count`
	simulate(t, configWith(t), 1, func(s *simulated) {
		s.dial(0).want(2000, fmt.Sprintf("EVAL %q 1 s", strings.Join(strings.Fields(script), " ")))
	})
}
