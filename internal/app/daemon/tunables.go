package daemon

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"kahuna/commands"
)

// logLevels maps our names of the log levels, and Redis's.
var logLevels = map[string]zerolog.Level{
	"debug": zerolog.DebugLevel, "info": zerolog.InfoLevel, "warn": zerolog.WarnLevel, "error": zerolog.ErrorLevel,
	"verbose": zerolog.DebugLevel, "notice": zerolog.InfoLevel, "warning": zerolog.WarnLevel,
}

// tunables returns the connection and logging settings that CONFIG SET can change, under both
// Redis's names and ours. They run only on behalf of a client, when k.server exists.
func (k *kahunaNode) tunables(level *logLevel) []commands.Tunable {
	type whole = commands.WholeNumber
	seconds := func(d time.Duration) int64 { return int64(d / time.Second) }
	return []commands.Tunable{
		whole{Name: "timeout", Least: 0, Most: 1<<31 - 1, Get: func() int64 { return seconds(k.server.IdleTimeout()) },
			Set: func(v int64) { k.server.SetIdleTimeout(time.Duration(v) * time.Second) }}.Tunable(),
		whole{Name: "idle-timeout-ms", Least: 0, Most: 1 << 40, Get: func() int64 { return k.server.IdleTimeout().Milliseconds() },
			Set: func(v int64) { k.server.SetIdleTimeout(time.Duration(v) * time.Millisecond) }}.Tunable(),
		k.clientsTunable("maxclients", 1<<32-1),
		k.clientsTunable("clients-max", 1_000_000),
		whole{Name: "tcp-keepalive", Least: 0, Most: 1<<31 - 1, Get: func() int64 { return seconds(k.server.KeepAlive()) },
			Set: func(v int64) { k.server.SetKeepAlive(time.Duration(v) * time.Second) }}.Tunable(),
		whole{Name: "output-buffer-bytes-max", Least: 64 << 10, Most: 4 << 30, Get: func() int64 { return k.server.OutputBufferBytes() },
			Set: func(v int64) { k.server.SetOutputBufferBytes(v) }}.Tunable(),
		whole{Name: "push-buffer-bytes-max", Least: 64 << 10, Most: 4 << 30, Get: func() int64 { return k.server.PushBufferBytes() },
			Set: func(v int64) { k.server.SetPushBufferBytes(v) }}.Tunable(),
		logLevelTunable("loglevel", level, "debug", "verbose", "notice", "warning"),
		logLevelTunable("log-level", level, "debug", "info", "warn", "error"),
	}
}

// clientsTunable exposes the connection limit. It rejects a value that the open file limit does not
// allow.
func (k *kahunaNode) clientsTunable(name string, most int64) commands.Tunable {
	t := commands.WholeNumber{Name: name, Least: 1, Most: most,
		Get: func() int64 { return k.server.MaxClients() },
		Set: func(v int64) { k.server.SetMaxClients(v) }}.Tunable()
	checkRange := t.Check
	t.Check = func(value string) (func(), string) {
		apply, reason := checkRange(value)
		n, _ := strconv.Atoi(value)
		if fit := clientsWithin(openFileLimit()); reason == "" && n > fit {
			return nil, fmt.Sprintf("the open file limit allows at most %d clients; raise it (ulimit -n) and restart", fit)
		}
		return apply, reason
	}
	return t
}

// logLevelTunable exposes the log level under some of its names, in ascending order. A level above
// them is shown as the last.
func logLevelTunable(setting string, level *logLevel, names ...string) commands.Tunable {
	return commands.Tunable{
		Name: setting,
		Get: func() string {
			for _, name := range names {
				if level.Sample(logLevels[name]) {
					return name
				}
			}
			return names[len(names)-1]
		},
		Check: func(value string) (apply func(), reason string) {
			name := strings.ToLower(value)
			if !slices.Contains(names, name) {
				return nil, "argument(s) must be one of the following: " + strings.Join(names, ", ")
			}
			return func() { level.Store(int32(logLevels[name])) }, ""
		},
	}
}
