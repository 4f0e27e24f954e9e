package script

import (
	"fmt"
	"strings"

	"kahuna/internal/redis/resp"
	"kahuna/internal/redis/script/lua"
)

// redisLib implements the Lua library redis.
type redisLib struct{ *machine }

func (m redisLib) functions() map[string]lua.Native {
	return map[string]lua.Native{
		"call": m.redisCall(true), "pcall": m.redisCall(false), "error_reply": redisError, "status_reply": redisStatus,
		"sha1hex": redisSHA1Hex, "log": m.redisLog, "setresp": m.redisSetResp, "acl_check_cmd": m.redisACLCheck,
		"set_repl":           redisSetRepl,
		"breakpoint":         func(th *lua.Thread) int { return push(th, lua.Bool(false)) },
		"debug":              func(*lua.Thread) int { return 0 },
		"replicate_commands": func(th *lua.Thread) int { return push(th, lua.Bool(true)) },
	}
}

func (m redisLib) constants() map[string]lua.Value {
	all := map[string]lua.Value{}
	for name, n := range map[string]int{
		"LOG_DEBUG": 0, "LOG_VERBOSE": 1, "LOG_NOTICE": 2, "LOG_WARNING": 3,
		"REPL_NONE": 0, "REPL_AOF": 1, "REPL_SLAVE": 2, "REPL_REPLICA": 2, "REPL_ALL": 3,
	} {
		all[name] = lua.Number(n)
	}
	var major, minor, patch int
	if n, _ := fmt.Sscanf(m.engine.version, "%d.%d.%d", &major, &minor, &patch); n == 3 {
		all["REDIS_VERSION"] = lua.String(m.engine.version)
		all["REDIS_VERSION_NUM"] = lua.Number(major<<16 | minor<<8 | patch)
	}
	return all
}

// errorTable returns an error as a table with an err field.
func errorTable(th *lua.Thread, reply string) *lua.Table {
	th.Charge(len(reply) + lua.StringBytes)
	return singleField(th, "err", lua.String(errorText(reply)))
}

// errorText returns the text of an error reply. A text without a leading "-" gets the prefix ERR.
func errorText(reply string) string {
	reply = lua.CString(reply)
	code := "ERR"
	if rest, ok := strings.CutPrefix(reply, "-"); ok {
		reply = rest
		if first, message, found := strings.Cut(rest, " "); found {
			code, reply = first, message
		}
	}
	return code + " " + strings.Trim(reply, "\r\n")
}

// failCall raises reply as an error if raise is true, and otherwise returns it as redis.pcall does.
func failCall(th *lua.Thread, raise bool, reply string) int {
	t := errorTable(th, reply)
	if raise {
		th.Raise(t)
	}
	return push(th, t)
}

func redisError(th *lua.Thread) int {
	s, ok := lua.AsString(th.Arg(1))
	if th.Top() != 1 || !ok {
		return failCall(th, false, "wrong number or type of arguments")
	}
	return failCall(th, false, "-"+strings.TrimPrefix(string(s), "-"))
}

func redisStatus(th *lua.Thread) int {
	s, ok := lua.AsString(th.Arg(1))
	if th.Top() != 1 || !ok {
		return failCall(th, false, "wrong number or type of arguments")
	}
	return push(th, singleField(th, "ok", s))
}

func redisSHA1Hex(th *lua.Thread) int {
	if th.Top() != 1 {
		return failCall(th, true, "wrong number of arguments")
	}
	s, _ := th.ToString(th.Arg(1))
	th.Step(len(s) / 16)
	th.Charge(40 + lua.StringBytes)
	return pushString(th, SHA(s))
}

// logBytesMax limits the length of a logged line.
const logBytesMax = 1000

func (m redisLib) redisLog(th *lua.Thread) int {
	n := th.Top()
	if n < 2 {
		return failCall(th, true, "redis.log() requires two arguments or more.")
	}
	number, ok := th.ToNumber(th.Arg(1))
	if !ok {
		return failCall(th, true, "First argument must be a number (log level).")
	}
	level := int32(integer(number))
	if level < 0 || level > 3 {
		return failCall(th, true, "Invalid debug level.")
	}
	var b strings.Builder
	for i := 2; i <= n && b.Len() < logBytesMax; i++ {
		if s, ok := th.ToString(th.Arg(i)); ok {
			if b.Len() > 0 {
				b.WriteByte(' ')
			}
			b.WriteString(s[:min(len(s), logBytesMax)])
		}
	}
	th.Step(100)
	m.host.Log(int(level), b.String())
	return 0
}

