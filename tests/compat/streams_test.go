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

	"kahuna/commands/scripttest"
)

var streamRounds = flag.Int("stream-rounds", 6, "how many pipelines TestRandomStreams sends")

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
	mask(`\$\d+\r\n(inactive|active-time)(\r\n:[-\w]+)?\r\n`, ""),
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
		lines, masks = forRedis70(lines), slices.Concat(masks, masksBefore72)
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
