package commands

// Redis's monitor of latencies by event is off unless it is asked for. Here it is always off, so these commands say what Redis says when
// nothing was seen. How long commands take is in the histograms, here and on the admin port (/metrics).

func latencyRow() Command {
	const flags = "admin noscript loading stale"
	return Command{Name: "latency", Arity: -2, Flags: flags, Since: "2.8.13", Group: "server", Complexity: "Depends on subcommand.", Summary: "How long commands take on this node. Events are not recorded: see SLOWLOG.",
		Sub: []Command{
			{Name: "latest", Arity: 2, Flags: flags, Since: "2.8.13", Complexity: "O(1)", Summary: "An empty array.", parse: parseEmptyArray},
			{Name: "history", Arity: 3, Flags: flags, Syntax: "event", Since: "2.8.13", Complexity: "O(1)", Summary: "An empty array.", parse: parseEmptyArray},
			{Name: "reset", Arity: -2, Flags: flags, Syntax: "[event [event ...]]", Since: "2.8.13", Complexity: "O(1)", Summary: "0, for nothing was recorded.", parse: func(p *parser) request {
				return request{local: func(c *call) { c.w.Int(0) }}
			}},
			{Name: "histogram", Arity: -2, Flags: flags, Syntax: "[command [command ...]]", Since: "7.0.0", Complexity: "O(N) where N is the number of commands with latency information being retrieved.", Summary: "How long commands took, all or these: for each the number of calls, and how many took at most 1, 2, 4 and so on microseconds.", parse: parseLatencyHistogram},
			{Name: "graph", Arity: 3, Flags: flags, Syntax: "event", Since: "2.8.13", Complexity: "O(1)", Summary: "An error, for nothing was recorded.", parse: func(p *parser) request {
				p.fail("ERR No samples available for event '" + shown(p.next(), 128) + "'")
				return request{}
			}},
			{Name: "doctor", Arity: 2, Flags: flags, Since: "2.8.13", Complexity: "O(1)", Summary: "Where to look instead.", parse: func(p *parser) request {
				return request{local: func(c *call) {
					c.w.Verbatim("txt", "How long commands take is in LATENCY HISTOGRAM, INFO latencystats and on the admin port, under /metrics; those that took long are in SLOWLOG.\n")
				}}
			}},
			{Name: "help", Arity: 2, Flags: "loading stale", Since: "2.8.13", Complexity: "O(1)", Summary: "The subcommands.", parse: parseHelp("latency")},
		}}
}

func parseEmptyArray(*parser) request {
	return request{local: func(c *call) { c.w.Array(0) }}
}
