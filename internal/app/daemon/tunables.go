package daemon

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"kahuna/commands"
	"kahuna/server"
)

// logLevels maps Redis's log level names to ours, in ascending order.
var logLevels = []struct {
	redis, own string
	level      zerolog.Level
}{
	{"debug", "debug", zerolog.DebugLevel},
	{"verbose", "debug", zerolog.DebugLevel},
	{"notice", "info", zerolog.InfoLevel},
	{"warning", "warn", zerolog.WarnLevel},
	{"", "error", zerolog.ErrorLevel},
}

// tunables returns the connection and logging settings that CONFIG SET can change, under both
// Redis's names and ours. serving is called only on behalf of a client, when the server exists.
func tunables(serving func() *server.Server, level *logLevel) []commands.Tunable {
	type whole = commands.WholeNumber
	seconds := func(d time.Duration) int64 { return int64(d / time.Second) }
	return []commands.Tunable{
		whole{Name: "timeout", Least: 0, Most: 1<<31 - 1, Get: func() int64 { return seconds(serving().IdleTimeout()) },
			Set: func(v int64) { serving().SetIdleTimeout(time.Duration(v) * time.Second) }}.Tunable(),
		whole{Name: "idle-timeout-ms", Least: 0, Most: 1 << 40, Get: func() int64 { return serving().IdleTimeout().Milliseconds() },
			Set: func(v int64) { serving().SetIdleTimeout(time.Duration(v) * time.Millisecond) }}.Tunable(),
		clientsTunable("maxclients", 1<<32-1, serving),
		clientsTunable("clients-max", 1_000_000, serving),
		whole{Name: "tcp-keepalive", Least: 0, Most: 1<<31 - 1, Get: func() int64 { return seconds(serving().KeepAlive()) },
			Set: func(v int64) { serving().SetKeepAlive(time.Duration(v) * time.Second) }}.Tunable(),
		whole{Name: "output-buffer-bytes-max", Least: 64 << 10, Most: 4 << 30, Get: func() int64 { return serving().OutputBufferBytes() },
			Set: func(v int64) { serving().SetOutputBufferBytes(v) }}.Tunable(),
		whole{Name: "push-buffer-bytes-max", Least: 64 << 10, Most: 4 << 30, Get: func() int64 { return serving().PushBufferBytes() },
			Set: func(v int64) { serving().SetPushBufferBytes(v) }}.Tunable(),
		logLevelTunable("loglevel", level, func(i int) string { return logLevels[i].redis }),
		logLevelTunable("log-level", level, func(i int) string { return logLevels[i].own }),
	}
}

// clientsTunable exposes the connection limit. It rejects a value that the open file limit does not
// allow.
func clientsTunable(name string, most int64, serving func() *server.Server) commands.Tunable {
	t := commands.WholeNumber{Name: name, Least: 1, Most: most,
		Get: func() int64 { return serving().MaxClients() },
		Set: func(v int64) { serving().SetMaxClients(v) }}.Tunable()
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

// logLevelTunable exposes the log level under one naming scheme. A level without a name in that
// scheme is shown as the next lower one.
func logLevelTunable(setting string, level *logLevel, name func(i int) string) commands.Tunable {
	var names []string
	for i := range logLevels {
		if n := name(i); n != "" && !slices.Contains(names, n) {
			names = append(names, n)
		}
	}
	return commands.Tunable{
		Name: setting,
		Get: func() string {
			shown := ""
			for i, l := range logLevels {
				if n := name(i); n != "" && int32(l.level) <= level.Load() && (shown == "" || n != "verbose") {
					shown = n
				}
			}
			return shown
		},
		Check: func(value string) (apply func(), reason string) {
			for i, l := range logLevels {
				if n := name(i); n != "" && n == strings.ToLower(value) {
					return func() { level.Store(int32(l.level)) }, ""
				}
			}
			return nil, "argument(s) must be one of the following: " + strings.Join(names, ", ")
		},
	}
}
