package daemon

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
)

// A blocked pop takes from the first of its keys that has elements, whichever key wakes it. The tags a
// and b are in different partitions.
func TestBlockedPopOfSeveralKeys(t *testing.T) {
	longtest.SkipIfShort(t)
	cfg := configWith(t, "partitions", "2")
	simulate(t, cfg, 3, func(s *simulated) {
		producer := s.dial(0)
		for i, tag := range []string{"{a}", "{b}", "{a}"} {
			high, low := fmt.Sprint("{a}high", i), fmt.Sprint(tag, "low", i)
			for _, test := range []struct {
				writes []string
				want   string
				left   int // in low
			}{
				{[]string{"RPUSH " + low + " x y"}, low + " x", 1},
				{[]string{"SET " + high + " text", "RPUSH " + low + " x"}, low + " x", 0},
				{[]string{"MULTI", "RPUSH " + low + " w", "SET " + low + " text", "EXEC", "DEL " + low, "RPUSH " + low + " x"}, low + " x", 0},
				{[]string{"MULTI", "RPUSH " + low + " w", "DEL " + low, "EXEC", "RPUSH " + high + " y"}, high + " y", 0},
				{[]string{"MULTI", "RPUSH " + low + " x", "RPUSH {a}new y", "RENAME {a}new " + high, "EXEC"}, high + " y", 1},
				{[]string{"MULTI", "RPUSH " + low + " x", "RPUSH " + high + " y", "EXEC"}, high + " y", 1},
			} {
				var blocked sync.WaitGroup
				blocked.Go(func() { s.dial(i).want(test.want, "BLPOP "+high+" "+low+" 1.5") })
				time.Sleep(time.Second)
				producer.do(test.writes...)
				blocked.Wait()
				producer.want(test.left, "LLEN "+low)
				producer.do("DEL " + high + " " + low)
			}
		}
	})
}
