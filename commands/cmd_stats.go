package commands

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"kahuna/internal/redis/resp"
	"kahuna/internal/redis/stats"
)

// Redis's latency monitor is off by default and is always off here, so the event subcommands reply
// as Redis does when it has no samples. Command latency is available in the histograms and in
// /metrics.

func latencyRow() Command {
	const flags = "admin noscript loading stale"
	return Command{Name: "latency", Arity: -2, Flags: flags, Since: "2.8.13", Group: "server",
		Summary: "Inspect command latency on this node. Latency events are not recorded; use SLOWLOG.",
		Sub: []Command{
			{Name: "latest", Arity: 2, Since: "2.8.13", parse: parseEmptyArray,
				Summary: "Return an empty list: latency events are not recorded."},
			{Name: "history", Arity: 3, Syntax: "event", Since: "2.8.13", parse: parseEmptyArray,
				Summary: "Return an empty list: latency events are not recorded."},
			{Name: "reset", Arity: -2, Syntax: "[event [event ...]]", Since: "2.8.13",
				Summary: "Return 0: latency events are not recorded.", parse: func(p *parser) request {
					return request{local: func(c *call) { c.w.Int(0) }}
				}},
			{Name: "histogram", Arity: -2, Syntax: "[command [command ...]]", Since: "7.0.0",
				Complexity: linear("commands"), parse: parseLatencyHistogram,
				Summary: "Return, for all or the given commands, the call count and a cumulative latency histogram with " +
					"power-of-two buckets in microseconds."},
			{Name: "graph", Arity: 3, Syntax: "event", Since: "2.8.13",
				Summary: "Always fails: latency events are not recorded.", parse: func(p *parser) request {
					p.fail("ERR No samples available for event '" + quoteArg(p.next(), 128) + "'")
					return request{}
				}},
			{Name: "doctor", Arity: 2, Since: "2.8.13",
				Summary: "Point to the latency statistics.", parse: func(p *parser) request {
					return request{local: func(c *call) {
						c.w.Verbatim("txt",
							"For command latency see LATENCY HISTOGRAM, INFO latencystats, or /metrics on the admin port. For slow commands see SLOWLOG.\n")
					}}
				}},
			helpRow("2.8.13"),
		}}
}

func parseEmptyArray(*parser) request {
	return request{local: func(c *call) { c.w.Array(0) }}
}

// commandStats returns the lines of INFO commandstats.
func commandStats(all *stats.Stats) (lines []Field) {
	for _, f := range all.Commands() {
		each := 0.0
		if f.Calls > 0 {
			each = float64(f.Took.Microseconds()) / float64(f.Calls)
		}
		lines = append(lines, Field{"cmdstat_" + f.Name,
			fmt.Sprintf("calls=%d,usec=%d,usec_per_call=%.2f,rejected_calls=%d,failed_calls=%d",
				f.Calls, f.Took.Microseconds(), each, f.Rejected, f.Failed)})
	}
	return lines
}

// latencyStats returns the lines of INFO latencystats.
func latencyStats(all *stats.Stats) (lines []Field) {
	for _, f := range all.Commands() {
		if f.Timed() == 0 {
			continue
		}
		var values []string
		for _, p := range all.Percentiles() {
			values = append(values, fmt.Sprintf("p%s=%d.000", strconv.FormatFloat(p, 'g', -1, 64), f.Percentile(p)))
		}
		lines = append(lines, Field{"latency_percentiles_usec_" + f.Name, strings.Join(values, ",")})
	}
	return lines
}

// parseLatencyHistogram selects the named commands, or all of them. A container selects all its
// subcommands.
func parseLatencyHistogram(p *parser) request {
	wanted := map[string]bool{}
	for _, name := range p.words() {
		wanted[lower(name)] = true
	}
	return request{local: func(c *call) {
		var shown []stats.Command
		for _, f := range c.s.h.stats.Commands() {
			container, _, _ := strings.Cut(f.Name, "|")
			if f.Timed() > 0 && (len(wanted) == 0 || wanted[f.Name] || wanted[container]) {
				shown = append(shown, f)
			}
		}
		c.w.Map(len(shown))
		for i := range shown {
			c.w.BulkString(shown[i].Name)
			writeHistogram(c.w, &shown[i])
		}
	}}
}

// writeHistogram writes cumulative counts for the bounds 1, 2, 4, ... microseconds. It omits bounds
// that add no calls.
func writeHistogram(w *resp.Writer, f *stats.Command) {
	var bounds []int64
	before := uint64(0)
	for bit := range stats.MaxLatencyBit + 2 {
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

// errorStats returns the total number of error replies and the lines of INFO errorstats.
func errorStats(all *stats.Stats) (total int64, lines []Field) {
	total, byPrefix := all.Errors.Counts()
	for _, prefix := range slices.Sorted(maps.Keys(byPrefix)) {
		lines = append(lines, Field{"errorstat_" + oneLine(prefix), "count=" + itoa(byPrefix[prefix])})
	}
	return total, lines
}

func slowlogRow() Command {
	const flags = "admin loading stale"
	return Command{Name: "slowlog", Arity: -2, Flags: flags, Since: "2.2.12", Group: "server",
		Summary: "Inspect the commands on this node that took longer than slowlog-log-slower-than microseconds.",
		Sub: []Command{
			{Name: "get", Arity: -2, Syntax: "[count]", Since: "2.2.12",
				Complexity: linear("entries"), parse: parseSlowlogGet,
				Summary: "Return the newest count entries (default 10, -1 for all), each as ID, Unix time, microseconds, " +
					"command, client address and client name."},
			{Name: "len", Arity: 2, Since: "2.2.12", parse: parseSlowlogLen, Summary: "Return the number of entries."},
			{Name: "reset", Arity: 2, Since: "2.2.12", Complexity: linear("entries"),
				parse: parseSlowlogReset, Summary: "Delete all entries."},
			helpRow("6.2.0"),
		}}
}

func parseSlowlogGet(p *parser) request {
	count := int64(10)
	if p.more() {
		v, ok := parseInt(p.next())
		if count = v; !ok || count < -1 {
			p.fail("ERR count should be greater than or equal to -1")
		}
	}
	if p.more() {
		p.failArity()
	}
	if count < 0 {
		count = stats.MaxSlowLogLen
	}
	return request{local: func(c *call) {
		entries := c.s.h.stats.SlowLog.Newest(int(min(count, stats.MaxSlowLogLen)))
		c.w.Array(len(entries))
		for _, e := range entries {
			c.w.Array(6)
			c.w.Int(e.ID)
			c.w.Int(e.At.Unix())
			c.w.Int(e.Took.Microseconds())
			writeItems(c.w, e.Args)
			c.w.BulkString(e.Addr)
			c.w.BulkString(e.ClientName)
		}
	}}
}

func parseSlowlogLen(*parser) request {
	return request{local: func(c *call) { c.w.Int(int64(c.s.h.stats.SlowLog.Len())) }}
}

func parseSlowlogReset(*parser) request {
	return request{local: func(c *call) {
		c.s.h.stats.SlowLog.Reset()
		c.w.SimpleString("OK")
	}}
}

func directMonitor(s *Session, x *execution) {
	if s.conn.Push == nil {
		x.w.Error("ERR MONITOR is not available on this connection")
		return
	}
	x.w.SimpleString("OK")
	s.monitoring = true
	s.h.stats.Monitors.Add(s.conn.ID, func(line string) {
		s.conn.Push(func(w *resp.Writer) { w.SimpleString(line) })
	})
}