func (m redisLib) redisSetResp(th *lua.Thread) int {
	if th.Top() != 1 {
		return failCall(th, true, "redis.setresp() requires one argument.")
	}
	n, _ := th.ToNumber(th.Arg(1))
	if n < resp.RESP2 || n >= resp.RESP3+1 || n != n {
		return failCall(th, true, "RESP version must be 2 or 3.")
	}
	m.proto = int(n)
	return 0
}

// redisSetRepl only validates its argument. A script's writes are always replicated.
func redisSetRepl(th *lua.Thread) int {
	if th.Top() != 1 {
		return failCall(th, true, "redis.set_repl() requires two arguments.")
	}
	if n, _ := th.ToNumber(th.Arg(1)); !(n > -1 && n < 4) {
		return failCall(th, true, "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.")
	}
	return 0
}

func (m redisLib) redisACLCheck(th *lua.Thread) int {
	args, _, problem := commandArguments(th)
	if problem != "" {
		return failCall(th, true, problem)
	}
	allowed, known := m.host.Allowed(args)
	if !known {
		return failCall(th, true, "Invalid command passed to redis.acl_check_cmd()")
	}
	th.Push(lua.Bool(allowed))
	return 1
}

const (
	errNoArguments  = "Please specify at least one argument for this redis lib call"
	errArgumentType = "Lua redis lib command arguments must be strings or integers"
)

const (
	numberBytes = 24 // the size of a number as an argument, unless it is a whole number beyond 64 bits
	// sharedBytesMax limits a buffer that several arguments share. The Host may keep one of them, and
	// does not count the others.
	sharedBytesMax = 256
)

// commandArguments returns a copy of the arguments of a call, and the bytes that it has charged.
func commandArguments(th *lua.Thread) (args [][]byte, charged int, problem string) {
	n := th.Top()
	if n == 0 {
		return nil, 0, errNoArguments
	}
	size := 0
	for i := 1; i <= n; i++ {
		bytes, ok := argumentBytes(th.Arg(i))
		if !ok {
			return nil, 0, errArgumentType
		}
		size += bytes
	}
	charged = size + n*24
	th.Charge(charged)
	th.Step(n + size/64)
	buf := []byte{}
	args = make([][]byte, n)
	for i := range args {
		bytes, _ := argumentBytes(th.Arg(i + 1))
		if bytes > cap(buf)-len(buf) {
			buf = make([]byte, 0, max(bytes, min(size, sharedBytesMax)))
		}
		size -= bytes
		from := len(buf)
		if s, ok := lua.AsString(th.Arg(i + 1)); ok {
			buf = append(buf, s...)
		} else {
			buf = th.State().AppendNumber(buf, th.Arg(i+1), argDigits)
		}
		args[i] = buf[from:len(buf):len(buf)]
	}
	return args, charged, ""
}

// argumentBytes returns an upper bound of the size of an argument. ok is false if v cannot be one.
func argumentBytes(v lua.Value) (bytes int, ok bool) {
	switch v := lua.Plain(v).(type) {
	case lua.String:
		return len(v), true
	case lua.Big:
		return v.TextBytes(), true
	case lua.Number:
		return numberBytes, true
	}
	return 0, false
}

// redisCall returns redis.call if raise is true, and redis.pcall otherwise. The conversion of the
// arguments and the reply is part of the command's time.
func (m redisLib) redisCall(raise bool) lua.Native {
	return func(th *lua.Thread) int {
		began := m.beginCommand()
		v, problem := m.callHost(th)
		if err := m.endCommand(began); err != nil {
			th.Abort(err)
		}
		if problem == "" {
			return push(th, v)
		}
		name, _ := lua.AsString(th.Arg(1))
		if err := m.host.Failed(string(name), errorText(problem)); err != nil {
			th.Abort(err)
		}
		return failCall(th, raise, problem)
	}
}

// callHost executes a command and returns its reply, or the text of its error. It raises no error that
// the script can catch.
func (m redisLib) callHost(th *lua.Thread) (v lua.Value, problem string) {
	if name, ok := th.Arg(1).(lua.String); ok && !th.Required() && m.host.IsExtension(string(name)) {
		th.RequireExact()
	}
	args, charged, problem := commandArguments(th)
	if problem != "" {
		return nil, problem
	}
	m.reply.Reset()
	m.reply.SetProto(m.proto)
	err := m.host.Call(args, &m.reply, th.ResultsUnused())
	if err != nil {
		th.Abort(err)
	}
	m.refund(th, charged) // What the Host keeps counts against its own limits.
	reply := m.reply.Bytes()
	if len(reply) > 0 && reply[0] == '-' {
		return nil, string(reply)
	}
	m.chargeReply(th, len(reply)+lua.StringBytes)
	v = (&reader{th: th, d: resp.NewDecoder(reply), unused: th.ResultsUnused()}).value()
	if m.reply.Cap() > 1<<20 {
		m.reply.Release()
	}
	return v, ""
}
