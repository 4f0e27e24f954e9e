package config

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// suspectPaths match paths that are valid but almost certainly not what the operator meant. A
// misread data-dir would start an empty cluster.
var suspectPaths = []struct {
	pattern *regexp.Regexp
	problem string
}{
	{regexp.MustCompile(`\$[{(A-Za-z_]|%\w+%|\{\{`), "variables are not expanded; write the full path"},
	{regexp.MustCompile(`^~`), "only ~/ is expanded; write the full path"},
	{regexp.MustCompile(`\p{Cc}`), "the path contains a control character; in double quotes, a backslash starts an escape"},
	{regexp.MustCompile(`^[A-Za-z]:[\\/]|^\.{0,2}\\`), "this is a Windows path; write a path with forward slashes"},
	{regexp.MustCompile(`^\w+://`), "this is a URL; write a local path"},
	{regexp.MustCompile(`^["'“”„‘’]|["”’]$`), "the path begins or ends with a quote; use one pair of straight quotes"},
	{regexp.MustCompile(`^--`), "this looks like a flag; the path before it is missing"},
}

// CleanPath returns the path that an operator's text stands for: without surrounding quotes and
// white space, and with ~/ expanded. It rejects a suspect path unless a file has exactly that name.
func CleanPath(typed string) (string, error) {
	_, err := os.Lstat(typed)
	exists, s := err == nil, unquote(typed)
	if s == "~" || strings.HasPrefix(s, "~/") {
		home, err := os.UserHomeDir()
		if err != nil {
			return "", fmt.Errorf("cannot expand ~ (%w); write the full path", err)
		}
		s = filepath.Join(home, s[1:])
		if exists {
			return "", fmt.Errorf("the path is ambiguous, because the working directory has an entry named ~; write %q or %q", "./"+typed, s)
		}
	}
	if exists {
		return typed, nil
	}
	for _, suspect := range suspectPaths {
		if suspect.pattern.MatchString(s) {
			return "", errors.New(suspect.problem)
		}
	}
	return s, nil
}
