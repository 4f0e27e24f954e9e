package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"kahuna/internal/base/text"
)

// FileSuffix turns the key of a secret setting into the key that names a file with its value.
const FileSuffix = "-file"

// redisAliases are Redis's names for settings with the same meaning and unit. They are accepted in
// the file and as flags.
var redisAliases = map[string]string{"maxclients": "clients-max", "loglevel": "log-level", "maxmemory": "memory-bytes-max"}

// hints name the closest setting for keys that operators know from other servers.
var hints = map[string]string{
	"port": "listen", "bind": "listen", "dir": "data-dir", "timeout": "idle-timeout-ms", "name": "node-name",
	"password": "requirepass", "peers": "join", "retry-join": "join", "tls-port": "listen-tls",
}

// Keys returns the keys under which s can be set.
func (s Setting) Keys() []string {
	if s.Secret() {
		return []string{s.Key, s.Key + FileSuffix}
	}
	return []string{s.Key}
}

// index maps every key to its setting.
type index map[string]Setting

func newIndex(settings []Setting) index {
	byKey := index{}
	for _, s := range settings {
		for _, key := range s.Keys() {
			byKey[key] = s
		}
	}
	return byKey
}

// ByKey returns all settings under each of their keys.
func ByKey() map[string]Setting { return newIndex(Settings()) }

func fold(name string) string { return strings.ToLower(strings.ReplaceAll(name, "_", "-")) }

// Canonical returns the usual spelling of a key: in lower case, with dashes, and not an alias.
func Canonical(name string) string { return cmp.Or(redisAliases[fold(name)], fold(name)) }

// Closest returns the key that an unknown name most likely stands for, or "".
func Closest(name string) string {
	known, key := ByKey(), Canonical(name)
	if known[key].Key != "" {
		return key
	}
	if key, ok := hints[fold(name)]; ok {
		return key
	}
	return text.Closest(name, slices.Sorted(maps.Keys(known)))
}

// unknown returns the error for a key in the file that is not a setting.
func (x index) unknown(name string) error {
	if key := Closest(name); key != "" && !x[key].NotFile {
		return fmt.Errorf("%w; did you mean %s?", ErrUnknown, key)
	}
	return fmt.Errorf("%w; remove it", ErrUnknown)
}

// EnvName returns the environment variable for a key.
func EnvName(key string) string {
	return EnvPrefix + strings.ToUpper(strings.ReplaceAll(key, "-", "_"))
}

// serviceLink matches the entries of the environment that Kubernetes sets for a service, and Docker for a
// link, if its name begins with kahuna. Some have the name of a setting, so only their values tell them apart.
var serviceLink = regexp.MustCompile(`^[^=]*_(` +
	`SERVICE_(HOST|PORT(_\w+)?)=|PORT=(tcp|udp|sctp)://|PORT_\d+_(TCP|UDP|SCTP)(_\w+)?=|` +
	`NAME=/[^/]+/[^/]+$|ENV_[^=]+=)`) // only Docker

// sharedWords are the hints that an application may use for its own connection, as in KAHUNA_PORT. A node that ignores
// such a variable loses no data and no protection.
var sharedWords = []string{"port", "name", "timeout"}

// nearMisses returns an error for each unknown variable whose name is close to that of a setting. It does so even if
// the setting is given, because the variable may be meant to override that value.
func nearMisses(variables []string) error {
	var wrong []error
	for _, name := range variables {
		key, _ := envKey(name)
		if near := Closest(key); near != "" && !slices.Contains(sharedWords, key) {
			wrong = append(wrong, fmt.Errorf("the environment variable %s is unknown; did you mean %s? Correct or unset it", name, EnvName(near)))
		}
	}
	return errors.Join(wrong...)
}

// UnknownEnv returns the variables in environ that have EnvPrefix but are neither settings nor service links.
func UnknownEnv(environ []string) []string {
	known := ByKey()
	var unknown []string
	for _, entry := range environ {
		name, _, _ := strings.Cut(entry, "=")
		key, ours := envKey(name)
		if ours && known[key].Key == "" && !serviceLink.MatchString(entry) {
			unknown = append(unknown, name)
		}
	}
	return unknown
}

// envKey returns the key for the name of a variable, and whether the name has EnvPrefix.
func envKey(name string) (string, bool) { return strings.CutPrefix(fold(name), fold(EnvPrefix)) }
