package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"kahuna/internal/base/text"
)

// Sources are the inputs of Load.
type Sources struct {
	Flag     func(key string) (text string, given bool)
	Environ  []string // NAME=value each
	ReadFile func(name string) ([]byte, error)
	// MemoryBytes is the memory budget if memory-bytes-max is not set. 0 means none.
	MemoryBytes int64
	// Partial is set by a client that needs only the server's addresses, and lacks some of its flags
	// and variables. Load then does not check the settings against each other.
	Partial bool
	// FileWins makes the values in the file that are not empty override the environment.
	FileWins bool
	// Ignore selects settings that keep their defaults, so that their files are not read. It may be nil.
	Ignore func(Setting) bool
	// Unknown has the results of UnknownEnv that no other program uses. Load refuses those that resemble a setting.
	Unknown []string
}

// Load reads, merges and validates the settings. Its error is one or more joined errors,
// each with the setting, its source and the allowed values.
func Load(from Sources) (*Config, error) {
	c := Default()
	settings := flatten(table(c))
	wrong, err := c.read(settings, from)
	if err != nil {
		return nil, err
	}
	if !c.Given("cluster-listen-tls") {
		c.ClusterTLS = c.ListenTLS
	}
	if !from.Partial {
		c.MemoryBytes = cmp.Or(c.MemoryBytes, from.MemoryBytes)
		if c.MemoryBytes > 0 {
			c.scale(settings)
		}
		wrong = append(wrong, c.validate(), nearMisses(from.Unknown))
	}
	if err := errors.Join(wrong...); err != nil {
		return nil, err
	}
	return c, nil
}

// assignment is one value from a flag, a variable or the file.
type assignment struct{ where, key, text string }

// read applies the sources to settings, which are bound to c. It returns an error for each invalid setting in wrong,
// or err if it cannot read the file.
func (c *Config) read(settings []Setting, from Sources) (wrong []error, err error) {
	known := newIndex(settings)
	env, flags := fromEnv(known, from.Environ), fromFlags(settings, from.Flag)
	for _, a := range slices.Concat(env, flags) { // These locate the file.
		if s := known[a.key]; s.NotFile {
			if err := s.value.parse(a.text); err != nil {
				return nil, errors.Join(errorAt(a.where, err))
			}
		}
	}
	var file []assignment
	if c.File != "" {
		data, err := from.ReadFile(c.File)
		if err != nil {
			return nil, fmt.Errorf("cannot read the settings file: %w", err)
		}
		file, wrong = parseFile(known, c.File, data)
	}
	sources := [][]assignment{file, env, flags}
	if from.FileWins {
		sources = [][]assignment{env, slices.DeleteFunc(file, func(a assignment) bool { return a.text == "" }), flags}
	}
	for _, source := range sources {
		if from.Ignore != nil {
			source = slices.DeleteFunc(source, func(a assignment) bool { return from.Ignore(known[a.key]) })
		}
		wrong = append(wrong, apply(known, source, from.ReadFile)...)
		for _, a := range source {
			if s := known[a.key]; s.Secret() && a.text == "" && c.Given(s.Key) { // as from an unset shell variable
				wrong = append(wrong, errorAt(a.where, errors.New("it is empty, which would turn off the secret in the file or the environment; remove one of the two")))
			}
			c.noteGiven(known[a.key].Key, a)
		}
	}
	return wrong, nil
}

func (c *Config) noteGiven(key string, a assignment) {
	if c.given == nil {
		c.given = map[string]string{}
	}
	var file string
	if a.key != key {
		file, _ = CleanPath(a.text) // apply has reported an error.
	}
	if earlier := c.given[key]; earlier != "" && earlier != file {
		c.overridden = append(c.overridden, fmt.Sprintf("%s%s = %q is overridden by %s", key, FileSuffix, earlier, a.where))
	}
	c.given[key] = file
}

// apply applies the assignments of one source, which must not set a setting under two spellings.
func apply(known index, source []assignment, read func(string) ([]byte, error)) (wrong []error) {
	set := map[string]string{}
	for _, a := range source {
		s := known[a.key]
		var err error
		if other, twice := set[s.Key]; twice {
			err = fmt.Errorf("%s is already set (%s); remove one of the two", s.Key, other)
		} else if a.key != s.Key {
			a.text, err = ReadSecret(a.text, read)
		}
		if err == nil {
			err = s.value.parse(a.text)
		}
		if err != nil {
			wrong = append(wrong, errorAt(a.where, err))
		}
		set[s.Key] = a.where
	}
	return wrong
}

// ReadSecret returns the content of a file without a byte order mark and final line breaks. An empty
// file is an error, because it would turn authentication off.
func ReadSecret(path string, read func(string) ([]byte, error)) (string, error) {
	path, err := CleanPath(path)
	if err != nil {
		return "", err
	}
	return readCleanSecret(path, read)
}

// readCleanSecret is ReadSecret for a result of CleanPath. It accesses the file system only through read.
func readCleanSecret(path string, read func(string) ([]byte, error)) (string, error) {
	data, err := read(path)
	if err != nil {
		return "", err
	}
	secret := strings.TrimRight(string(text.DecodeFile(data)), "\r\n")
	if secret == "" {
		return "", fmt.Errorf("%q is empty; write the secret into it", path)
	}
	return secret, nil
}

func fromEnv(known index, environ []string) (all []assignment) {
	env := map[string]string{}
	for _, entry := range environ {
		if name, value, _ := strings.Cut(entry, "="); value != "" {
			env[name] = value
		}
	}
	for _, name := range slices.Sorted(maps.Keys(env)) {
		if key, ours := envKey(name); ours && known[key].Key != "" && !serviceLink.MatchString(name+"="+env[name]) {
			all = append(all, assignment{"environment variable " + name, key, env[name]})
		}
	}
	return all
}

func fromFlags(settings []Setting, flag func(string) (string, bool)) (all []assignment) {
	for _, s := range settings {
		for _, key := range s.Keys() {
			if value, given := flag(key); given {
				all = append(all, assignment{"flag --" + key, key, value})
			}
		}
	}
	return all
}

// errorAt names the source of an invalid setting: the flag, the variable, or the file's line and key.
func errorAt(where string, err error) error { return fmt.Errorf("%s: %w", where, err) }
