package compat

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"kahuna/commands/scripttest"
)

var collectionRounds = flag.Int("collection-rounds", 4, "how many pipelines TestRandomCollections sends")

// collectionForms are command templates. L, S, Z and H stand for a key that usually has that type, X
// for a sorted set whose scores are equal, M for a member, I for an index, C for a count, D for a
// score, B for a score bound and A for a member bound. "..." repeats the rest many times.
var collectionForms = strings.Split(`RPUSH L ... M
LPUSH L ... M
LPUSHX L M M
LPOP L
RPOP L C
LPOP L C
LLEN L
LINDEX L I
LRANGE L I I
LSET L I M
LINSERT L BEFORE M M
LINSERT L AFTER M M
LREM L I M
LTRIM L I I
LPOS L M RANK -2 COUNT C MAXLEN C
LPOS L M
LMOVE L L LEFT LEFT
RPOPLPUSH L L
LMPOP 2 L L RIGHT COUNT C
SORT L ALPHA DESC LIMIT I C
SORT Z BY nosort DESC LIMIT C C GET # GET *->f
SADD S ... M
SREM S ... M
SCARD S
SMISMEMBER S M M M
SMEMBERS S
SMOVE S S M
SUNION S S
SINTER S S
SDIFF S S
SINTERCARD 2 S S LIMIT C
SUNIONSTORE S S S
SINTERSTORE S S S
SDIFFSTORE S S S
ZADD Z ... D M
ZADD Z GT CH ... D M
ZADD Z XX LT INCR D M
ZADD Z NX D M D M
ZINCRBY Z D M
ZREM Z ... M
ZCARD Z
ZMSCORE Z M M
ZRANK Z M
ZREVRANK Z M
ZCOUNT Z B B
ZRANGE Z I I WITHSCORES
ZREVRANGE Z I I
ZRANGE Z B B BYSCORE REV LIMIT I I
ZRANGEBYSCORE Z B B WITHSCORES LIMIT C I
ZRANGESTORE Z Z B B BYSCORE
ZREMRANGEBYRANK Z I I
ZREMRANGEBYSCORE Z B B
ZPOPMIN Z
ZPOPMAX Z C
ZMPOP 2 Z Z MIN COUNT C
ZUNION 3 Z Z S WEIGHTS 1 2 0.5 WITHSCORES
ZINTER 2 Z Z AGGREGATE MAX WITHSCORES
ZDIFF 2 Z S WITHSCORES
ZINTERCARD 2 Z S
ZUNIONSTORE Z 2 Z Z AGGREGATE MIN
ZINTERSTORE Z 2 Z S
ZDIFFSTORE Z 2 Z Z
ZADD X ... 0 M
ZRANGEBYLEX X A A LIMIT C I
ZREVRANGEBYLEX X A A
ZLEXCOUNT X A A
ZREMRANGEBYLEX X A A
HSET H ... M M
HDEL H ... M
HMGET H M M
HLEN H
HKEYS H
HSTRLEN H M
EXISTS L S Z H`, "\n")

// unordered lists the commands whose replies Redis returns in no particular order.
var unordered = []string{"SMEMBERS", "SUNION", "SINTER", "SDIFF", "HKEYS"}

// member returns one of 600 members. A few are longer than a page.
func member(r *rand.Rand) string {
	n := r.IntN(600)
	if n%150 == 7 {
		return strconv.Itoa(n) + strings.Repeat("y", 9000)
	}
	return strconv.Itoa(n) + strings.Repeat("x", n%60)
}

func collectionArgument(r *rand.Rand, word string) string {
	pick := func(words ...string) string { return words[r.IntN(len(words))] }
	score := func() string { return fmt.Sprint(float64(r.IntN(80)-20) / 2) }
	switch word {
	case "L", "S", "Z", "H":
		if r.IntN(40) == 0 {
			return pick("L0", "S0", "Z0", "H0")
		}
		return word + pick("0", "1")
	case "M":
		return member(r)
	case "I":
		return pick("0", "1", "-1", "-2", strconv.Itoa(r.IntN(600)-300), strconv.Itoa(r.IntN(20)))
	case "C":
		return pick("0", "1", "3", strconv.Itoa(r.IntN(200)))
	case "D":
		return score()
	case "B":
		return pick("-inf", "+inf", score(), "("+score())
	case "A":
		return pick("-", "+", "["+member(r), "("+member(r))
	}
	return word
}

