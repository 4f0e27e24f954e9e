package commands

import (
	"context"
	"errors"
	"fmt"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/redis/acl"
	"kahuna/internal/redis/resp"
	"kahuna/internal/redis/script"
)

// These replies match Redis.
const (
	errKeysMinus   = "ERR Number of keys can't be negative"
	errKeysMany    = "ERR Number of keys can't be greater than number of args"
	errNotBusy     = "NOTBUSY No scripts in execution right now."
	errFlushOption = "ERR SCRIPT FLUSH only support SYNC|ASYNC option"
)

// ScriptOptions configures Lua scripting. The zero value uses the default limits and no store.
type ScriptOptions struct {
	Limits script.Limits
	// Version is the value of redis.REDIS_VERSION, such as "7.4.0".
	Version string
	// Store shares scripts between nodes. If it is nil, scripts are known to this node only.
	Store script.Store
	// CacheBytes limits the compiled scripts on this node. Zero means 16 MiB.
	CacheBytes int
	// Log, if not nil, receives the output of redis.log, at levels 0 (debug) to 3 (warning).
	Log func(level int, line string)
}

func scriptingRows() []Command {
	const flags, access = "noscript stale movablekeys", "RW access update"
	run := func(name, since, text string, readOnly, bySHA bool) Command {
		c := Command{Name: name, Arity: -3, Flags: flags, Since: since, NumKeysAt: 2, Access: access, parse: parseEval(readOnly, bySHA),
			Syntax: "script numkeys [key [key ...]] [arg [arg ...]]", Summary: text, Complexity: "That of the commands the script calls"}
		if bySHA {
			c.Syntax = "sha1 numkeys [key [key ...]] [arg [arg ...]]"
		}
		if readOnly {
			c.Flags, c.Access = flags+" readonly", "RO access"
		}
		return c
	}
	return grouped("scripting", "scripting", []Command{
		functionRow(),
		run("eval", "2.6.0", "Run a Lua script as one transaction. It can use keys in any partitions.", false, false),
		run("evalsha", "2.6.0", "Run a stored script by its SHA1 digest.", false, true),
		run("eval_ro", "7.0.0", "Like EVAL, for read-only scripts.", true, false),
		run("evalsha_ro", "7.0.0", "Like EVALSHA, for read-only scripts.", true, true),
		{Name: "script", Arity: -2, Flags: "noscript", Since: "2.6.0", Summary: "Manage the script cache of the cluster.",
			Sub: []Command{
				{Name: "load", Arity: 3, Flags: "noscript stale", Syntax: "script", Since: "2.6.0",
					Complexity: "O(N) where N is the length of the script", parse: parseScriptLoad,
					Summary: "Store a script for EVALSHA on any node, until SCRIPT FLUSH. Returns its SHA1 digest."},
				{Name: "exists", Arity: -3, Flags: "noscript", Syntax: "sha1 [sha1 ...]", Since: "2.6.0",
					Complexity: linear("scripts"), parse: parseScriptExists,
					Summary: "Return 1 for each script that is stored, otherwise 0."},
				{Name: "flush", Arity: -2, Flags: "noscript", Syntax: "[ASYNC | SYNC]", Since: "2.6.0",
					Complexity: linear("scripts"), parse: parseScriptFlush,
					Summary: "Remove all stored scripts on all nodes."},
				{Name: "kill", Arity: 2, Flags: "noscript allow_busy", Since: "2.6.0", parse: parseScriptKill,
					Summary: "Stop the scripts running on this node and discard their writes."},
				helpRow("5.0.0"),
			}},
	})
}

// keyCount parses numkeys and checks it against the number of remaining arguments.
func keyCount(a []byte, rest int) (n int, err string) {
	v, ok := parseInt(a)
	switch {
	case !ok:
		return 0, errNotInteger
	case v < 0:
		return 0, errKeysMinus
	case v > int64(rest):
		return 0, errKeysMany
	}
	return int(v), ""
}

// evaluation is a parsed EVAL or EVALSHA.
type evaluation struct {
	body     string // set unless bySHA
	sha      string // set if bySHA
	bySHA    bool
	keys     [][]byte
	args     [][]byte
	db       op.DB
	readOnly bool
}

