package commands

import (
	"context"
	"errors"
	"fmt"

	"kahuna/commands/command"
	"kahuna/internal/base/cpugate"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/internal/redis/script"
)

// These replies match Redis.
const (
	errNotBusy     = "NOTBUSY No scripts in execution right now."
	errFlushOption = "ERR SCRIPT FLUSH only support SYNC|ASYNC option"
)

// ScriptOptions configures Lua scripting.
type ScriptOptions struct {
	Limits script.Limits
	// Version is the value of redis.REDIS_VERSION, such as "7.4.0".
	Version string
	// Store shares scripts between nodes. It is required if any client sends a script.
	Store script.Store
	// CacheBytes limits the compiled scripts on this node. Zero means 16 MiB.
	CacheBytes int
	// Log, if not nil, receives the output of redis.log, at levels 0 (debug) to 3 (warning).
	Log func(level int, line string)
}

func scriptingRows() []command.Row {
	const flags, access = "noscript stale movablekeys", "RW access update"
	run := func(name, since, text string, readOnly, bySHA bool) command.Row {
		c := command.Row{Name: name, Arity: -3, Flags: flags, Since: since, NumKeysAt: 2, Access: access, Parse: parseEval(readOnly, bySHA),
			Syntax: "script numkeys [key [key ...]] [arg [arg ...]]", Summary: text, Complexity: "That of the commands the script calls"}
		if bySHA {
			c.Syntax = "sha1 numkeys [key [key ...]] [arg [arg ...]]"
		}
		if readOnly {
			c.Flags, c.Access = flags+" readonly", "RO access"
		}
		return c
	}
	return command.Grouped("scripting", "scripting", []command.Row{
		functionRow(),
		run("eval", "2.6.0", "Run a Lua script as one transaction. It can use keys in any partitions.", false, false),
		run("evalsha", "2.6.0", "Run a stored script by its SHA1 digest.", false, true),
		run("eval_ro", "7.0.0", "Like EVAL, for read-only scripts.", true, false),
		run("evalsha_ro", "7.0.0", "Like EVALSHA, for read-only scripts.", true, true),
		{Name: "script", Arity: -2, Flags: "noscript", Since: "2.6.0", Summary: "Manage the script cache of the cluster.",
			Sub: []command.Row{
				{Name: "load", Arity: 3, Flags: "noscript stale", Syntax: "script", Since: "2.6.0",
					Complexity: "O(N) where N is the length of the script", Parse: parseScriptLoad,
					Summary: "Store a script for EVALSHA on any node. Returns its SHA1 digest."},
				{Name: "exists", Arity: -3, Flags: "noscript", Syntax: "sha1 [sha1 ...]", Since: "2.6.0",
					Complexity: command.Linear("scripts"), Parse: parseScriptExists,
					Summary: "Return 1 for each script that is stored, otherwise 0."},
				{Name: "flush", Arity: -2, Flags: "noscript", Syntax: "[ASYNC | SYNC]", Since: "2.6.0",
					Complexity: command.Linear("scripts"), Parse: parseScriptFlush,
					Summary: "Remove all stored scripts on all nodes."},
				{Name: "kill", Arity: 2, Flags: "noscript allow_busy", Since: "2.6.0", Parse: command.NoArgs(runScriptKill),
					Summary: "Stop the scripts running on this node and discard their writes."},
				command.HelpRow("5.0.0"),
			}},
	})
}

// evaluation is a parsed EVAL or EVALSHA.
type evaluation struct {
	script   []byte // the source, or with bySHA its digest
	bySHA    bool
	keys     [][]byte
	args     [][]byte
	db       op.DB
	readOnly bool
}

func parseEval(readOnly, bySHA bool) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		name, count := p.Next(), p.Next()
		n, err := command.KeyCount(count, len(p.Args))
		if err != "" {
			p.Fail(err)
			return command.Request{}
		}
		e := evaluation{script: name, keys: p.Args[:n], args: p.Args[n:], db: p.DB, readOnly: readOnly, bySHA: bySHA}
		return command.Request{Run: e.run}
	}
}

func (e *evaluation) run(ctx context.Context, c *command.Call) error {
	all := handlerOf(c.Host).scripts
	var s *script.Script
	var err error
	if e.bySHA {
		s, err = all.Find(ctx, command.Lower(e.script))
	} else {
		s, err = all.Compile(string(e.script))
	}
	if err != nil {
		sessionOf(c.Host).decline() // The client's node may know the script.
		return err
	}
	if shipped := sessionOf(c.Host).shipped; shipped != nil && !shipped.multi {
		return e.execute(ctx, c, s) // The client's node saves the script.
	}
	return all.SaveDuring(ctx, s, func() error { return e.execute(ctx, c, s) })
}