func collectionCommand(r *rand.Rand) (args []string) {
	form := collectionForms[r.IntN(len(collectionForms))]
	if r.IntN(4) == 0 { // keeps the collections large
		form = []string{"RPUSH L ... M", "SADD S ... M", "ZADD Z ... D M", "HSET H ... M M"}[r.IntN(4)]
	}
	head, tail, _ := strings.Cut(form, " ...")
	for _, word := range strings.Fields(head + strings.Repeat(tail, 1+r.IntN(1+r.IntN(250)))) {
		args = append(args, collectionArgument(r, word))
	}
	return args
}

// collectionScript returns random commands, some of them in transactions and scripts.
func collectionScript(r *rand.Rand, proto int) [][]string {
	lines := [][]string{{"HELLO", strconv.Itoa(proto)}, {"FLUSHALL"}}
	for range 300 {
		args := collectionCommand(r)
		switch n := r.IntN(10); {
		case slices.Contains(unordered, args[0]) || n > 1:
			lines = append(lines, args)
		case n == 0:
			lines = append(lines, []string{"MULTI"}, args, []string{"LLEN", "L0"}, []string{"EXEC"})
		default:
			lines = append(lines, append([]string{"EVAL", "return redis.pcall(unpack(ARGV))", "0"}, args...))
		}
	}
	return lines
}

// firstDifference returns the index of the first command with different replies, or -1.
func firstDifference(lines [][]string, want, got []string) int {
	normal := func(command, reply string) string {
		if slices.Contains(unordered, command) {
			return strings.Join(slices.Sorted(strings.SplitSeq(reply, "\r\n")), " ")
		}
		return reply
	}
	for n := 1; n < len(lines); n++ {
		if normal(lines[n][0], want[n]) != normal(lines[n][0], got[n]) {
			return n
		}
	}
	return -1
}

// inTurns sends the commands in short pipelines, so that the replies never fill the socket buffers.
func inTurns(t *testing.T, addr string, lines [][]string) (replies []string) {
	for from := 1; from < len(lines); {
		to := min(from+20, len(lines))
		for to < len(lines) && (lines[to-1][0] == "MULTI" || lines[to-2][0] == "MULTI" || lines[to][0] == "EXEC") {
			to++
		}
		replies = append(replies, pipeline(t, addr, slices.Concat(lines[:1], lines[from:to]))[min(from-1, 1):]...)
		from = to
	}
	return replies
}

// compareCollections sends commands to both servers, and returns the replies of Redis.
func compareCollections(t *testing.T, redis, kahuna string, lines [][]string) []string {
	want, got := inTurns(t, redis, lines), inTurns(t, kahuna, lines)
	if n := firstDifference(lines, want, got); n >= 0 {
		t.Errorf("after\n%.900s\nRedis: %.300q\nhere:  %.300q", script(lines[max(n-2, 0):n+1]), want[n], got[n])
	}
	return want
}

// TestRandomCollections compares the replies of Redis and Kahuna while collections grow to many
// pages and shrink again.
func TestRandomCollections(t *testing.T) {
	redis := scripttest.Redis(t)
	r := rand.New(rand.NewPCG(*seed, 1))
	for i := range *collectionRounds {
		lines := collectionScript(r, 2+i%2)
		want := compareCollections(t, redis, addr, lines)
		if i > 0 {
			continue
		}
		// Negative control: a server that pushes to the wrong end must be noticed.
		faulty := slices.Clone(lines)
		for n, args := range faulty {
			if args[0] == "RPUSH" {
				faulty[n] = slices.Concat([]string{"LPUSH"}, args[1:])
			}
		}
		if firstDifference(lines, want, inTurns(t, redis, faulty)) < 0 {
			t.Error("the comparison missed a fault")
		}
	}
}

