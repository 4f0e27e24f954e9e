package commands

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"kahuna/commands/command"
	"kahuna/internal/base/glob"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/redis/auth"
	"kahuna/internal/redis/stats"
)

func configRow() command.Row {
	const flags = "admin noscript loading stale"
	return command.Row{Name: "config", Arity: -2, Flags: flags, Since: "2.0.0",
		Summary: "Read and change settings.", Sub: []command.Row{
			{Name: "get", Arity: -3, Syntax: "parameter [parameter ...]", Since: "2.0.0",
				Complexity: command.Linear("settings"), Parse: parseConfigGet,
				Summary: "Return the settings that match the patterns, as a map. Includes the Redis settings that common tools query."},
			{Name: "set", Arity: -4, Audit: auditSettings, Syntax: "parameter value [parameter value ...]", Since: "2.0.0",
				Complexity: command.Linear("settings"), Parse: parseConfigSet,
				Summary: "Change settings. requirepass, audit-prefixes, notify-keyspace-events, replication-factor, leader-zones and history-retention-ms change " +
					"permanently for the whole cluster, and sequence-skip 0 ends the skip of new sequences after a restore. These change on this node until it restarts: timeout, maxclients, " +
					"tcp-keepalive, loglevel, slowlog-log-slower-than, slowlog-max-len, latency-tracking, " +
					"latency-tracking-info-percentiles, acllog-max-len, protected-mode, tracking-table-max-keys, " +
					"output-buffer-bytes-max and push-buffer-bytes-max. Redis's encoding settings, such as " +
					"list-max-listpack-size, are accepted and have no effect. No setting changes on an error other than UNCERTAIN."},
			{Name: "resetstat", Arity: 2, Since: "2.0.0", Parse: command.NoArgs(runConfigResetStat),
				Summary: "Reset the connection, error, command and key counters."},
			{Name: "rewrite", Arity: 2, Since: "2.8.0", Parse: parseConfigRewrite,
				Summary: "Not supported: edit the configuration file instead."},
			command.HelpRow("5.0.0"),
		}}
}

// builtinTunables returns the settings of this package that CONFIG SET can change.
func builtinTunables(h *Handler) []Tunable {
	slow, log := &h.Stats.SlowLog, &h.auth.Log
	return append(encodingTunables(), []Tunable{
		boolTunable("protected-mode", &h.auth.Protected),
		WholeNumber{"slowlog-log-slower-than", -1, 1 << 62, slow.Threshold.Load, slow.Threshold.Store}.Tunable(),
		passwordTunable(h.auth),
		eventsTunable(&h.events),
		auditPrefixesTunable(h),
		intTunable("acllog-max-len", 0, auth.MaxLogLen, log.MaxLen, log.SetMaxLen),
		intTunable("tracking-table-max-keys", 1, 100_000_000, h.tracking.Limit, h.tracking.SetLimit),
		boolTunable("latency-tracking", &h.Stats.LatencyTracking),
		percentilesTunable(h.Stats),
		intTunable("slowlog-max-len", 0, stats.MaxSlowLogLen, slow.MaxLen, slow.SetMaxLen),
	}...)
}

// encodingTunables returns the settings that choose Redis's memory layouts, under their current and
// former names. They keep their values and have no effect.
func encodingTunables() (all []Tunable) {
	add := func(byDefault, least int64, names ...string) {
		value := new(atomic.Int64)
		value.Store(byDefault)
		for _, name := range names {
			all = append(all, WholeNumber{name, least, math.MaxInt64, value.Load, value.Store}.Tunable())
		}
	}
	add(512, 0, "hash-max-listpack-entries", "hash-max-ziplist-entries")
	add(64, 0, "hash-max-listpack-value", "hash-max-ziplist-value")
	add(-2, math.MinInt32, "list-max-listpack-size", "list-max-ziplist-size")
	add(0, 0, "list-compress-depth")
	add(512, 0, "set-max-intset-entries")
	add(128, 0, "set-max-listpack-entries")
	add(64, 0, "set-max-listpack-value")
	add(128, 0, "zset-max-listpack-entries", "zset-max-ziplist-entries")
	add(64, 0, "zset-max-listpack-value", "zset-max-ziplist-value")
	add(100, 0, "stream-node-max-entries")
	add(4096, 0, "stream-node-max-bytes")
	return all
}

func passwordTunable(users *auth.Service) Tunable {
	get := func() string {
		if users.Users.Default().User().NoPassword() {
			return ""
		}
		return "(hidden)"
	}
	return Tunable{Name: "requirepass", Shared: true, Get: get, Check: func(string) (func(), string) { return nil, "" }}
}

