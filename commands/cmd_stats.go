package commands

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/redis/acl"
	"kahuna/internal/redis/resp"
	"kahuna/internal/redis/stats"
)

// Redis's latency monitor is off by default and is always off here, so the event subcommands reply
// as Redis does when it has no samples. Command latency is available in the histograms and in
// /metrics.

func latencyRow() command.Row {
	const flags = "admin noscript loading stale"
	return command.Row{Name: "latency", Arity: -2, Flags: flags, Since: "2.8.13", Group: "server",
		Summary: "Inspect command latency on this node. Latency events are not recorded; use SLOWLOG.",
		Sub: []command.Row{
			{Name: "latest", Arity: 2, Since: "2.8.13", Parse: command.ParseEmptyArray,
				Summary: "Return an empty list: latency events are not recorded."},
			{Name: "history", Arity: 3, Syntax: "event", Since: "2.8.13", Parse: command.ParseEmptyArray,
				Summary: "Return an empty list: latency events are not recorded."},
			{Name: "reset", Arity: -2, Syntax: "[event [event ...]]", Since: "2.8.13",
				Summary: "Return 0: latency events are not recorded.", Parse: command.NoArgs(func(c *command.Call) { c.W.Int(0) })},
			{Name: "histogram", Arity: -2, Syntax: "[command [command ...]]", Since: "7.0.0",
				Complexity: command.Linear("commands"), Parse: parseLatencyHistogram,
				Summary: "Return, for all or the given commands, the call count and a cumulative latency histogram with " +
					"power-of-two buckets in microseconds."},
			{Name: "graph", Arity: 3, Syntax: "event", Since: "2.8.13",
				Summary: "Always fails: latency events are not recorded.", Parse: func(p *command.Parser) command.Request {
					p.Fail("ERR No samples available for event '" + command.QuoteArg(p.Next(), 128) + "'")
					return command.Request{}
				}},
			{Name: "doctor", Arity: 2, Since: "2.8.13",
				Summary: "Point to the latency statistics.", Parse: command.NoArgs(func(c *command.Call) {
					c.W.Verbatim("txt",
						"For command latency see LATENCY HISTOGRAM, INFO latencystats, or /metrics on the admin port. For slow commands see SLOWLOG.\n")
				})},
			command.HelpRow("2.8.13"),
		}}
}

// commandStats returns the lines of INFO commandstats.
func commandStats(all *stats.Stats) (lines []command.Field) {
	for _, f := range all.Commands() {
		each := 0.0
		if f.Calls > 0 {
			each = float64(f.Took.Microseconds()) / float64(f.Calls)
		}
		lines = append(lines, command.Field{"cmdstat_" + f.Name,
			fmt.Sprintf("calls=%d,usec=%d,usec_per_call=%.2f,rejected_calls=%d,failed_calls=%d",
				f.Calls, f.Took.Microseconds(), each, f.Rejected, f.Failed)})
	}
	return lines
}

// latencyStats returns the lines of INFO latencystats.
func latencyStats(all *stats.Stats) (lines []command.Field) {
	for _, f := range all.Commands() {
		if f.Timed() == 0 {
			continue
		}
		var values []string
		for _, p := range all.Percentiles() {
			values = append(values, fmt.Sprintf("p%s=%d.000", strconv.FormatFloat(p, 'g', -1, 64), f.Percentile(p)))
		}
		lines = append(lines, command.Field{"latency_percentiles_usec_" + f.Name, strings.Join(values, ",")})
	}
	return lines
}

// parseLatencyHistogram selects the named commands, or all of them. A container selects all its
// subcommands.
func parseLatencyHistogram(p *command.Parser) command.Request {
	wanted := map[string]bool{}
	for _, name := range p.Words() {
		wanted[command.Lower(name)] = true
	}
	return command.Request{Local: func(c *command.Call) {
		var shown command.Map
		for _, f := range c.Stats.Commands() {
			container, _, _ := strings.Cut(f.Name, "|")
			if f.Timed() > 0 && (len(wanted) == 0 || wanted[f.Name] || wanted[container]) {
				histogram := command.Map{{"calls", f.Timed()}, {"histogram_usec", cumulativeCounts(&f)}}
				shown = append(shown, command.MapEntry{f.Name, histogram})
			}
		}
		c.Reply(shown)
	}}
}

