package daemon

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
)

// sizingRow is a row of the table in docs/operations/sizing.md. In its commands, $new is a name that no other
// operation uses, and $old is one of ten.
type sizingRow struct {
	label     string
	setUp     string
	setUps    int
	operation string
}

var sizingRows = []sizingRow{
	{"`INCR`", "INCR $old", 10, "INCR $old"},
	{"`SET` of 128 bytes", "SET $old v", 10, "SET $old " + strings.Repeat("v", 128)},
	{"`LOCK` and `UNLOCK` of a reused name", "", 0, "LOCK $old $owner 60000;UNLOCK $old $owner"},
	{"`LOCK` and `UNLOCK` of a new name", "", 0, "LOCK $new $owner 60000;UNLOCK $new $owner"},
	{"A permit for a new owner and its release", "LOCK $old $new 600000 PERMITS 1000", 1000, "LOCK $old $new 60000 PERMITS 1000;UNLOCK $old $new"},
	{"`LOCKEXTEND`", "LOCK $old $owner 60000", 10, "LOCKEXTEND $old $owner 60000"},
	{"`LEASE RENEW`", "", 0, "LEASE RENEW $lease"},
	{"Cache entry of 10 KB with a new name, also after it expires", "", 0, "SET $new " + strings.Repeat("v", 10_000) + " PX 100"},
	{"Job of 200 bytes through a list of 1,000", "RPUSH $queue $job", 1000, "RPUSH $queue $job;LPOP $queue"},
	{"Member through a sorted set of 100", "ZADD $queue $now $new", 100, "ZADD $queue $now $new;ZPOPMIN $queue"},
}

// sizeAfter repeats some commands, and returns the size of the store after a restart has flushed it.
func sizeAfter(s *simulated, commands string, times int) int64 {
	c := s.dial(0)
	fixed := strings.NewReplacer("$owner", strings.Repeat("o", 30), "$queue", strings.Repeat("q", 38),
		"$lease", plain(c.do("LEASE GRANT 600000")))
	for i := range times {
		varying := strings.NewReplacer("$old", fmt.Sprintf("order:%032d", i%10), "$new", fmt.Sprintf("order:%016x%016x", rand.Uint64(), rand.Uint64()),
			"$job", strings.Map(func(rune) rune { return 'a' + rand.N[rune](26) }, strings.Repeat("j", 200)), "$now", fmt.Sprint(time.Now().UnixMilli()))
		for line := range strings.SplitSeq(varying.Replace(fixed.Replace(commands)), ";") {
			c.do(line)
			time.Sleep(2 * time.Millisecond) // Writes within one millisecond can share a row of the change index.
		}
	}
	time.Sleep(time.Second)
	s.stop(0)
	s.start(0)
	s.WaitReady(0)
	size, err := s.Nodes[0].Store().Size()
	if err != nil {
		s.t.Fatal(err)
	}
	return size
}

func TestSizingTable(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	page, err := os.ReadFile("../../../docs/operations/sizing.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range sizingRows {
		simulate(t, configWith(t), 1, func(s *simulated) {
			const operations = 1000
			before := sizeAfter(s, row.setUp, row.setUps)
			got := float64(sizeAfter(s, row.operation, operations)-before) / operations
			cell := regexp.MustCompile(regexp.QuoteMeta("| "+row.label+" | ") + `([\d,]+)`).FindSubmatch(page)
			if cell == nil {
				t.Errorf("the page lacks the row %q, which takes %.0f bytes", row.label, got)
				return
			}
			stated, _ := strconv.ParseFloat(strings.ReplaceAll(string(cell[1]), ",", ""), 64)
			if math.Abs(got-stated) > stated/10+5 {
				t.Errorf("%s takes %.0f bytes, but the page has %.0f", row.label, got, stated)
			}
		})
	}
}
