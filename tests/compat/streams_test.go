package compat

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"kahuna/commands/scripttest"
	"kahuna/internal/base/testutil/longtest"
)

var streamRounds = flag.Int("stream-rounds", 4, "how many pipelines TestRandomStreams sends")

// streamForms are command templates. K stands for a key that usually holds a stream, G for a group, C
// for a consumer, N for the next ID, I for a recent ID, B for a bound, V for a value, Q for a count and
// T for an idle time that has either always or never passed.
var streamForms = strings.Split(`XADD K N f V
XADD K NOMKSTREAM N f V g V
XADD K I f V
XADD K MAXLEN 40 N f V
XADD K MINID = I N f V
XTRIM K MAXLEN Q
XTRIM K MINID I
XDEL K I I I
XDEL K I
XLEN K
XRANGE K B B
XRANGE K B + COUNT Q
XREVRANGE K B B COUNT Q
XSETID K I
XSETID K N ENTRIESADDED Q
XSETID K N MAXDELETEDID I
XREAD COUNT Q STREAMS K I
XREAD STREAMS K K I $
XGROUP CREATE K G I
XGROUP CREATE K G $ MKSTREAM
XGROUP CREATE K G 0 ENTRIESREAD Q
XGROUP SETID K G I
XGROUP SETID K G $ ENTRIESREAD Q
XGROUP DESTROY K G
XGROUP CREATECONSUMER K G C
XGROUP DELCONSUMER K G C
XREADGROUP GROUP G C COUNT Q STREAMS K >
XREADGROUP GROUP G C COUNT 2 STREAMS K >
XREADGROUP GROUP G C COUNT 1 NOACK STREAMS K >
XREADGROUP GROUP G C COUNT Q STREAMS K I
XREADGROUP GROUP G C STREAMS K K 0 >
XACK K G I I I
XPENDING K G
XPENDING K G B B Q
XPENDING K G IDLE T - + Q C
XCLAIM K G C T I I I
XCLAIM K G C 0 I I FORCE JUSTID
XCLAIM K G C 0 I I FORCE LASTID I
XCLAIM K G C T I I IDLE 5 RETRYCOUNT Q
XAUTOCLAIM K G C T B COUNT 3
XAUTOCLAIM K G C 0 - JUSTID
XINFO STREAM K
XINFO STREAM K FULL COUNT Q
XINFO GROUPS K
XINFO GROUPS K
XINFO CONSUMERS K G
COPY K copy REPLACE
XINFO STREAM copy FULL
TYPE K`, "\n")

// streamScript generates random commands. It keeps the IDs that they name close to the newest one.
type streamScript struct {
	r    *rand.Rand
	last int
}

func (s *streamScript) argument(word string) string {
	pick := func(words ...string) string { return words[s.r.IntN(len(words))] }
	recent := func() string { return fmt.Sprint(max(s.last+2-s.r.IntN(30), 1), pick("", "", "-0", "-1")) }
	switch word {
	case "K":
		if s.r.IntN(30) == 0 {
			return pick("text", "missing")
		}
		return pick("a", "a", "b")
	case "G":
		return pick("g", "g", "g", "streams", "")
	case "C":
		return pick("alice", "bob", "", strings.Repeat("c", 100))
	case "N":
		s.last += s.r.IntN(2)
		return fmt.Sprint(s.last, "-*")
	case "I":
		return recent()
	case "B":
		return pick("-", "+", recent(), "("+recent())
	case "V":
		return strings.Repeat("v", []int{0, 10, 200, 600}[s.r.IntN(4)])
	case "Q":
		return pick("0", "1", "3", "25", strconv.Itoa(s.r.IntN(100)))
	case "T":
		return pick("0", "0", "3600000")
	}
	return word
}

func (s *streamScript) command(form string) (args []string) {
	for _, word := range strings.Fields(form) {
		args = append(args, s.argument(word))
	}
	if args[0] == "XSETID" {
		args[2] = strings.Replace(args[2], "*", "9", 1)
	}
	return args
}