// execute runs s as one transaction, or within the surrounding one.
func (e *evaluation) execute(ctx context.Context, c *command.Call, s *script.Script) error {
	if s.NoWrite && !c.InTxn {
		c.Work.SetReadOnly(true)
		defer c.Work.SetReadOnly(false)
	}
	if e.readOnly && !c.InTxn {
		return c.ReadTogether(ctx, func(at *command.Call) error { return e.once(ctx, at, s) })
	}
	offset, proto := c.W.Len(), c.W.Proto()
	return c.Transact(ctx, func(tx *command.Call) error {
		c.W.Truncate(offset)
		c.W.SetProto(proto)
		return e.once(ctx, tx, s)
	})
}

// once runs one attempt of s.
func (e *evaluation) once(ctx context.Context, tx *command.Call, s *script.Script) error {
	session := sessionOf(tx.Host)
	ctx = session.Work.Context(ctx) // A shipped or shared transaction has another context than its session.
	host := &scriptHost{ctx: ctx, s: session, tx: tx, db: e.db, readOnly: e.readOnly || s.NoWrite}
	err := script.ErrRounded
	if !session.txn.exact.has(s.SHA) {
		err = session.h.lua.Run(ctx, s, host, e.keys, e.args, tx.W)
	}
	if errors.Is(err, script.ErrRounded) {
		if host.wrote {
			return roundedScript{s.SHA}
		}
		host.db = e.db
		err = session.h.lua.RunExact(ctx, s, host, e.keys, e.args, tx.W)
	}
	if errors.Is(err, cpugate.ErrGone) {
		return fmt.Errorf("%w: %w", router.ErrTryAgain, err)
	}
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%w: the connection or the server is closing", router.ErrTryAgain)
	}
	return err
}

// scriptHost executes a script's commands within the script's transaction.
type scriptHost struct {
	ctx      context.Context
	s        *Session
	tx       *command.Call
	db       op.DB // SELECT changes it until the script ends
	readOnly bool
	wrote    bool         // the script has called a command that writes or publishes
	call     command.Call // reused for each command
	request  command.Request
}

// Redis's replies for commands that a script may not call.
const (
	errScriptUnknown = "ERR Unknown Redis command called from script"
	errScriptArity   = "ERR Wrong number of args calling Redis command from script"
	errScriptDenied  = "ERR This Redis command is not allowed from script"
	errScriptWrites  = "ERR Write commands are not allowed from read-only scripts."
)

// resolve finds the row for a script's call. It alone decides whether scripts may call the command.
func (h *scriptHost) resolve(args [][]byte) (row *command.Row, err string) {
	row = h.s.h.Table.FindLine(args)
	switch {
	case row == nil:
		err = errScriptUnknown
	case !row.AcceptsArgCount(len(args)):
		err = errScriptArity
	case row.Direct != nil || row.Has("noscript"):
		err = errScriptDenied
	case h.readOnly && (row.Has("write") || row.Publishes()):
		err = errScriptWrites
	}
	return row, err
}

// Call executes one command.
func (h *scriptHost) Call(args [][]byte, reply *resp.Writer, unused bool) error {
	row, problem := h.resolve(args)
	if problem != "" {
		reply.Error(problem)
		return nil
	}
	if denied := h.s.auth.authorizeInScript(row, args); denied != nil {
		reply.Error(denied.Error())
		return nil
	}
	if monitors := &h.s.h.Stats.Monitors; monitors.Active() && !row.Has("admin") {
		monitors.Feed(h.s.h.Now(), int(h.db), h.s.auth.entry.Load(), "lua", args)
	}
	if !row.RunsAnywhere() && !row.Publishes() && h.s.decline() {
		return errDeclined
	}
	h.request = h.s.parse(commandLine{row, args, h.db})
	if h.request.Selects != nil {
		h.db = *h.request.Selects
	}
	if row.StreamsAt > 0 && h.request.Block != nil {
		reply.Error("ERR " + string(args[0]) + " command is not allowed with BLOCK option from scripts")
		return nil
	}
	h.wrote = h.wrote || row.Has("write") || row.Publishes()
	h.call = *h.tx.TxnCall(reply, h.tx.Doer)
	h.call.Row, h.call.ReplyUnused = row, unused
	began := h.s.h.Now()
	err := h.call.Perform(h.ctx, &h.request)
	if user, ok := errors.AsType[resp.Error](err); ok {
		reply.Reset()
		reply.Error(string(user))
		err = nil
	}
	if err != nil && isAssertion(args) {
		h.noteFailedAssertion(command.ErrorText(err))
	}
	h.s.h.countCalls([]command.Request{{Row: row, Failed: command.IsError(reply, 0)}}, h.s.h.Now().Sub(began))
	return err
}

