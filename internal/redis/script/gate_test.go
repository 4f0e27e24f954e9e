package script

import (
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/cpugate"
	"kahuna/internal/redis/resp"
)

// competitor is a Host whose commands take the gate's only place, and keep it for a minute.
type competitor struct {
	echo
	t    *testing.T
	gate *cpugate.Gate
}

func (c *competitor) Call(args [][]byte, reply *resp.Writer, unused bool) error {
	turn, free := c.gate.TryEnter(c.t.Context())
	if !free {
		c.t.Error("the script holds its turn during a command")
	}
	time.AfterFunc(time.Minute, turn.Leave)
	return c.echo.Call(args, reply, unused)
}

func TestWaitAtTheGateCountsAgainstNoLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate, began := cpugate.New(1), time.Now()
		e := New(Options{Limits: Limits{Time: time.Millisecond}, Now: time.Now, Gate: gate})
		got, err := run(t, e, &competitor{t: t, gate: gate}, `for i = 1, 3 do redis.call('a') for j = 1, 50000 do end end return 7`)
		if got != ":7\r\n" || err != nil || time.Since(began) < 3*time.Minute {
			t.Errorf("got %q, %v after %v", got, err, time.Since(began))
		}
		if _, free := gate.TryEnter(t.Context()); !free {
			t.Error("the script has kept its turn")
		}
	})
}
