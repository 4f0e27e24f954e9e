package commands

import (
	"fmt"
	"math"
	"math/bits"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"kahuna/internal/redis/resp"
)

// tally is what is counted of one command, for INFO commandstats and latencystats, LATENCY HISTOGRAM and the metrics. Commands that ran
// together (a pipeline, EXEC) each took as long as all of them: that is how long their client waited.
type tally struct {
	calls    atomic.Int64
	micros   atomic.Int64
	rejected atomic.Int64 // before they were executed: a wrong number of arguments, no permission
	failed   atomic.Int64 // answered an error
	times    atomic.Pointer[durations]
}

// durations counts how long calls took: eight classes for each power of two, so that a percentile is right to an eighth.
type durations [classesMax]atomic.Int64

const (
	finest     = 3  // 2^3 classes for each power of two
	largestBit = 36 // 2^36 microseconds are 19 hours
	classesMax = (largestBit - finest + 2) << finest
)

func classOf(micros int64) int {
	v := uint64(min(max(micros, 0), 1<<(largestBit+1)-1))
	if v < 1<<finest {
		return int(v)
	}
	shift := bits.Len64(v) - 1 - finest
	return (shift+1)<<finest + int(v>>shift)&(1<<finest-1)
}

// longest is the longest time of a class, in microseconds.
func longest(class int) int64 {
	if class < 1<<finest {
		return int64(class)
	}
	shift := class>>finest - 1
	return int64(1<<finest+class&(1<<finest-1)+1)<<shift - 1
}

func (t *tally) note(calls, failed int64, took time.Duration, timed bool) {
	t.calls.Add(calls)
	t.micros.Add(calls * took.Microseconds())
	if failed > 0 {
		t.failed.Add(failed)
	}
	if !timed {
		return
	}
	times := t.times.Load()
	if times == nil {
		t.times.CompareAndSwap(nil, new(durations))
		if times = t.times.Load(); times == nil { // it was reset right away
			return
		}
	}
	times[classOf(took.Microseconds())].Add(calls)
}

func (t *tally) reset() {
	for _, n := range []*atomic.Int64{&t.calls, &t.micros, &t.rejected, &t.failed} {
		n.Store(0)
	}
	t.times.Store(nil)
}

// latencies is what the settings latency-tracking and latency-tracking-info-percentiles say.
type latencies struct {
	off         atomic.Bool
	percentiles atomic.Pointer[[]float64]
}

var percentilesDefault = []float64{50, 99, 99.9}

func (l *latencies) wanted() []float64 {
	if p := l.percentiles.Load(); p != nil {
		return *p
	}
	return percentilesDefault
}

// text is the setting latency-tracking-info-percentiles.
func (l *latencies) text() string {
	var words []string
	for _, p := range l.wanted() {
		words = append(words, strconv.FormatFloat(p, 'g', -1, 64))
	}
	return strings.Join(words, " ")
}

func (l *latencies) checkPercentiles(value []byte) (apply func(), reason string) {
	all := []float64{}
	for _, word := range strings.Fields(string(value)) {
		p, err := strconv.ParseFloat(word, 64)
		if err != nil || !(p >= 0 && p <= 100) {
			return nil, "percentiles must be between 0 and 100, with spaces between them"
		}
		all = append(all, p)
	}
	return func() { l.percentiles.Store(&all) }, ""
}

// countCalls notes requests that ran together and took so long.
func (h *Handler) countCalls(requests []request, took time.Duration) {
	timed := !h.latencies.off.Load()
	for i := 0; i < len(requests); {
		row, n, failed := requests[i].row, int64(0), int64(0)
		for ; i < len(requests) && requests[i].row == row; i++ {
			n++
			if requests[i].failed {
				failed++
			}
		}
		if row != nil {
			row.tally.note(n, failed, took, timed)
		}
	}
}

// countQueued notes what EXEC has run.
func (h *Handler) countQueued(q *queue, took time.Duration) {
	for i := range q.requests {
		q.requests[i].row = q.lines[i].row
	}
	h.countCalls(q.requests, took)
}

// CommandFigures are what was counted of one command since the start, or since CONFIG RESETSTAT.
type CommandFigures struct {
	Name     string
	Calls    int64
	Took     time.Duration // all calls together
	Rejected int64
	Failed   int64
	counts   []int64 // by class; nil: none were timed
}