func parseEval(readOnly, bySHA bool) func(p *parser) request {
	return func(p *parser) request {
		name, count := p.next(), p.next()
		n, err := keyCount(count, len(p.args))
		if err != "" {
			p.fail(err)
			return request{}
		}
		e := evaluation{keys: p.args[:n], args: p.args[n:], db: p.db, readOnly: readOnly, bySHA: bySHA}
		if bySHA {
			e.sha = lower(name)
		} else {
			e.body = string(name)
		}
		return request{run: e.run}
	}
}

func (e *evaluation) run(ctx context.Context, c *call) error {
	all := c.s.h.scripts
	var s *script.Script
	var err error
	if e.bySHA {
		s, err = all.Find(ctx, e.sha)
	} else {
		s, err = all.Compile(e.body)
	}
	if err != nil {
		c.s.decline() // The client's node may know the script.
		return err
	}
	if shipped := c.s.shipped; shipped != nil && !shipped.multi {
		return e.execute(ctx, c, s) // The client's node saves the script.
	}
	return all.SaveDuring(ctx, s, func() error { return e.execute(ctx, c, s) })
}

// execute runs s as one transaction, or within the surrounding one.
func (e *evaluation) execute(ctx context.Context, c *call, s *script.Script) error {
	if e.readOnly && !c.inTxn {
		return c.readLatest(ctx, func(at *call) error { return e.once(ctx, at, s) })
	}
	mark, proto := c.w.Len(), c.w.Proto()
	return c.transact(ctx, func(tx *call) error {
		c.w.Truncate(mark)
		c.w.SetProto(proto)
		return e.once(ctx, tx, s)
	})
}

// once runs one attempt of s.
func (e *evaluation) once(ctx context.Context, tx *call, s *script.Script) error {
	host := &scriptHost{ctx: ctx, tx: tx, db: e.db, readOnly: e.readOnly || s.NoWrite}
	err := tx.s.h.lua.Run(ctx, s, host, e.keys, e.args, tx.w)
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%w: the connection or the server is closing", router.ErrTryAgain)
	}
	return err
}

// scriptHost executes a script's commands within the script's transaction.
type scriptHost struct {
	ctx      context.Context
	tx       *call
	db       op.DB // SELECT changes it until the script ends
	readOnly bool
	call     call // reused for each command
	request  request
	writeAllowance
}

// Redis's replies for commands that a script may not call.
const (
	errScriptUnknown = "ERR Unknown Redis command called from script"
	errScriptArity   = "ERR Wrong number of args calling Redis command from script"
	errScriptDenied  = "ERR This Redis command is not allowed from script"
	errScriptWrites  = "ERR Write commands are not allowed from read-only scripts."
)

// resolve finds the row for a script's call. It alone decides whether scripts may call the command.
func (h *scriptHost) resolve(args [][]byte) (row *Command, skip int, err string) {
	row = h.tx.s.h.table.find(args[0])
	skip = 1
	if row != nil && len(row.Sub) > 0 && len(args) > 1 {
		row, skip = row.sub(args[1]), 2
	}
	switch {
	case row == nil:
		err = errScriptUnknown
	case !row.acceptsArgCount(len(args)):
		err = errScriptArity
	case row.direct != nil || row.has("noscript"):
		err = errScriptDenied
	case h.readOnly && (row.has("write") || row.publishes()):
		err = errScriptWrites
	}
	return row, skip, err
}

// publishes reports whether the command sends messages. Redis treats that as a write, and a
// read-only script has no commit at which to send them.
func (c *Command) publishes() bool { return c.Name == "publish" || c.Name == "spublish" }

// Call executes one command.
func (h *scriptHost) Call(args [][]byte, reply *resp.Writer) error {
	row, skip, problem := h.resolve(args)
	if problem != "" {
		reply.Error(problem)
		return nil
	}
	if denied := h.tx.s.auth.authorizeInScript(row, args); denied != nil {
		reply.Error(denied.Error())
		return nil
	}
	if monitors := &h.tx.s.h.stats.Monitors; monitors.Active() && !row.has("admin") {
		monitors.Feed(h.tx.s.h.now(), int(h.db), "lua", args)
	}
	if !row.runsAnywhere() && !row.publishes() && h.tx.s.decline() {
		return errDeclined
	}
	if h.request = h.tx.s.parse(commandLine{row, args, h.db}); h.request.selects != nil {
		h.db = *h.request.selects
	}
	if row.has("write") && len(args) > skip {
		h.noteWrite(args[skip])
	}
	h.call = call{s: h.tx.s, w: reply, d: h.tx.d, inTxn: true}
	began := h.tx.s.h.now()
	err := h.call.perform(h.ctx, &h.request)
	var user resp.Error
	if errors.As(err, &user) {
		reply.Reset()
		reply.Error(string(user))
		err = nil
	}
	h.tx.s.h.countCalls([]request{{row: row, failed: isError(reply, 0)}}, h.tx.s.h.now().Sub(began))
	return err
}