// lines returns commands, some of them in transactions and scripts.
func (s *streamScript) lines(proto int) [][]string {
	lines := [][]string{{"HELLO", strconv.Itoa(proto)}, {"FLUSHALL"}, {"SET", "text", "x"}, {"XGROUP", "CREATE", "a", "g", "0", "MKSTREAM"}}
	for range 500 {
		form := streamForms[s.r.IntN(len(streamForms))]
		if s.r.IntN(4) == 0 {
			form = streamForms[0]
		}
		args := s.command(form)
		switch s.r.IntN(10) {
		case 0:
			lines = append(lines, []string{"MULTI"}, args, []string{"XLEN", "a"}, []string{"EXEC"})
		case 1:
			lines = append(lines, append([]string{"EVAL", "return redis.pcall(unpack(ARGV))", "0"}, args...))
		default:
			lines = append(lines, args)
		}
	}
	return lines
}

// replyMask removes a part of a reply from the comparison.
type replyMask struct {
	part *regexp.Regexp
	with string
}

func mask(pattern, with string) replyMask { return replyMask{regexp.MustCompile(pattern), with} }

// streamMasks hide times and the shape of Redis's tree.
var streamMasks = []replyMask{
	mask(`:\d{13}\r\n`, ":time\r\n"),
	mask(`(radix-tree-\w+|idle|inactive)\r\n:\d+`, "$1"),
	mask(`(\*4\r\n\$\d+\r\n\d+-\d+\r\n\$\d+\r\n\w*\r\n):\d+`, "$1:idle"),
}

// masksBefore72 hide what Redis 7.2 has added to the replies, or has corrected in them.
var masksBefore72 = []replyMask{
	mask(`\$\d+\r\n(inactive|active-time)\r\n:-?\d+\r\n`, ""),
	mask(`(entries-read|lag)\r\n\S+`, "$1"),
	mask(`[*%]\d+(\r\n\$4\r\nname)`, "$1"),
	mask(`(?m)^-ERR The ID specified in XSETID .*$`, "-"),
}

func masked(replies []string, masks []replyMask) (all []string) {
	for _, reply := range replies {
		for _, m := range masks {
			reply = m.part.ReplaceAllString(reply, m.with)
		}
		all = append(all, reply)
	}
	return all
}

// forRedis70 avoids what Redis 7.0 does differently. It creates a consumer only when it delivers to
// it, and its XSETID accepts an ID below that of a deleted entry.
func forRedis70(lines [][]string) (all [][]string) {
	for i := 0; i < len(lines); i++ {
		unit := lines[i : i+1]
		if lines[i][0] == "MULTI" {
			unit = lines[i : i+4]
			i += 3
		}
		args := unit[min(1, len(unit)-1)]
		if args[0] == "EVAL" {
			args = args[3:]
		}
		switch args[0] {
		case "XSETID":
			if !strings.HasSuffix(args[2], "-9") || slices.Contains(args, "MAXDELETEDID") {
				continue
			}
		case "XCLAIM", "XAUTOCLAIM":
			all = append(all, []string{"XGROUP", "CREATECONSUMER", args[1], args[2], args[3]})
		case "XREADGROUP":
			for _, key := range []string{"a", "b", "missing"} {
				all = append(all, []string{"XGROUP", "CREATECONSUMER", key, args[2], args[3]})
			}
		}
		all = append(all, unit...)
	}
	return all
}

// compareStreams sends commands to Redis, and the same commands after a change by fault to another
// server. It describes the first difference, or returns "".
func compareStreams(t *testing.T, redis, other string, lines [][]string, fault func([]string) []string) string {
	masks := streamMasks
	if strings.Contains(pipeline(t, redis, [][]string{{"INFO", "server"}})[0], "redis_version:7.0.") {
		lines, masks = forRedis70(lines), slices.Concat(masksBefore72, masks)
	}
	sent := slices.Clone(lines)
	for i := 0; fault != nil && i < len(sent); i++ {
		sent[i] = fault(sent[i])
	}
	want, got := masked(inTurns(t, redis, lines), masks), masked(inTurns(t, other, sent), masks)
	n := firstDifference(lines, want, got)
	if n < 0 {
		return ""
	}
	at := 0
	for at < min(len(want[n]), len(got[n])) && want[n][at] == got[n][at] {
		at++
	}
	at = max(at-100, 0)
	return fmt.Sprintf("after\n%.1500s\nRedis: %.300q\nhere:  %.300q", script(lines[max(n-3, 0):n+1]), want[n][at:], got[n][at:])
}

