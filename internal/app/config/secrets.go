package config

import (
	"errors"
	"fmt"
	"strings"
	"unicode"

	"kahuna/internal/base/fs/reread"
)

// RereadSecrets returns a copy of c in which each secret that came from a file has the file's current
// content. A secret whose file is unreadable or invalid keeps its value, and the error says why. c
// must have been loaded with reread.File if a file can be a pipe.
func (c *Config) RereadSecrets() (*Config, error) {
	next := *c
	var wrong []error
	for _, s := range flatten(table(&next)) {
		file := c.SecretFile(s.Key)
		if file == "" {
			continue
		}
		previous := next
		secret, err := readCleanSecret(file, reread.File)
		if err == nil {
			err = s.value.parse(secret)
		}
		if err == nil {
			err = next.validate()
		}
		if err != nil {
			next = previous
			wrong = append(wrong, fmt.Errorf("%s%s: %w", s.Key, FileSuffix, err))
		}
	}
	return &next, errors.Join(wrong...)
}

// PaddedSecrets returns the keys of the secrets that end with white space, which is part of the secret.
func (c *Config) PaddedSecrets() (keys []string) {
	secrets := c.Secrets()
	for _, s := range Settings() {
		if secret := secrets[s.Key]; strings.TrimRightFunc(secret, unicode.IsSpace) != secret {
			keys = append(keys, s.Key)
		}
	}
	return keys
}
