package daemon

import (
	"flag"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"kahuna/internal/app/config"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
)

var eachBound = flag.Bool("each-bound", false, "TestSettingsAtTheirBounds also tries each bound with the other settings at their defaults")

// bound is the lower or upper bound of a numeric setting.
type bound struct{ key, end string }

// unreachable lists the bounds that the workload cannot use, and why.
var unreachable = map[bound]string{
	{"bootstrap-expect", "upper"}:   "needs as many nodes",
	{"disk-reserve-bytes", "upper"}: "exceeds the free space, so writes are rejected",
}

// costly lists the bounds that take too much memory or time for every run. With -each-bound they
// run on one node.
var costly = []bound{{"partitions", "upper"}, {"log-segment-bytes", "upper"}, {"memtable-bytes", "upper"}}

// companions has the settings without which config.Load rejects a bound.
var companions = map[bound]map[string]string{
	{"request-bytes-max", "lower"}: {"value-bytes-max": "32KiB"},
	{"request-bytes-max", "upper"}: {"queue-bytes-max": "512MiB"},
	{"queue-bytes-max", "lower"}:   {"request-bytes-max": "1MiB", "value-bytes-max": "512KiB"},
}

// settingBounds returns the bounds of all numeric settings.
func settingBounds(t *testing.T) map[bound]string {
	bounds := map[bound]string{}
	between := regexp.MustCompile(`from (\d+) to (\d+)`)
	for _, s := range config.Settings() {
		if m := between.FindStringSubmatch(s.Allowed()); m != nil {
			bounds[bound{s.Key, "lower"}], bounds[bound{s.Key, "upper"}] = m[1], m[2]
		}
	}
	for _, b := range slices.Concat(costly, slices.Collect(maps.Keys(unreachable)), slices.Collect(maps.Keys(companions))) {
		if bounds[b] == "" {
			t.Fatalf("there is no bound %v", b)
		}
	}
	return bounds
}

// A cluster works with all settings at their lower bounds, and with all at their upper bounds.
func TestSettingsAtTheirBounds(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	together := map[string]map[string]string{"lower": {}, "upper": {}}
	for b, value := range settingBounds(t) {
		if unreachable[b] != "" {
			continue
		}
		nodes := 1
		if !slices.Contains(costly, b) {
			nodes = 3
			together[b.end][b.key] = value
		}
		if *eachBound {
			flags := map[string]string{b.key: value}
			maps.Copy(flags, companions[b])
			t.Run(b.key+"="+value, func(t *testing.T) { trySettings(t, flags, nodes) })
		}
	}
	nodes := 3
	if testing.Short() {
		nodes = 1
	}
	t.Run("lower", func(t *testing.T) { trySettings(t, together["lower"], nodes) })
	t.Run("upper", func(t *testing.T) { trySettings(t, together["upper"], nodes) })
}

// trySettings runs the workload before and after a split, a merge and a restart.
func trySettings(t *testing.T, flags map[string]string, nodes int) {
	cfg, err := config.Load(config.Sources{MemoryBytes: 2 << 30, Flag: func(key string) (string, bool) {
		value, given := flags[key]
		return value, given
	}})
	if err != nil {
		t.Fatal(err)
	}
	simulate(t, cfg, nodes, func(s *simulated) {
		useLimits(s, nodes-1)
		child := s.Split(0, s.Nodes[0].Router().Partition(op.Key([]byte("a"))), &op.Position{Slot: 15495})
		useFamilies(s, nodes-1)
		s.Merge(0, s.Nodes[0].Router().State().FindAt(op.Position{Slot: 15494}).ID, child)
		s.stop(0)
		s.start(0)
		s.WaitReady(0)
		s.WaitPlaced()
		time.Sleep(3 * time.Second) // Let the background work run.
		useFamilies(s, 0)
	})
}

// useFamilies runs a round of each family through node i.
func useFamilies(s *simulated, i int) {
	c := s.dial(i)
	defer c.Close()
	// These families need two watched keys or two queued commands.
	exceeds := map[string]bool{"multi": min(s.cfg.Commands.QueuedCommands, s.cfg.Commands.Watches) < 2, "blocking pops": s.cfg.Commands.Watches < 2}
	for _, name := range slices.Sorted(maps.Keys(families)) {
		if exceeds[name] {
			continue
		}
		c.id = s.newID()
		families[name](c, 1)
	}
}

// useLimits sends the largest requests that the settings allow through node i.
func useLimits(s *simulated, i int) {
	c, cfg := s.dial(i), s.cfg
	defer c.Close()
	name, size := strings.Repeat("n", cfg.Commands.NameBytes), min(cfg.Commands.ValueBytes, cfg.Server.OutputBufferBytes/2, cfg.Commands.ReplyBytes/2)
	c.want(size, "SET "+name+" "+strings.Repeat("v", size), "STRLEN "+name)
	if got := c.do("GET " + name); len(got.Text) != size {
		s.t.Errorf("GET returned %d of %d bytes", len(got.Text), size)
	}
	c.want(1, "DEL "+name)
	c.want(2000, slices.Repeat([]string{"INCR pipelined"}, 2000)...)
	c.do(fmt.Sprint("LOCK longest ", name, " ", cfg.Commands.LockTTLMilli, " WAIT ", cfg.Commands.LockWaitMilli))
	c.want(1, "UNLOCK longest "+name)
	c.want(1, "LEASE RENEW "+c.do(fmt.Sprint("LEASE GRANT ", cfg.Commands.LockTTLMilli)).Text)
	c.do(fmt.Sprint("BEGIN TIMEOUT ", cfg.Transactions.TimeoutMax.Milliseconds()), "SET k v", "COMMIT")
	c.do("WATCH k", "MULTI", "DEL k", "EXEC")
	c.do("PARTITION CHECK", "INFO", "SUBSCRIBE news")
}