func eventsTunable(events *notifications) Tunable {
	get := func() string { return eventsText(events.classes.Load()) }
	return Tunable{Name: "notify-keyspace-events", Shared: true, Get: get, Canonical: CanonicalEvents, Check: func(value string) (func(), string) {
		if _, ok := parseEvents(value); !ok {
			return nil, "Invalid event class character. Use 'Ag$lshzxeKEtmdn'."
		}
		return nil, ""
	}}
}

func intTunable(name string, least, most int64, get func() int, set func(int)) Tunable {
	return WholeNumber{name, least, most, func() int64 { return int64(get()) }, func(v int64) { set(int(v)) }}.Tunable()
}

func boolTunable(name string, setting *atomic.Bool) Tunable {
	return Tunable{Name: name, Get: func() string { return command.YesNo(setting.Load()) }, Check: func(value string) (func(), string) {
		on, ok := map[string]bool{"yes": true, "true": true, "no": false, "false": false}[strings.ToLower(value)]
		if !ok {
			return nil, "argument must be 'yes' or 'no'"
		}
		return func() { setting.Store(on) }, ""
	}}
}

func percentilesTunable(s *stats.Stats) Tunable {
	get := func() string {
		var words []string
		for _, p := range s.Percentiles() {
			words = append(words, strconv.FormatFloat(p, 'g', -1, 64))
		}
		return strings.Join(words, " ")
	}
	return Tunable{Name: "latency-tracking-info-percentiles", Get: get, Check: func(value string) (func(), string) {
		var all []float64
		for _, word := range strings.Fields(value) {
			p, err := strconv.ParseFloat(word, 64)
			if err != nil || !(p >= 0 && p <= 100) {
				return nil, "percentiles must be space-separated numbers between 0 and 100"
			}
			all = append(all, p)
		}
		return func() { s.SetPercentiles(all) }, ""
	}}
}

// Tunable is a setting that CONFIG SET can change.
type Tunable struct {
	Name string
	Get  func() string
	// Check validates value. It returns a function that applies it, or the reason why it is
	// invalid.
	Check func(value string) (apply func(), reason string)
	// Shared means that the setting holds for the whole cluster. Options.Share then applies a value,
	// after Canonical, if it is not nil, has converted it to its usual form.
	Shared    bool
	Canonical func(value string) string
}

// WholeNumber describes an integer setting with inclusive bounds.
type WholeNumber struct {
	Name        string
	Least, Most int64
	Get         func() int64
	Set         func(v int64)
}

// Tunable returns n as a Tunable.
func (n WholeNumber) Tunable() Tunable {
	return Tunable{Name: n.Name, Get: func() string { return command.Itoa(n.Get()) }, Check: func(value string) (func(), string) {
		v, ok := command.ParseInt([]byte(value))
		switch {
		case !ok:
			return nil, "argument couldn't be parsed into an integer"
		case v < n.Least || v > n.Most:
			return nil, fmt.Sprintf("argument must be between %d and %d inclusive", n.Least, n.Most)
		}
		return func() { n.Set(v) }, ""
	}}
}

// redisSettings returns the Redis settings that clients and tools query, with the values that apply
// here.
func (h *Handler) redisSettings() []command.Setting {
	info := h.Backend.Info()
	return []command.Setting{
		{"appendonly", "yes"}, {"appendfsync", "always"}, {"save", ""}, {"databases", command.Itoa(op.Databases)}, {"maxmemory", command.Itoa(info.MemoryMax)},
		{"maxmemory-policy", "noeviction"},
		{"maxclients", command.Itoa(int64(info.ClientsMax))}, {"port", command.Itoa(int64(info.Port))}, {"timeout", command.Itoa(info.IdleSeconds)},
		{"cluster-enabled", "no"},
		{"replica-read-only", "yes"}, {"slave-read-only", "yes"}, {"proto-max-bulk-len", command.Itoa(int64(h.Limits.ValueBytes))},
		{"latency-monitor-threshold", "0"}, {"replicaof", ""}, {"slaveof", ""}, {"daemonize", "no"},
	}
}

// allSettings returns the tunables, the server's settings and the Redis settings, without duplicate
// names.
func (h *Handler) allSettings() []command.Setting {
	known := map[string]bool{}
	var all []command.Setting
	for _, t := range h.tunables {
		known[t.Name] = true
		all = append(all, command.Setting{t.Name, t.Get()})
	}
	for _, s := range append(h.settings(), h.redisSettings()...) {
		if !known[s.Name] {
			known[s.Name] = true
			all = append(all, s)
		}
	}
	return all
}