// TestRandomStreams compares the replies of Redis 7.0 or 7.2 and Kahuna, including the error texts.
func TestRandomStreams(t *testing.T) {
	redis := scripttest.Redis(t)
	r := rand.New(rand.NewPCG(*seed, 4))
	for i := range *streamRounds {
		lines := (&streamScript{r: r, last: 1}).lines(2 + i%2)
		if difference := compareStreams(t, redis, addr, lines, nil); difference != "" {
			t.Error(difference)
		}
		if i == 0 && compareStreams(t, redis, redis, lines, forgetsPending) == "" {
			t.Error("the comparison missed a server that forgets pending entries")
		}
	}
}

// forgetsPending is the fault of the negative control.
func forgetsPending(args []string) []string {
	if args[0] == "XREADGROUP" {
		return slices.Insert(slices.Clone(args), 4, "NOACK")
	}
	return args
}

// awaitBlocked waits until the server has n blocked clients.
func awaitBlocked(t *testing.T, c scripttest.Call, n int) {
	t.Helper()
	want := fmt.Sprintf("blocked_clients:%d\r\n", n)
	for until := time.Now().Add(20 * time.Second); !strings.Contains(do(t, c, "INFO clients"), want); time.Sleep(time.Millisecond) {
		if time.Now().After(until) {
			t.Fatalf("the server does not report %q", want)
		}
	}
}

// TestBlockedStreamReads runs each blocked command until some changes end it.
func TestBlockedStreamReads(t *testing.T) {
	const entry = "*1\r\n*2\r\n$3\r\n2-0\r\n*2\r\n$1\r\nf\r\n$1\r\nv\r\n"
	const fromA, fromB = "*2\r\n$1\r\na\r\n" + entry, "*2\r\n$1\r\nb\r\n" + entry
	const read, readGroup = "XREAD BLOCK 0 STREAMS a b $ $", "XREADGROUP GROUP g c BLOCK 0 STREAMS a b > >"
	changer, reader := scripttest.Dial(t, addr), scripttest.Dial(t, addr)
	do(t, changer, "SELECT 3")
	do(t, reader, "SELECT 3")
	for _, c := range []struct{ blocked, changes, want string }{
		{read, "XADD b 2 f v", "*1\r\n" + fromB},
		{read, "MULTI;XADD b 2 f v;XADD a 2 f v;EXEC", "*2\r\n" + fromA + fromB},
		{read, "SET a text;DEL a;XADD a 1 f v;XADD a 2 f v", "*1\r\n" + fromA},
		{read, "XADD other 2 f v;RENAME other b", "*1\r\n" + fromB},
		{readGroup, "XADD b 2 f v", "*1\r\n" + fromB},
		{readGroup, "MULTI;XADD b 2 f v;XADD a 2 f v;EXEC", "*2\r\n" + fromA + fromB},
		{readGroup, "XGROUP DESTROY b g", "-NOGROUP No such key 'b' or consumer group 'g' in XREADGROUP with GROUP option\r\n"},
		{readGroup, "FLUSHDB", "-NOGROUP No such key "},
		{readGroup, "PEXPIRE a 1", "-NOGROUP No such key 'a'"},
		{readGroup, "SET a text", "-WRONGTYPE "},
	} {
		for line := range strings.SplitSeq("FLUSHDB;XADD a 1 f v;XGROUP CREATE a g $;XGROUP CREATE b g $ MKSTREAM", ";") {
			do(t, changer, line)
		}
		got := make(chan string, 1)
		go func() {
			reply, err := reader(strings.Fields(c.blocked))
			got <- fmt.Sprint(reply, err)
		}()
		awaitBlocked(t, changer, 1)
		for line := range strings.SplitSeq(c.changes, ";") {
			do(t, changer, line)
		}
		if reply := <-got; !strings.HasPrefix(reply, c.want) {
			t.Errorf("%s, then %s: got %q, want %q", c.blocked, c.changes, reply, c.want)
		}
	}
}