// TestCollectionEvents compares keyspace notifications with those of Redis.
func TestCollectionEvents(t *testing.T) {
	lines := strings.Split(`RPUSH l a b c d;LPUSH l e;LSET l 0 f;LINSERT l AFTER a g;LREM l 0 g;LTRIM l 1 -1;RPOP l;LPOP l 2;`+
		`LMOVE l m LEFT RIGHT;LMPOP 2 l m LEFT;SADD s a b;SMOVE s t a;SUNIONSTORE u s t;SPOP s;SREM t a;SINTERSTORE u s t;`+
		`ZADD z 1 a 2 b 3 c 4 d;ZINCRBY z 1 a;ZRANGESTORE y z 0 -1;SORT z ALPHA STORE l;ZPOPMAX z;ZREMRANGEBYSCORE z 3 3;ZREM z a b;`+
		`XADD x 1 f v;XADD x MAXLEN 1 2 f v;XADD x MAXLEN 9 3 f v;XGROUP CREATE x g 0;XREADGROUP GROUP g a COUNT 1 STREAMS x >;`+
		`XREADGROUP GROUP g a STREAMS x >;XCLAIM x g b 0 2;XACK x g 2;XGROUP CREATECONSUMER x g c;XGROUP DELCONSUMER x g c;XGROUP SETID x g 0;`+
		`MULTI;XREADGROUP GROUP g d STREAMS x >;XACK x g 2;XADD x MINID 3 4 f v;EXEC;MULTI;XACK x g 3;EXEC;`+
		`XDEL x 3;XDEL x 3;XTRIM x MAXLEN 0;XTRIM x MAXLEN 0;XSETID x 9;XGROUP DESTROY x g;RENAME x w;DEL w;`+
		`MULTI;ZPOPMIN y;RPUSH l x;DEL y;EXEC;DEL l`, ";")
	events := func(addr string) (all []string) {
		changer, listener := scripttest.Dial(t, addr), scripttest.Dial(t, addr)
		do(t, changer, "FLUSHALL")
		do(t, changer, "CONFIG SET notify-keyspace-events KA")
		defer changer([]string{"CONFIG", "SET", "notify-keyspace-events", ""})
		do(t, listener, "PSUBSCRIBE __keyspace@0__:?")
		for _, line := range lines {
			do(t, changer, line)
		}
		do(t, changer, "SET e 1")
		for {
			words := strings.Split(do(t, listener, ""), "\r\n")
			if all = append(all, words[6]+" "+words[8]); words[8] == "set" {
				// Events of one key are ordered. The stable sort ignores the order between keys.
				slices.SortStableFunc(all, func(a, b string) int { return strings.Compare(a[:16], b[:16]) })
				return all
			}
		}
	}
	if want, got := events(scripttest.Redis(t)), events(addr); !slices.Equal(want, got) {
		t.Errorf("Redis: %q\nhere:  %q", want, got)
	}
}

func do(t *testing.T, c scripttest.Call, line string) string {
	t.Helper()
	reply, err := c(strings.Fields(line))
	if err != nil {
		t.Fatal(line, err)
	}
	return reply
}

// TestScanWhileChanging checks that a scan returns every member that stays, while others come and go.
func TestScanWhileChanging(t *testing.T) {
	c := scripttest.Dial(t, addr)
	const n = 500
	add := "SADD scanned"
	for i := range n {
		add += fmt.Sprintf(" common-prefix-%03d-stays common-prefix-%03d-goes", i, i)
	}
	do(t, c, add)
	seen, calls := map[string]bool{}, 0
	for cursor := "0"; cursor != "0" || calls == 0; calls++ {
		words := strings.Split(do(t, c, "SSCAN scanned "+cursor+" COUNT 40"), "\r\n")
		cursor = words[2]
		remove := "SREM scanned none"
		for _, word := range words {
			if strings.HasSuffix(word, "-stays") {
				seen[word] = true
			} else if strings.HasSuffix(word, "-goes") {
				remove += " " + word
			}
		}
		do(t, c, remove)
	}
	if len(seen) != n || calls != 2*n/40 {
		t.Errorf("%d calls returned %d of %d members", calls, len(seen), n)
	}
}
