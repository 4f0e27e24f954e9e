package config

// Setting describes one setting. Its flag is --Key, and Env returns its environment variable.
type Setting struct {
	Key     string
	Help    string
	NotFile bool // the setting locates the file, so it cannot be in it
	// Agreement is zero if the nodes may differ in the setting.
	Agreement Agreement
	value     value
	// small, if not 0, is the default with the smallest memory budget.
	small int64
	// onlyIfGiven is set if the value has no effect unless the operator sets it.
	onlyIfGiven bool
}

// Agreement is a rule for the values of one setting on the nodes of a cluster. The setting's help states the
// rule, and kahuna status names the nodes that break it.
type Agreement int

const (
	// SameValue requires the same effective value on all nodes.
	SameValue Agreement = iota + 1
	// SameIfGiven is for a setting that the cluster stores. A node declares it only if it is given.
	SameIfGiven
	// SameOrAbsent is SameValue for a setting whose absence differs from every value.
	SameOrAbsent
	// SameWithTarget is SameValue among the nodes that have a backup-target.
	SameWithTarget
	// SeveralOrNone allows any values, but not that only one of several nodes has the setting.
	SeveralOrNone
)

// agreementHelp has the sentence that each rule appends to a setting's help.
var agreementHelp = map[Agreement]string{
	SameValue:      " Use the same value on all nodes.",
	SameIfGiven:    " If you set it, use the same value on all nodes.",
	SameOrAbsent:   " Use the same value on all nodes, or set it on none.",
	SameWithTarget: " Use the same value on all nodes that have a backup target.",
	SeveralOrNone:  " In a cluster, set it on several nodes or on none.",
}

// section is a set of related settings.
type section struct {
	title    string
	settings []Setting
}

// EnvPrefix is the prefix of the settings' environment variables.
const EnvPrefix = "KAHUNA_"

// Env returns the name of the setting's environment variable.
func (s Setting) Env() string { return EnvName(s.Key) }

// Default returns the default of a setting from Settings.
func (s Setting) Default() string { return s.value.plain() }

// Secret reports whether the setting's value is never printed and can be read from a file.
func (s Setting) Secret() bool { v, is := s.value.(stringValue); return is && v.quiet }

// Allowed describes the valid values, as a phrase that completes "must be".
func (s Setting) Allowed() string { return s.value.allowed() }

// Switch reports whether the setting is a boolean, whose flag needs no value.
func (s Setting) Switch() bool { _, is := s.value.(toggle); return is }

// Repeats reports whether the setting is a list, whose flag can be repeated.
func (s Setting) Repeats() bool { _, is := s.value.(list); return is }

// Value is the effective value of a setting, as text.
type Value struct{ Key, Text string }

// Values returns the value of every setting in c, in the order of Settings. It hides secrets.
func (c *Config) Values() (values []Value) {
	for _, s := range flatten(table(c)) {
		values = append(values, Value{s.Key, s.value.plain()})
	}
	return values
}

// Secrets returns the values that Values hides, by key.
func (c *Config) Secrets() map[string]string {
	secrets := map[string]string{}
	for _, s := range flatten(table(c)) {
		if s.Secret() {
			secrets[s.Key] = *s.value.(stringValue).p
		}
	}
	return secrets
}

// Settings returns all settings grouped by topic.
func Settings() []Setting { return flatten(table(Default())) }

func flatten(sections []section) []Setting {
	var all []Setting
	for _, s := range sections {
		all = append(all, s.settings...)
	}
	return all
}
