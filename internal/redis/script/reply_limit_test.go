package script

import (
	"strings"
	"testing"
	"time"

	"kahuna/internal/redis/resp"
	"kahuna/internal/redis/script/lua"
)

func TestLimitsCoverTheReply(t *testing.T) {
	for setting, limits := range map[string]Limits{
		"script-steps-max":         {Steps: 10_000},
		"script-time-ms-max":       {Time: 5 * time.Millisecond},
		"script-memory-bytes-max":  {MemoryBytes: 100 << 10},
		"scripts-memory-bytes-max": {TotalBytes: 100 << 10},
	} {
		now := time.Unix(0, 0)
		m := newMachine(New(Options{Limits: limits, Now: func() time.Time { now = now.Add(time.Millisecond); return now }}))
		m.begin(t.Context(), nil)
		value := lua.Value(lua.Number(1))
		m.state.Run(unmetered{}, func(th *lua.Thread) {
			for range 60 {
				pair := lua.NewTable(th)
				pair.SetAt(th, 1, value)
				pair.SetAt(th, 2, value)
				value = pair
			}
		})
		var w resp.Writer
		err := (&converter{m: m, w: &w}).write(value)
		if m.end(); err == nil || !strings.Contains(err.Error(), setting) || w.Len() > 200<<10 {
			t.Errorf("%s: %v after %d bytes", setting, err, w.Len())
		}
	}
}
