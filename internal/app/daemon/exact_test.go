package daemon

import (
	"testing"

	"kahuna/internal/app/config"
)

// A script that writes and rounds an integer before it calls one of Kahuna's own commands runs again with exact
// integers. The writes of its first run never take effect, wherever the script runs.
func TestScriptRunsAgainWithExactIntegers(t *testing.T) {
	const id = "1790000000123456789"
	cfg := config.Default()
	cfg.Partitions = 2
	simulate(t, cfg, 3, func(s *simulated) {
		for node := range 3 {
			c := s.dial(node)
			defer c.Close()
			call := c.loadScript(`redis.call('RPUSH', KEYS[1], ARGV[1] + 1) redis.call('KSET', KEYS[2], 'v') return 1`) + " 2 {a}# {b}# " + id
			c.want("1", call)
			c.want("1 1 1", "MULTI", "INCR {a}n#", call, call, "EXEC")
			c.do("BEGIN", "INCR {a}n#", call, "COMMIT")
			c.want("1", call, call, call)
			c.want("2", "GET {a}n#")
			list := c.do("LRANGE {a}# 0 -1").Parts
			if len(list) != 7 {
				t.Errorf("node %d: seven calls have pushed %d elements", node, len(list))
			}
			for _, element := range list {
				if element.Text != "1790000000123456790" {
					t.Errorf("node %d: the script has pushed %s", node, element.Text)
				}
			}
		}
	})
}