// Allowed reports whether the user may execute a command, and whether the command exists.
func (h *scriptHost) Allowed(args [][]byte) (allowed, known bool) {
	row, err := h.resolve(args)
	if err == errScriptUnknown || err == errScriptArity {
		return false, false
	}
	request := row.ACLRequest(args, nil)
	return h.s.Host.User().Allows(&request), true
}

// IsExtension reports whether a command is one of Kahuna's own.
func (h *scriptHost) IsExtension(name string) bool {
	row := h.s.h.Table.Find([]byte(name))
	return row != nil && row.Since == ""
}

// Log handles redis.log.
func (h *scriptHost) Log(level int, line string) {
	if log := h.s.h.scriptLog; log != nil {
		log(level, line)
	}
}

func parseScriptLoad(p *command.Parser) command.Request {
	body := string(p.Next())
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		s, err := handlerOf(c.Host).scripts.Load(ctx, body)
		if err == nil {
			c.W.BulkString(s.SHA)
		}
		return err
	}}
}

func parseScriptExists(p *command.Parser) command.Request {
	names := p.Words()
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		var all command.Array
		for _, name := range names {
			known, err := handlerOf(c.Host).scripts.Exists(ctx, command.Lower(name))
			if err != nil {
				return err
			}
			all = append(all, known)
		}
		c.Reply(all)
		return nil
	}}
}

func parseScriptFlush(p *command.Parser) command.Request {
	if len(p.Args) > 1 || len(p.Args) == 1 && !p.Is("SYNC") && !p.Is("ASYNC") {
		p.Fail(errFlushOption)
	}
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		return c.ReplyOKUnless(handlerOf(c.Host).scripts.Flush(ctx))
	}}
}

func runScriptKill(c *command.Call) {
	if !handlerOf(c.Host).lua.Kill() {
		c.W.Error(errNotBusy)
		return
	}
	c.W.SimpleString("OK")
}

// functionRow returns FUNCTION. Functions are not supported, but tools send FUNCTION FLUSH to clean
// a server and FUNCTION LIST to inspect it. Both have a correct reply when no functions exist.

func functionRow() command.Row {
	const text = "Redis functions are not supported; use EVAL."
	return command.Row{
		Name: "function", Arity: -2, Flags: "noscript", Since: "7.0.0", Summary: text,
		Sub: []command.Row{
			{Name: "flush", Arity: -2, Flags: "noscript write", Syntax: "[ASYNC | SYNC]", Since: "7.0.0", Parse: parseFunctionFlush,
				Summary: "Return OK: there are no functions to remove."},
			{Name: "list", Arity: -2, Flags: "noscript", Syntax: "[LIBRARYNAME library-name-pattern] [WITHCODE]", Since: "7.0.0",
				Parse: parseFunctionList, Summary: "Return an empty list."},
			command.HelpRow("7.0.0"),
		},
	}
}

func parseFunctionFlush(p *command.Parser) command.Request {
	if len(p.Args) > 1 || len(p.Args) == 1 && !p.Is("SYNC") && !p.Is("ASYNC") {
		p.Fail("ERR FUNCTION FLUSH only supports SYNC|ASYNC option")
	}
	return command.ReplyLocalOK
}

func parseFunctionList(p *command.Parser) command.Request {
	for p.More() {
		switch {
		case p.Is("WITHCODE"):
		case len(p.Args) > 1 && p.Is("LIBRARYNAME"):
			p.Next()
		default:
			p.Fail("ERR Unknown argument " + command.QuoteArg(p.Next(), 128))
		}
	}
	return command.Request{Local: func(c *command.Call) { c.W.Array(0) }}
}

// declaresNoWrites reports whether the script of an EVAL or EVALSHA command has the no-writes flag.
// It returns false for a SHA that is not cached on this node.
func declaresNoWrites(scripts *script.Cache, bySHA bool, args [][]byte) bool {
	if len(args) < 2 {
		return false
	}
	if bySHA {
		s := scripts.Get(command.Lower(args[1]))
		return s != nil && s.NoWrite
	}
	s, err := scripts.Compile(string(args[1]))
	return err == nil && s.NoWrite
}
