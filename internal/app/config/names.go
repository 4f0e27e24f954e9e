package config

import (
	"cmp"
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

// serviceLink matches the variables that Kubernetes sets for each service, if the service's name
// begins with kahuna.
var serviceLink = regexp.MustCompile(`_SERVICE_(HOST|PORT(_\w+)?)=|_PORT=(tcp|udp)://|_PORT_\d+_(TCP|UDP)(_ADDR|_PORT|_PROTO)?=`)

// UnknownEnv returns the variables in environ that have EnvPrefix but are not settings. They are
// often typos, but other programs also create such variables, so they are not errors.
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