// Figures are those of every command that was called or rejected, by name.
func (h *Handler) Figures() (all []CommandFigures) {
	h.eachRow(func(row *Command) {
		t := row.tally
		f := CommandFigures{Name: row.fullName(), Calls: t.calls.Load(), Took: time.Duration(t.micros.Load()) * time.Microsecond, Rejected: t.rejected.Load(), Failed: t.failed.Load()}
		if f.Calls+f.Rejected == 0 {
			return
		}
		if times := t.times.Load(); times != nil {
			f.counts = make([]int64, classesMax)
			for i := range times {
				f.counts[i] = times[i].Load()
			}
		}
		all = append(all, f)
	})
	return all
}

func (h *Handler) eachRow(fn func(row *Command)) {
	for _, row := range h.table.sorted {
		fn(row)
		for i := range row.Sub {
			fn(&row.Sub[i])
		}
	}
}

// Within is how many of the timed calls took at most so long.
func (f *CommandFigures) Within(d time.Duration) (n uint64) {
	for class, count := range f.counts {
		if longest(class) > d.Microseconds() {
			break
		}
		n += uint64(count)
	}
	return n
}

// Timed is how many calls were timed.
func (f *CommandFigures) Timed() uint64 { return f.Within(math.MaxInt64) }

// percentile is how long the calls up to a percentile took at most, in microseconds.
func (f *CommandFigures) percentile(p float64) int64 {
	rank := max(uint64(math.Ceil(float64(f.Timed())*p/100)), 1)
	for class, count := range f.counts {
		if uint64(count) >= rank {
			return longest(class)
		}
		rank -= uint64(count)
	}
	return 0
}

// commandStats are the lines of INFO commandstats.
func (h *Handler) commandStats() (lines []Field) {
	for _, f := range h.Figures() {
		each := 0.0
		if f.Calls > 0 {
			each = float64(f.Took.Microseconds()) / float64(f.Calls)
		}
		lines = append(lines, Field{"cmdstat_" + f.Name, fmt.Sprintf("calls=%d,usec=%d,usec_per_call=%.2f,rejected_calls=%d,failed_calls=%d",
			f.Calls, f.Took.Microseconds(), each, f.Rejected, f.Failed)})
	}
	return lines
}

// latencyStats are the lines of INFO latencystats.
func (h *Handler) latencyStats() (lines []Field) {
	for _, f := range h.Figures() {
		if f.counts == nil {
			continue
		}
		var values []string
		for _, p := range h.latencies.wanted() {
			values = append(values, fmt.Sprintf("p%s=%d.000", strconv.FormatFloat(p, 'g', -1, 64), f.percentile(p)))
		}
		lines = append(lines, Field{"latency_percentiles_usec_" + f.Name, strings.Join(values, ",")})
	}
	return lines
}

// parseLatencyHistogram is about some commands, where a container stands for all its subcommands, or about all.
func parseLatencyHistogram(p *parser) request {
	wanted := map[string]bool{}
	for _, name := range p.words() {
		wanted[lower(name)] = true
	}
	return request{local: func(c *call) {
		var shown []CommandFigures
		for _, f := range c.s.h.Figures() {
			container, _, _ := strings.Cut(f.Name, "|")
			if f.counts != nil && (len(wanted) == 0 || wanted[f.Name] || wanted[container]) {
				shown = append(shown, f)
			}
		}
		c.w.Map(len(shown))
		for i := range shown {
			c.w.BulkString(shown[i].Name)
			shown[i].writeHistogram(c.w)
		}
	}}
}

// writeHistogram gives how many calls took at most 1, 2, 4 and so on microseconds, without those bounds that add none.
func (f *CommandFigures) writeHistogram(w *resp.Writer) {
	var bounds []int64
	before := uint64(0)
	for bit := range largestBit + 2 {
		if n := f.Within(time.Duration(int64(1)<<bit) * time.Microsecond); n > before {
			bounds, before = append(bounds, int64(1)<<bit, int64(n)), n
		}
	}
	w.Map(2)
	w.BulkString("calls")
	w.Uint(f.Timed())
	w.BulkString("histogram_usec")
	w.Map(len(bounds) / 2)
	for _, n := range bounds {
		w.Int(n)
	}
}
