package commands

import (
	"context"
	"time"
)

func serverRows() []Command {
	rows := []Command{
		commandRow(),
		aclRow(),
		{Name: "info", Arity: -1, Flags: "loading stale dangerous", Syntax: "[section [section ...]]", Since: "1.0.0",
			parse: parseInfo, Summary: "Return server information and statistics, by section."},
		configRow(),
		{Name: "time", Arity: 1, Flags: "loading stale fast", Since: "2.6.0", parse: parseTime,
			Summary: "Return this node's wall clock as seconds and microseconds. Use TIMESTAMP to order events."},
		{Name: "role", Arity: 1, Flags: "noscript loading stale fast admin", Since: "2.8.12", parse: parseRole,
			Summary: "Report a master without replicas: every node accepts writes."},
		{Name: "wait", Arity: 3, Flags: "noscript", Categories: "connection", Syntax: "numreplicas timeout", Since: "3.0.0",
			parse: parseWait, Summary: "Return how many other nodes are guaranteed to hold every acknowledged write. Never blocks."},
		{Name: "waitaof", Arity: 4, Flags: "noscript", Syntax: "numlocal numreplicas timeout", Since: "7.2.0", parse: parseWaitAOF,
			Summary: "Return 1 and how many other nodes are guaranteed to have synced every acknowledged write to disk. Never blocks."},
		{Name: "lastsave", Arity: 1, Flags: "loading stale fast admin", Since: "1.0.0", parse: parseLastSave,
			Summary: "Return the current Unix time, because every acknowledged write is already on disk."},
		{Name: "save", Arity: 1, Flags: operatorFlags, Since: "1.0.0", parse: parseSave,
			Summary: "Flush this node's store to disk, so that it has no log to replay after a crash. Acknowledged writes " +
				"are durable without it."},
		{Name: "monitor", Arity: 1, Flags: "admin noscript loading stale no_multi", Since: "1.0.0", direct: directMonitor,
			Summary: "Stream every command that this node receives, with passwords redacted. Slows down all other clients."},
		{Name: "module", Arity: -2, Flags: "admin noscript", Since: "4.0.0", Summary: "Modules are not supported.", Sub: []Command{
			{Name: "list", Arity: 2, Flags: "admin noscript", Since: "4.0.0", parse: parseEmptyArray, Summary: "Return an empty list."},
			helpRow("5.0.0"),
		}},
		slowlogRow(),
		latencyRow(),
		{Name: "lolwut", Arity: -1, Flags: "readonly fast", Syntax: "[VERSION version]", Since: "5.0.0", parse: parseLolwut,
			Summary: "Print the server version."},
		{Name: "debug", Arity: -2, Flags: "admin noscript loading stale", Since: "1.0.0", Summary: "Commands for testing.", Sub: []Command{
			{Name: "sleep", Arity: 3, Flags: "admin noscript loading stale", Syntax: "seconds", parse: parseDebugSleep,
				Summary: "Block this connection for a number of seconds."},
			{Name: "help", Arity: 2, Flags: "loading stale", Summary: helpSummary, parse: parseHelp},
		}},
	}
	return grouped("server", "", rows)
}

func parseTime(*parser) request {
	return request{local: func(c *call) {
		now := c.s.h.now()
		c.w.Array(2)
		c.w.BulkString(itoa(now.Unix()))
		c.w.BulkString(itoa(int64(now.Nanosecond() / 1000)))
	}}
}

func parseRole(*parser) request {
	return request{local: func(c *call) {
		c.w.Array(3)
		c.w.BulkString("master")
		c.w.Int(0)
		c.w.Array(0)
	}}
}

// parseWait replies with the size of a quorum minus one.
func parseWait(p *parser) request {
	p.int()
	timeout, ok := parseInt(p.next())
	switch {
	case !ok:
		p.fail("ERR timeout is not an integer or out of range")
	case timeout < 0:
		p.fail(errTimeoutMinus)
	}
	return request{local: func(c *call) { c.w.Int(int64(c.s.h.backend.Info().Replicas / 2)) }}
}

// parseWaitAOF is like WAIT but reports the local disk separately.
func parseWaitAOF(p *parser) request {
	local := p.int()
	if local < 0 || local > 1 {
		p.fail("ERR value is out of range, value must between 0 and 1")
	}
	wait := parseWait(p)
	return request{local: func(c *call) {
		c.w.Array(2)
		c.w.Int(1)
		wait.local(c)
	}}
}

func parseLastSave(*parser) request {
	return request{local: func(c *call) { c.w.Int(c.s.h.now().Unix()) }}
}

func parseSave(p *parser) request {
	return operatorRequest(p, func(ctx context.Context, c *call, o Operators) error { return c.replyOKUnless(o.Save(ctx)) })
}

func parseLolwut(*parser) request {
	return request{local: func(c *call) {
		info := c.s.h.backend.Info()
		c.w.Verbatim("txt", "~~~~~ /|\\ ~~~~~ locks hold, waves break ~~~~~\n"+info.Program+" ver. "+info.Version+"\n")
	}}
}

// sleepMax limits DEBUG SLEEP.
const sleepMax = time.Hour

func parseDebugSleep(p *parser) request {
	seconds, ok := parseFloat(p.next())
	switch {
	case !ok || seconds > sleepMax.Seconds():
		p.fail(errTimeoutFloat)
	case seconds < 0:
		p.fail(errTimeoutMinus)
	}
	return request{run: func(ctx context.Context, c *call) error {
		select {
		case <-c.s.h.after(time.Duration(seconds * float64(time.Second))):
		case <-ctx.Done():
		}
		c.w.SimpleString("OK")
		return nil
	}}
}