// cumulativeCounts returns the calls for the bounds 1, 2, 4, ... microseconds. It omits bounds
// that add no calls.
func cumulativeCounts(f *stats.Command) command.WriterFunc {
	var bounds []int64
	before := uint64(0)
	for bit := range stats.MaxLatencyBit + 2 {
		if n := f.Within(time.Duration(int64(1)<<bit) * time.Microsecond); n > before {
			bounds, before = append(bounds, int64(1)<<bit, int64(n)), n
		}
	}
	return func(w *resp.Writer) {
		w.Map(len(bounds) / 2)
		for _, n := range bounds {
			w.Int(n)
		}
	}
}

// errorStats returns the total number of error replies and the lines of INFO errorstats.
func errorStats(all *stats.Stats) (total int64, lines []command.Field) {
	total, byPrefix := all.Errors.Counts()
	for _, prefix := range slices.Sorted(maps.Keys(byPrefix)) {
		lines = append(lines, command.Field{"errorstat_" + command.OneLine(prefix), "count=" + command.Itoa(byPrefix[prefix])})
	}
	return total, lines
}

func slowlogRow() command.Row {
	const flags = "admin loading stale"
	return command.Row{Name: "slowlog", Arity: -2, Flags: flags, Since: "2.2.12", Group: "server",
		Summary: "Inspect the commands on this node that took longer than slowlog-log-slower-than microseconds.",
		Sub: []command.Row{
			{Name: "get", Arity: -2, Syntax: "[count]", Since: "2.2.12",
				Complexity: command.Linear("entries"), Parse: parseSlowlogGet,
				Summary: "Return the newest count entries (default 10, -1 for all), each as ID, Unix time, microseconds, " +
					"command, client address and client name."},
			{Name: "len", Arity: 2, Since: "2.2.12", Parse: command.NoArgs(runSlowlogLen), Summary: "Return the number of entries."},
			{Name: "reset", Arity: 2, Since: "2.2.12", Complexity: command.Linear("entries"),
				Parse: command.NoArgs(runSlowlogReset), Summary: "Delete all entries."},
			command.HelpRow("6.2.0"),
		}}
}

func parseSlowlogGet(p *command.Parser) command.Request {
	count := int64(10)
	if p.More() {
		count = p.AtLeast(-1, "ERR count should be greater than or equal to -1")
	}
	if p.More() {
		p.FailArity()
	}
	if count < 0 {
		count = stats.MaxSlowLogLen
	}
	return command.Request{Local: func(c *command.Call) {
		entries := slowEntries(c)
		c.Reply(command.ArrayOf(entries[:min(int64(len(entries)), count)], func(e stats.SlowEntry) any {
			args := command.ArrayOf(e.Args, func(arg []byte) any { return arg })
			return command.Array{e.ID, e.At.Unix(), e.Took.Microseconds(), args, e.Addr, e.ClientName}
		}))
	}}
}

// slowEntries returns the entries that the user may see, the newest first.
func slowEntries(c *command.Call) []stats.SlowEntry {
	viewer := &sessionOf(c.Host).auth
	return slices.DeleteFunc(c.Stats.SlowLog.Newest(stats.MaxSlowLogLen), func(e stats.SlowEntry) bool { return !viewer.maySeeCommandsOf(e.User) })
}

func runSlowlogLen(c *command.Call) { c.W.Int(int64(len(slowEntries(c)))) }

func runSlowlogReset(c *command.Call) {
	c.Stats.SlowLog.Reset()
	c.W.SimpleString("OK")
}

func directMonitor(s *Session, x *execution) {
	if s.Conn.Push == nil {
		x.w.Error("ERR MONITOR is not available on this connection")
		return
	}
	x.w.SimpleString("OK")
	s.monitoring = true
	s.h.Stats.Monitors.Add(s.Conn.ID, func(line string, sender *acl.Entry) {
		if s.auth.maySeeCommandsOf(sender) {
			s.Conn.Push(func(w *resp.Writer) { w.SimpleString(line) })
		}
	})
}
