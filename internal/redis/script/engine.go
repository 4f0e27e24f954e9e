package script

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/cpugate"
	"kahuna/internal/redis/resp"
	"kahuna/internal/redis/script/lua"
)

// Host executes a script's calls into the server.
type Host interface {
	// Call executes a command and appends exactly one reply, which may be an error reply. The Host
	// may keep args. A returned error aborts the script and cannot be caught. If unused is set, the
	// script ignores any reply but an error.
	Call(args [][]byte, reply *resp.Writer, unused bool) error
	// Failed receives the error reply of each command, also of one with invalid arguments, which does not reach Call.
	// A returned error aborts the script and cannot be caught.
	Failed(command, reply string) error
	// Allowed reports whether the user may run a command, and whether the command exists.
	Allowed(args [][]byte) (allowed, known bool)
	// IsExtension reports whether a command is one of Kahuna's own, which Redis lacks.
	IsExtension(command string) bool
	// Log handles redis.log. level ranges from 0 (debug) to 3 (warning).
	Log(level int, line string)
}

// Options configures an Engine. Now is required.
type Options struct {
	Limits  Limits
	Now     func() time.Time // the clock for the time limit
	Rand    func() uint64    // seeds math.random for each run; nil means a fixed seed
	Version string           // redis.REDIS_VERSION, such as "7.4.0"
	Gate    *cpugate.Gate    // admits long runs, for the client of their context; nil admits all
}

// Engine runs scripts. It is safe for concurrent use and needs no closing.
type Engine struct {
	limits  Limits
	now     func() time.Time
	rand    func() uint64
	version string
	gate    *cpugate.Gate
	pool    sync.Pool     // of clean *machine
	used    atomic.Int64  // bytes granted to running scripts
	kills   atomic.Uint64 // number of calls of Kill
	running atomic.Int64
}

// New returns an Engine.
func New(o Options) *Engine {
	e := &Engine{limits: o.Limits.withDefaults(), now: o.Now, rand: o.Rand, version: o.Version, gate: o.Gate}
	if e.rand == nil {
		e.rand = func() uint64 { return 0 }
	}
	e.pool.New = func() any { return newMachine(e) }
	return e
}

// Kill aborts all running scripts and reports whether there were any.
func (e *Engine) Kill() bool {
	if e.running.Load() == 0 {
		return false
	}
	e.kills.Add(1)
	return true
}

// Running returns the number of running scripts.
func (e *Engine) Running() int { return int(e.running.Load()) }

// UsedBytes returns the memory granted to running scripts.
func (e *Engine) UsedBytes() int64 { return e.used.Load() }

// ErrRounded is the error of a run that has rounded an integer before its first call of an extension. The
// caller discards the run's writes and calls RunExact.
var ErrRounded = lua.ErrRounded

// Run runs s and appends exactly one reply to w, which is an error reply if the script failed. If
// Run returns an error, it comes from the Host, ctx or the gate, wraps ErrLimit or is ErrRounded or ErrAllowance, and nothing
// was appended. Run does not retain keys or args.
func (e *Engine) Run(ctx context.Context, s *Script, host Host, keys, args [][]byte, w *resp.Writer) error {
	return e.run(ctx, s, false, host, keys, args, w)
}

// RunExact is Run with exact integers from the start. It never returns ErrRounded.
func (e *Engine) RunExact(ctx context.Context, s *Script, host Host, keys, args [][]byte, w *resp.Writer) error {
	return e.run(ctx, s, true, host, keys, args, w)
}

func (e *Engine) run(ctx context.Context, s *Script, exact bool, host Host, keys, args [][]byte, w *resp.Writer) error {
	m := e.pool.Get().(*machine)
	e.running.Add(1)
	defer e.running.Add(-1)
	start, proto := w.Len(), w.Proto()
	m.begin(ctx, host)
	err := m.run(s, exact, keys, args, w)
	m.end()
	e.pool.Put(m)
	if err != nil {
		w.Truncate(start)
		w.SetProto(proto)
	}
	return err
}