// A change during the wait may be reported before the reply, so an invalidation must also follow it.
func TestBlockedStreamReadIsTracked(t *testing.T) {
	changer := scripttest.Dial(t, addr)
	for _, mode := range []string{"", " BCAST PREFIX tracked"} {
		reader := scripttest.Dial(t, addr)
		do(t, changer, "DEL tracked")
		do(t, reader, "HELLO 3")
		do(t, reader, "CLIENT TRACKING ON"+mode)
		first := make(chan string, 1)
		go func() {
			frame, err := reader(strings.Fields("XREAD BLOCK 0 STREAMS tracked 5"))
			first <- fmt.Sprint(frame, err)
		}()
		awaitBlocked(t, changer, 1)
		do(t, changer, "XADD tracked 1 f v")
		frame := <-first
		if !strings.Contains(frame, "invalidate") {
			t.Fatalf("mode %q: the blocked client got %q", mode, frame)
		}
		do(t, changer, "XADD tracked 6 f v")
		for frame[0] == '>' {
			frame = do(t, reader, "")
		}
		if next := do(t, reader, ""); !strings.Contains(frame, "6-0") || !strings.Contains(next, "invalidate") {
			t.Errorf("mode %q: the reply %q is followed by %q", mode, frame, next)
		}
	}
}

// TestLargeStream runs commands that exceed the work of a log entry, and reads the past.
func TestLargeStream(t *testing.T) {
	longtest.SkipIfQuick(t)
	c := scripttest.Dial(t, addr)
	do(t, c, "FLUSHALL")
	for range 60 {
		if reply, err := c([]string{"EVAL", "for i = 1, 500 do redis.call('XADD', KEYS[1], '1-*', 'f', ARGV[1]) end", "1", "s", strings.Repeat("v", 150)}); err != nil || reply[0] == '-' {
			t.Fatal(reply, err)
		}
	}
	before := strings.Trim(do(t, c, "TIMESTAMP"), ":\r\n")
	for _, step := range [][2]string{
		{"XGROUP CREATE s g 0", "+OK"},
		{"XREADGROUP GROUP g few COUNT 10 STREAMS s >", "*1\r\n*2\r\n$1\r\ns\r\n*10\r\n"},
		{"XREADGROUP GROUP g most STREAMS s >", "*1\r\n*2\r\n$1\r\ns\r\n*29990\r\n"},
		{"COPY s copy", ":1\r\n"},
		{"XGROUP DELCONSUMER s g most", ":29990\r\n"},
		{"XPENDING s g", "*4\r\n:10\r\n"},
		{"XTRIM s MAXLEN ~ 0 LIMIT 0", ":30000\r\n"},
		{"XTRIM copy MAXLEN 15000", ":15000\r\n"},
		{"XPENDING copy g", "*4\r\n:30000\r\n"},
		{"XGROUP DESTROY copy g", ":1\r\n"},
		{"XRANGE copy - + COUNT 1", "*1\r\n*2\r\n$7\r\n1-15000\r\n"},
		{"XADD s 2 f " + strings.Repeat("v", 4<<20), "$3\r\n2-0\r\n"},
		{"XADD s 3 f " + strings.Repeat("v", 4<<20) + " g " + strings.Repeat("v", 300), "-ERR stream entry too large"},
		{"SCAN 0 TYPE stream COUNT 100", "*2\r\n$1\r\n0\r\n*2\r\n"},
		{"BEGIN READONLY ASOF " + before, ":"},
		{"XLEN s", ":30000\r\n"},
		{"XREVRANGE s + - COUNT 1", "*1\r\n*2\r\n$7\r\n1-29999\r\n"},
		{"ROLLBACK", "+OK"},
		{"DEL s copy", ":2\r\n"},
	} {
		if got := do(t, c, step[0]); !strings.HasPrefix(got, step[1]) {
			t.Errorf("%.60s: got %.200q, want %q", step[0], got, step[1])
		}
	}
}
