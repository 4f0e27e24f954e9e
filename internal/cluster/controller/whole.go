package controller

import (
	"maps"
	"time"

	"kahuna/internal/cluster/placement"
	"kahuna/internal/op"
)

// wholeInterval is how often the planner looks for partitions that it leaves whole.
const wholeInterval = 10 * time.Second

// wholeLog remembers which reasons for leaving a partition whole have been logged.
type wholeLog struct {
	next   time.Duration              // the monotonic time of the next check
	epochs map[placement.Whole]uint64 // the partition's epoch when the reason was logged
}

// Bottlenecks returns the saturated leaders of the cluster if this node leads the meta group. It does not block.
func (c *Controller) Bottlenecks() []placement.Bottleneck {
	if found := c.bottlenecks.Load(); found != nil {
		return *found
	}
	return nil
}

// explainWhole updates the Bottlenecks, and logs why partitions over a split limit are not split. It logs a reason
// once, and again only after the partition's range has changed.
func (c *Controller) explainWhole(s *placement.State, reports placement.Reports, now op.Timestamp) {
	l, mono := &c.whole, c.cfg.Clock.Mono()
	if mono < l.next {
		return
	}
	l.next = mono + wholeInterval
	found := placement.Bottlenecks(s, reports, now, c.cfg.Limits)
	c.bottlenecks.Store(&found)
	epochs := make(map[uint32]uint64, len(s.Ranges))
	for i := range s.Ranges {
		epochs[s.Ranges[i].ID] = s.Ranges[i].Epoch
	}
	maps.DeleteFunc(l.epochs, func(w placement.Whole, logged uint64) bool {
		epoch, exists := epochs[w.Range]
		return !exists || epoch != logged
	})
	for _, w := range placement.LeftWhole(s, reports, now, c.cfg.Limits) {
		if _, logged := l.epochs[w]; !logged {
			l.epochs[w] = epochs[w.Range]
			c.cfg.Logger.Info().Uint32("partition", w.Range).Str("reason", w.Why).Msg("a large or busy partition is left whole")
		}
	}
}
