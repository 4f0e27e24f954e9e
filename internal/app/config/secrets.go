package config

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"unicode"
)

// RereadSecrets returns a copy of c in which each secret that came from a file has the file's current
// content. A secret whose file is unreadable or invalid keeps its value, and the error says why. Pipes
// are not read again.
func (c *Config) RereadSecrets() (*Config, error) {
	next := *c
	var wrong []error
	for _, s := range flatten(table(&next)) {
		file := c.SecretFile(s.Key)
		if file == "" {
			continue
		}
		if info, err := os.Stat(file); err == nil && !info.Mode().IsRegular() {
			continue
		}
		previous := next
		secret, err := ReadSecret(file, os.ReadFile)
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
