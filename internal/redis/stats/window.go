package stats

// Window measures the commands of a node between successive calls of Advance. It is not safe for
// concurrent use.
type Window struct {
	stats  *Stats
	calls  int64
	errors int64
	counts [numBuckets]int64
}

// NewWindow returns a Window that starts when the statistics do.
func (s *Stats) NewWindow() *Window { return &Window{stats: s} }

// Advance returns all commands since the previous call as one Command, whose Failed field counts
// the error replies.
func (w *Window) Advance() Command {
	now := Window{stats: w.stats}
	now.errors, _ = w.stats.Errors.Counts()
	for _, c := range w.stats.counters {
		now.calls += c.calls.Load()
		if times := c.times.Load(); times != nil {
			for i := range times {
				now.counts[i] += times[i].Load()
			}
		}
	}
	// The counters fall after CONFIG RESETSTAT.
	delta := Command{Calls: max(0, now.calls-w.calls), Failed: max(0, now.errors-w.errors), counts: make([]int64, numBuckets)}
	for i := range now.counts {
		delta.counts[i] = max(0, now.counts[i]-w.counts[i])
	}
	*w = now
	return delta
}