// Allowed reports whether the user may execute a command, and whether the command exists.
func (h *scriptHost) Allowed(args [][]byte) (allowed, known bool) {
	row, _, err := h.resolve(args)
	if err == errScriptUnknown || err == errScriptArity {
		return false, false
	}
	user := h.tx.s.auth.entry.Load().User()
	if user == nil {
		return false, true
	}
	why, _ := checkACL(user, row, args)
	return why == acl.Allowed, true
}

// Log handles redis.log.
func (h *scriptHost) Log(level int, line string) {
	if log := h.tx.s.h.scriptLog; log != nil {
		log(level, line)
	}
}

func parseScriptLoad(p *parser) request {
	body := string(p.next())
	return request{run: func(ctx context.Context, c *call) error {
		s, err := c.s.h.scripts.Load(ctx, body)
		if err == nil {
			c.w.BulkString(s.SHA)
		}
		return err
	}}
}

func parseScriptExists(p *parser) request {
	names := p.words()
	return request{run: func(ctx context.Context, c *call) error {
		known := make([]bool, len(names))
		for i, name := range names {
			var err error
			if known[i], err = c.s.h.scripts.Exists(ctx, lower(name)); err != nil {
				return err
			}
		}
		c.w.Array(len(known))
		for _, k := range known {
			writeFlag(c.w, k)
		}
		return nil
	}}
}

func parseScriptFlush(p *parser) request {
	if len(p.args) > 1 || len(p.args) == 1 && !p.is("SYNC") && !p.is("ASYNC") {
		p.fail(errFlushOption)
	}
	return request{run: func(ctx context.Context, c *call) error {
		return c.replyOKUnless(c.s.h.scripts.Flush(ctx))
	}}
}

func parseScriptKill(*parser) request {
	return request{local: func(c *call) {
		if !c.s.h.lua.Kill() {
			c.w.Error(errNotBusy)
			return
		}
		c.w.SimpleString("OK")
	}}
}

// functionRow returns FUNCTION. Functions are not supported, but tools send FUNCTION FLUSH to clean
// a server and FUNCTION LIST to inspect it. Both have a correct reply when no functions exist.

func functionRow() Command {
	const text = "Redis functions are not supported; use EVAL."
	return Command{
		Name: "function", Arity: -2, Flags: "noscript", Since: "7.0.0", Summary: text,
		Sub: []Command{
			{Name: "flush", Arity: -2, Flags: "noscript write", Syntax: "[ASYNC | SYNC]", Since: "7.0.0", parse: parseFunctionFlush,
				Summary: "Return OK: there are no functions to remove."},
			{Name: "list", Arity: -2, Flags: "noscript", Syntax: "[LIBRARYNAME library-name-pattern] [WITHCODE]", Since: "7.0.0",
				parse: parseFunctionList, Summary: "Return an empty list."},
			helpRow("7.0.0"),
		},
	}
}

func parseFunctionFlush(p *parser) request {
	if len(p.args) > 1 || len(p.args) == 1 && !p.is("SYNC") && !p.is("ASYNC") {
		p.fail("ERR FUNCTION FLUSH only supports SYNC|ASYNC option")
	}
	return replyLocalOK
}

func parseFunctionList(p *parser) request {
	for p.more() {
		switch {
		case p.is("WITHCODE"):
		case len(p.args) > 1 && p.is("LIBRARYNAME"):
			p.next()
		default:
			p.fail("ERR Unknown argument " + quoteArg(p.next(), 128))
		}
	}
	return request{local: func(c *call) { c.w.Array(0) }}
}

// declaresNoWrites reports whether the script of an EVAL or EVALSHA command has the no-writes flag.
// It returns false for a SHA that is not cached on this node.
func declaresNoWrites(scripts *script.Cache, bySHA bool, args [][]byte) bool {
	if len(args) < 2 {
		return false
	}
	if bySHA {
		s := scripts.Get(lower(args[1]))
		return s != nil && s.NoWrite
	}
	s, err := scripts.Compile(string(args[1]))
	return err == nil && s.NoWrite
}
