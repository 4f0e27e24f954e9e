package commands

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"kahuna/commands/command"
	"kahuna/commands/scripttest"
)

func TestRandomBitmapsLikeRedis(t *testing.T) {
	addr := scripttest.Redis(t)
	r := rand.New(rand.NewPCG(1, 2))
	pick := func(words ...string) string { return words[r.IntN(len(words))] }
	key := func() string { return pick("a", "b", "c") }
	indexes := func(n int) string {
		unit, size := pick("", "BYTE", "BIT"), 30
		if unit == "BIT" {
			size *= 8
		}
		return strings.Join([]string{fmt.Sprint(r.IntN(2*size) - size), fmt.Sprint(r.IntN(2*size) - size), unit}[:n], " ")
	}
	access := func() string {
		field := fmt.Sprint(pick("i64", "u63", fmt.Sprint("i", 1+r.IntN(64)), fmt.Sprint("u", 1+r.IntN(12))), " ", r.IntN(100))
		operand := int64(r.Uint64()) >> (1 + r.IntN(63))
		if strings.HasPrefix(field, "i64") || field[0] == 'u' { // Redis miscomputes the overflow of other fields here.
			operand = []int64{operand, operand, math.MinInt64, math.MaxInt64}[r.IntN(4)]
		}
		write := fmt.Sprint("OVERFLOW ", pick("WRAP", "SAT", "FAIL"), pick(" SET ", " INCRBY "), field, " ", operand)
		return pick("GET "+field, write, write)
	}
	steps := []scripttest.Step{{Args: []string{"FLUSHALL"}}}
	for i := range 4000 {
		line := pick(
			fmt.Sprint("SETBIT ", key(), " ", r.IntN(200), " ", r.IntN(2)), fmt.Sprint("GETBIT ", key(), " ", r.IntN(200)),
			"BITCOUNT "+key()+" "+indexes(3), "BITPOS "+key()+pick(" 0 ", " 1 ")+indexes(r.IntN(4)),
			"BITFIELD "+key()+" "+access(), "BITFIELD "+key()+" "+access()+" "+access(), "GET "+key(),
			pick("BITOP NOT "+key()+" "+key(), "BITOP "+pick("AND", "OR", "XOR")+" "+key()+" "+key()+" "+key()+" "+pick(key(), "none"),
				"DEL "+key(), "SET "+key()+" \xff\xff\xff"))
		steps = append(steps, scripttest.Step{Line: i, Args: strings.Split(strings.TrimSpace(line), " ")})
	}
	likeRedis(t, addr, steps)
}

func TestBitmapWritesKeepTheValueLimit(t *testing.T) {
	r := newFixture(command.Limits{ValueBytes: 4})
	const tooLarge = "-ERR string exceeds maximum allowed size: value too large (limit 4 bytes)\r\n"
	for _, c := range [][2]string{
		{"SETBIT b 32 1", tooLarge}, {"BITFIELD b SET u8 0 1 INCRBY u8 25 1", tooLarge}, {"EXISTS b", ":0\r\n"},
		{"SETBIT b 31 1", ":0\r\n"}, {"BITFIELD b INCRBY u8 #3 1 GET u8 4000", "*2\r\n:2\r\n:0\r\n"},
	} {
		if got := r.send(t, c[0]); got != c[1] {
			t.Errorf("%s: %q, want %q", c[0], got, c[1])
		}
	}
}
