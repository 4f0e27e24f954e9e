package commands

import (
	"strings"
	"testing"
	"time"

	"kahuna/commands/command"
)

// Slow commands do not limit the number of keys that a script writes, but they do end a loop.
func TestScriptTimeGrowsWithKeys(t *testing.T) {
	o := newFixture(command.Limits{}).options
	now := o.Now()
	o.Now = func() time.Time { now = now.Add(300 * time.Microsecond); return now }
	o.Scripts.Limits.Time = 200 * time.Millisecond
	c := &client{s: NewHandler(o).Open(command.Conn{ID: 1})}
	if got := c.send([]string{"EVAL", "for i = 1, 1000 do redis.call('SET', 'k' .. i, 1) end return 1", "0"}); got != ":1\r\n" {
		t.Errorf("distinct keys: %q", got)
	}
	if got := c.send([]string{"EVAL", "for i = 1, 1000 do redis.call('SET', 'k', 1) end", "0"}); !strings.Contains(got, "script-time-ms-max") {
		t.Errorf("one key: %q", got)
	}
}
