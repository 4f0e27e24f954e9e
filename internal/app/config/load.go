package config

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"sync"
)

// Sources are the inputs of Load.
type Sources struct {
	Flag     func(key string) (text string, given bool)
	Environ  []string // NAME=value each
	ReadFile func(name string) ([]byte, error)
	// MemoryBytes is the memory budget if memory-bytes-max is not set. 0 means none.
	MemoryBytes int64
}

// Load reads, merges and validates the settings. Its error is one or more joined *Error values,
// each with the setting, its source and the allowed values.
func Load(from Sources) (*Config, error) {
	if read := from.ReadFile; read != nil { // The file is read once, because it may be a pipe.
		var once sync.Once
		var data []byte
		var err error
		from.ReadFile = func(name string) ([]byte, error) {
			once.Do(func() { data, err = read(name) })
			return data, err
		}
	}
	// The budget is a setting and decides the defaults of others, so the sources are applied twice.
	unscaled, err := load(from, 0)
	if err != nil {
		return nil, err
	}
	c, budget := unscaled, cmp.Or(unscaled.MemoryBytesMax, from.MemoryBytes)
	if budget > 0 {
		if c, err = load(from, budget); err != nil {
			return nil, err
		}
		c.MemoryBytesMax = budget
		c.raiseDependents(unscaled)
	}
	if err := c.validate(); err != nil {
		return nil, errors.Join(err)
	}
	return c, nil
}

// load applies the sources to the defaults for a memory budget, or to the unscaled ones for 0.
func load(from Sources, budget int64) (*Config, error) {
	c := new(Config)
	settings := flatten(table(c))
	if budget > 0 {
		c.scale(budget)
	}
	env := environment(from.Environ)
	if err := locate(settings, env, from.Flag); err != nil {
		return nil, err
	}
	var wrong []error
	if c.File != "" {
		data, err := from.ReadFile(c.File)
		if err != nil {
			return nil, fmt.Errorf("cannot read the settings file: %w", err)
		}
		wrong = append(wrong, applyFile(settings, c.File, data)...)
	}
	wrong = append(wrong, applyEnv(settings, env)...)
	wrong = append(wrong, applyFlags(settings, from.Flag)...)
	if err := errors.Join(wrong...); err != nil {
		return nil, err
	}
	return c, nil
}

// locate applies the settings that name the settings file.
func locate(settings []Setting, env map[string]string, flag func(string) (string, bool)) error {
	var first []Setting
	for _, s := range settings {
		if s.NotFile {
			first = append(first, s)
		}
	}
	return errors.Join(append(applyEnv(first, env), applyFlags(first, flag)...)...)
}

func environment(environ []string) map[string]string {
	env := make(map[string]string, len(environ))
	for _, entry := range environ {
		if name, text, _ := strings.Cut(entry, "="); text != "" {
			env[name] = text
		}
	}
	return env
}

func applyEnv(settings []Setting, env map[string]string) (wrong []error) {
	for _, s := range settings {
		if text, given := env[s.Env()]; given {
			if err := s.value.parse(text); err != nil {
				wrong = append(wrong, &Error{"environment variable " + s.Env(), s.Key, err})
			}
		}
	}
	return wrong
}

func applyFlags(settings []Setting, flag func(string) (string, bool)) (wrong []error) {
	for _, s := range settings {
		if text, given := flag(s.Key); given {
			if err := s.value.parse(text); err != nil {
				wrong = append(wrong, &Error{"flag --" + s.Key, s.Key, err})
			}
		}
	}
	return wrong
}

// Error describes one invalid setting.
type Error struct {
	Where string // the flag, the variable, or the file's line and key
	Key   string
	Err   error
}

func (e *Error) Error() string { return fmt.Sprintf("%s: %v", e.Where, e.Err) }
func (e *Error) Unwrap() error { return e.Err }
