package commands

import (
	"context"
	"time"

	"kahuna/commands/admin"
	"kahuna/commands/command"
)

func serverRows() []command.Row {
	rows := []command.Row{
		command.CommandRow(),
		aclRow(),
		{Name: "info", Arity: -1, Flags: "loading stale dangerous", Syntax: "[section [section ...]]", Since: "1.0.0",
			Parse: parseInfo, Summary: "Return server information and statistics, by section."},
		configRow(),
		{Name: "time", Arity: 1, Flags: "loading stale fast", Since: "2.6.0", Parse: command.NoArgs(runTime),
			Summary: "Return this node's wall clock as seconds and microseconds. Use TIMESTAMP to order events."},
		{Name: "role", Arity: 1, Flags: "noscript loading stale fast admin", Since: "2.8.12", Parse: command.NoArgs(runRole),
			Summary: "Report a master without replicas: every node accepts writes."},
		{Name: "wait", Arity: 3, Flags: "noscript", Categories: "connection", Syntax: "numreplicas timeout", Since: "3.0.0",
			Parse: parseWait, Summary: "Return how many other nodes are guaranteed to hold every acknowledged write. Never blocks."},
		{Name: "waitaof", Arity: 4, Flags: "noscript", Syntax: "numlocal numreplicas timeout", Since: "7.2.0", Parse: parseWaitAOF,
			Summary: "Return 1 and how many other nodes are guaranteed to have synced every acknowledged write to disk. Never blocks."},
		{Name: "lastsave", Arity: 1, Flags: "loading stale fast admin", Since: "1.0.0", Parse: command.NoArgs(runLastSave),
			Summary: "Return the current Unix time, because every acknowledged write is already on disk."},
		{Name: "save", Arity: 1, Flags: admin.OperatorFlags, Since: "1.0.0", Parse: parseSave,
			Summary: "Flush this node's store to disk, so that it has no log to replay after a crash. Acknowledged writes " +
				"are durable without it."},
		{Name: "monitor", Arity: 1, Flags: "admin noscript loading stale no_multi", Since: "1.0.0", Direct: direct(directMonitor),
			Summary: "Stream every command that this node receives, with passwords redacted. Slows down all other clients."},
		{Name: "module", Arity: -2, Flags: "admin noscript", Since: "4.0.0", Summary: "Modules are not supported.", Sub: []command.Row{
			{Name: "list", Arity: 2, Flags: "admin noscript", Since: "4.0.0", Parse: command.ParseEmptyArray, Summary: "Return an empty list."},
			command.HelpRow("5.0.0"),
		}},
		slowlogRow(),
		latencyRow(),
		{Name: "lolwut", Arity: -1, Flags: "readonly fast", Syntax: "[VERSION version]", Since: "5.0.0", Parse: command.NoArgs(runLolwut),
			Summary: "Print the server version."},
		{Name: "debug", Arity: -2, Flags: "admin noscript loading stale", Since: "1.0.0", Summary: "Commands for testing.", Sub: []command.Row{
			{Name: "sleep", Arity: 3, Flags: "admin noscript loading stale", Syntax: "seconds", Parse: parseDebugSleep,
				Summary: "Block this connection for a number of seconds."},
			{Name: "help", Arity: 2, Flags: "loading stale", Summary: command.HelpSummary, Parse: command.ParseHelp},
		}},
	}
	return command.Grouped("server", "", rows)
}

func runTime(c *command.Call) {
	now := c.Now()
	c.W.Array(2)
	c.W.BulkString(command.Itoa(now.Unix()))
	c.W.BulkString(command.Itoa(int64(now.Nanosecond() / 1000)))
}

func runRole(c *command.Call) { c.Reply(command.Array{"master", 0, command.Array{}}) }

// parseWait replies with the size of a quorum minus one.
func parseWait(p *command.Parser) command.Request {
	p.Int()
	p.ToTimeout(p.Next())
	return command.Request{Local: func(c *command.Call) { c.W.Int(int64(c.Backend.Info().Replicas / 2)) }}
}

// parseWaitAOF is like WAIT but reports the local disk separately.
func parseWaitAOF(p *command.Parser) command.Request {
	p.Between(0, 1, "ERR value is out of range, value must between 0 and 1")
	wait := parseWait(p)
	return command.Request{Local: func(c *command.Call) {
		c.W.Array(2)
		c.W.Int(1)
		wait.Local(c)
	}}
}

func runLastSave(c *command.Call) { c.W.Int(c.Now().Unix()) }

func parseSave(p *command.Parser) command.Request {
	return admin.OperatorRequest(p, func(ctx context.Context, c *command.Call, o command.Operators) error {
		return c.ReplyOKUnless(o.Save(ctx))
	})
}

func runLolwut(c *command.Call) {
	info := c.Backend.Info()
	c.W.Verbatim("txt", "~~~~~ /|\\ ~~~~~ locks hold, waves break ~~~~~\n"+info.Program+" ver. "+info.Version+"\n")
}

// sleepMax limits DEBUG SLEEP.
const sleepMax = time.Hour

func parseDebugSleep(p *command.Parser) command.Request {
	seconds, ok := command.ParseFloat(p.Next())
	switch {
	case !ok || seconds > sleepMax.Seconds():
		p.Fail(command.ErrTimeoutFloat)
	case seconds < 0:
		p.Fail(command.ErrTimeoutMinus)
	}
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		select {
		case <-handlerOf(c.Host).after(time.Duration(seconds * float64(time.Second))):
		case <-ctx.Done():
		}
		c.W.SimpleString("OK")
		return nil
	}}
}