func parseConfigGet(p *command.Parser) command.Request {
	var patterns [][]byte
	for p.More() {
		patterns = append(patterns, []byte(command.Lower(p.Pattern())))
	}
	return command.Request{Local: func(c *command.Call) {
		var found command.Map
		for _, s := range handlerOf(c.Host).allSettings() {
			for _, pattern := range patterns {
				if glob.Match(pattern, []byte(strings.ToLower(s.Name))) {
					found = append(found, command.MapEntry{s.Name, s.Value})
					break
				}
			}
		}
		c.Reply(found)
	}}
}

// parseConfigSet validates all values before it applies any.
func parseConfigSet(p *command.Parser) command.Request {
	words := p.Words()
	if len(words)%2 != 0 {
		p.Fail(command.ErrSyntax)
		return command.Request{}
	}
	seen := map[string]bool{}
	for i := 0; i < len(words); i += 2 {
		name := command.Lower(words[i])
		if seen[name] {
			failSetting(p, name, "duplicate parameter")
		}
		seen[name] = true
	}
	var change settingsChange
	for i := 0; i < len(words); i += 2 {
		change.add(p, words[i], words[i+1])
	}
	return command.Request{Run: change.run}
}

// settingsChange holds the validated arguments of CONFIG SET.
type settingsChange struct {
	shared []command.Setting
	local  []func()
}

// run applies the shared settings first, because only they can fail.
func (s *settingsChange) run(ctx context.Context, c *command.Call) error {
	for i, setting := range s.shared {
		err := handlerOf(c.Host).share(ctx, setting.Name, setting.Value)
		if err != nil && i > 0 {
			// The cause is not wrapped, because it may say that nothing was changed.
			return fmt.Errorf("%w: %s was changed, but %s failed: %s", router.ErrUncertain, s.shared[i-1].Name, setting.Name, router.Cause(err))
		}
		if err != nil {
			return err
		}
	}
	for _, apply := range s.local {
		apply()
	}
	c.W.SimpleString("OK")
	return nil
}

// add validates one parameter and its value.
func (s *settingsChange) add(p *command.Parser, shownName, value []byte) {
	name, tunables := command.Lower(shownName), handlerOf(p.Host).tunables
	i := slices.IndexFunc(tunables, func(t Tunable) bool { return t.Name == name })
	if i < 0 {
		checkImmutable(p, name, shownName, value)
		return
	}
	t := &tunables[i]
	switch apply, reason := t.Check(string(value)); {
	case reason != "":
		failSetting(p, name, reason)
	case !t.Shared:
		s.local = append(s.local, apply)
	case t.Canonical != nil:
		s.shared = append(s.shared, command.Setting{Name: name, Value: t.Canonical(string(value))})
	default:
		s.shared = append(s.shared, command.Setting{Name: name, Value: string(value)})
	}
}

// checkImmutable accepts only the current value of a setting that cannot change.
func checkImmutable(p *command.Parser, name string, shownName, value []byte) {
	if name == "maxmemory" && string(value) == "0" { // 0 turns eviction off, and nothing is evicted.
		return
	}
	for _, s := range handlerOf(p.Host).allSettings() {
		if strings.ToLower(s.Name) == name {
			if s.Value != string(value) {
				failSetting(p, name, "can't set immutable config")
			}
			return
		}
	}
	p.Fail("ERR Unknown option or number of arguments for CONFIG SET - '" + command.QuoteArg(shownName, 128) + "'")
}

func failSetting(p *command.Parser, name, reason string) {
	p.Fail("ERR CONFIG SET failed (possibly related to argument '" + name + "') - " + reason)
}

func runConfigResetStat(c *command.Call) {
	handlerOf(c.Host).clients.opened.Store(0)
	c.Stats.Reset()
	c.W.SimpleString("OK")
}

func parseConfigRewrite(p *command.Parser) command.Request {
	p.Fail("ERR The server is running without a config file")
	return command.Request{}
}

// SetConfig changes a setting of this node, like CONFIG SET. It returns false if the setting is shared
// or cannot change at run time.
func (h *Handler) SetConfig(name, value string) (bool, error) {
	i := slices.IndexFunc(h.tunables, func(t Tunable) bool { return t.Name == name && !t.Shared })
	if i < 0 {
		return false, nil
	}
	apply, reason := h.tunables[i].Check(value)
	if reason != "" {
		return true, errors.New(reason)
	}
	apply()
	return true, nil
}
