package compat

import (
	"bufio"
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	"kahuna/commands/scripttest"
	"kahuna/internal/redis/resp/resptest"
)

var (
	seed   = flag.Uint64("seed", 1, "random seed of TestRandomCommands")
	rounds = flag.Int("rounds", 150, "how many pipelines TestRandomCommands sends")
)

// forms are the templates of TestRandomCommands. A one-letter word is a placeholder.
var forms = strings.Split(`GET K
SET K V
SET K V O
SET K V O O
SET K V EXAT T
SET K V EXAT T O
SET K V O PXAT M
GETSET K V
GETDEL K
SETNX K V
MSET K V K V
MSETNX K V K V
MGET K K K
APPEND K V
STRLEN K
GETRANGE K N N
SETRANGE K N V
LCS K K
INCR K
DECR K
INCRBY K N
DECRBY K N
INCRBYFLOAT K D
HSET K F V F V
HSETNX K F V
HGET K F
HMGET K F F
HGETALL K
HKEYS K
HVALS K
HLEN K
HSTRLEN K F
HEXISTS K F
HDEL K F F
HINCRBY K F N
HINCRBYFLOAT K F D
LPUSH K V V
RPUSH K V
LPOP K
RPOP K N
LLEN K
LRANGE K N N
LPUSHX K V
LTRIM K N N
LREM K N V
LINSERT K AFTER V V
LPOS K V COUNT 0
LMOVE K K LEFT RIGHT
RPOPLPUSH K K
LMPOP 2 K K RIGHT COUNT 2
DEL K
EXISTS K K
TYPE K
EXPIREAT K T
PEXPIREAT K M O
PERSIST K
PEXPIRETIME K
RENAME K K
RENAMENX K K
COPY K K
COPY K K REPLACE
WATCH K
MULTI
EXEC
EXEC
EXEC
EXEC
DISCARD`, "\n")

var words = map[string][]string{
	"K": {"a", "b", "{a}c", "with space", "\x00\xff\r\n"},
	"F": {"f", "g", "", "\x00\r\n"},
	"V": {"", "x", "Hello World", "\x00\xff\r\n", "7", "-7", "10.5", "1e3", "012", " 1", "9223372036854775807", "nan"},
	"N": {"0", "1", "2", "3", "-1", "-2", "-7", "9223372036854775807", "-9223372036854775808", "9223372036854775808", "1.5", "x"},
	"D": {"0.1", "-0.2", "1.5", "3.0", "5.0e3", "1e-5", "1234567890.123456789", "123456789012345678", "1e400000", "nan", "inf", "x", ""},
	"T": {"3800000000", "3900000000", "1", "0", "-1", "x"},
	"M": {"3800000000001", "3900000000001", "1", "0", "-1", "x"},
	"O": {"NX", "XX", "GET", "KEEPTTL", "GT", "LT", "nx", "PERSIST", "EX"},
}

// anyError is an error of a command, or one of several in the reply to EXEC. It does not match the
// errors of a cluster, such as TRYAGAIN.
var anyError = regexp.MustCompile(`(?m)^-(ERR|WRONGTYPE|EXECABORT) .*$`)

func randomCommand(r *rand.Rand) []string {
	args := strings.Fields(forms[r.IntN(len(forms))])
	for i, a := range args {
		if w := words[a]; w != nil {
			args[i] = w[r.IntN(len(w))]
		}
	}
	if len(args) > 1 && args[0] != "WATCH" && r.IntN(8) == 0 {
		return append([]string{"EVAL", "return redis.call(unpack(ARGV))", "0"}, args...)
	}
	return args
}

// TestRandomCommands sends the same random commands on a few keys to Redis and Kahuna, and compares
// the replies. Error texts may differ, because a command can have several errors.
func TestRandomCommands(t *testing.T) {
	redis := scripttest.Redis(t)
	r := rand.New(rand.NewPCG(*seed, 0))
	for i := range *rounds {
		compareCommands(t, redis, addr, r, 2+i%2)
	}
}

// compareCommands sends one pipeline of random commands to both servers.
func compareCommands(t *testing.T, redis, kahuna string, r *rand.Rand, proto int) {
	lines := [][]string{{"HELLO", fmt.Sprint(proto)}, {"FLUSHALL"}}
	for range 60 {
		lines = append(lines, randomCommand(r))
	}
	want, got := pipeline(t, redis, lines), pipeline(t, kahuna, lines)
	for n := 1; n < len(lines); n++ {
		if anyError.ReplaceAllString(want[n], "-") != anyError.ReplaceAllString(got[n], "-") {
			t.Errorf("after\n%.8000sRedis: %.300q\nhere:  %.300q", script(lines[:n+1]), want[n], got[n])
			return
		}
	}
}

// pipeline sends commands at once and gives the reply to each.
func pipeline(t *testing.T, addr string, lines [][]string) (replies []string) {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(20 * time.Second))
	var all bytes.Buffer
	for _, args := range lines {
		all.Write(scripttest.Encode(args))
	}
	if _, err := c.Write(all.Bytes()); err != nil {
		t.Fatal(err)
	}
	in := bufio.NewReader(c)
	for _, args := range lines {
		reply, err := resptest.ReadRaw(in)
		if err != nil {
			t.Fatalf("%s: %q: %v", addr, args, err)
		}
		replies = append(replies, reply)
	}
	return replies
}

// script writes commands as package scripttest reads them.
func script(lines [][]string) string {
	var b strings.Builder
	for _, args := range lines {
		for _, a := range args {
			fmt.Fprintf(&b, "%q ", a)
		}
		b.WriteByte('\n')
	}
	return b.String()
}
