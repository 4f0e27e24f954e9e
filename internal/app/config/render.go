package config

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
)

const exampleColumns = 100

const exampleHead = `# All settings of a kahuna server, with their defaults. Remove the leading '#' to set one.
#
#   kahuna server --config config.toml
#
# Every setting is also a flag (--clients-max) and an environment variable (KAHUNA_CLIENTS_MAX).
# Flags override the environment, which overrides this file. Durations ("30s") and sizes ("64MiB")
# take a unit. Without one, -ms is milliseconds and -bytes is bytes.
#
# Generated from internal/app/config/table.go by go generate.
`

const referenceHead = `# Configuration

<!-- Generated from internal/app/config/table.go by go generate. -->

Every setting is a flag (--clients-max 500), an environment variable (KAHUNA_CLIENTS_MAX=500) and a
line in the TOML file that --config names (clients-max = 500). Flags override the environment, which
overrides the file. An empty variable counts as unset, and an unknown key in the file is an error.
[config.example.toml](../../config.example.toml) is a file to start from. CONFIG SET changes
[a few settings](commands.md) at run time.

| Kind | Accepted forms |
|---|---|
| Key | Any letter case, with dashes or underscores. The file and flags also take Redis's maxclients, maxmemory and loglevel. |
| Number | 5000, "5000", 5_000 or 5e3. 5,000 and 5.000 are rejected as ambiguous. |
| Duration (-ms) | Milliseconds, or with ms, s, m, h, d or w: "30s", "1h30m". |
| Size (-bytes) | Bytes, or with a unit: "64MiB", "1.5gb". As in Redis, KiB, Ki and kb are 1024, and k is 1000. |
| Boolean | true, yes, on or 1; false, no, off or 0. |
| Addresses | An array, or separated by commas or spaces. |
| Path | Relative to the working directory. ~/ is expanded. A path with a variable is rejected. |
| Secret | The value, without final line breaks. KEY-file (KAHUNA_KEY_FILE) names a file that holds it. |

Files can be UTF-8, or UTF-16 with a byte order mark. The settings file has no sections.
`

// Example returns the example settings file.
func Example() []byte {
	var b bytes.Buffer
	b.WriteString(exampleHead)
	for _, section := range table(Default()) {
		fmt.Fprintf(&b, "\n# --- %s ---\n", section.title)
		for _, s := range section.settings {
			if s.NotFile {
				continue
			}
			b.WriteByte('\n')
			for _, line := range wrap(s.Help+" Allowed: "+s.Allowed()+".", exampleColumns-2) {
				fmt.Fprintf(&b, "# %s\n", line)
			}
			fmt.Fprintf(&b, "#%s = %s\n", s.Key, s.Default())
		}
	}
	return b.Bytes()
}

// Markdown returns the reference page for the settings.
func Markdown() []byte {
	var b bytes.Buffer
	b.WriteString(referenceHead)
	for _, section := range table(Default()) {
		fmt.Fprintf(&b, "\n## %s\n\n| Setting | Default | Description |\n|---|---|---|\n", section.title)
		for _, s := range section.settings {
			fmt.Fprintf(&b, "| `%s` | %s | %s |\n", s.Key, s.shownDefault(), strings.ReplaceAll(s.Help, "|", `\|`))
		}
	}
	return b.Bytes()
}

// FlagHelp returns the flags of `kahuna server` for its help, grouped by topic.
func FlagHelp() string {
	var b strings.Builder
	for _, section := range table(Default()) {
		fmt.Fprintf(&b, "\n%s:\n", strings.ToUpper(section.title))
		for _, s := range section.settings {
			operand := " VALUE"
			if s.Switch() {
				operand = "[=false]"
			}
			fmt.Fprintf(&b, "   --%s%s  [$%s]\n", s.Key, operand, s.Env())
			if key := s.Key + FileSuffix; s.Secret() {
				fmt.Fprintf(&b, "   --%s PATH  [$%s]\n", key, EnvName(key))
			}
			for _, line := range wrap(s.Help+" Default: "+s.shownDefault()+".", exampleColumns-7) {
				fmt.Fprintf(&b, "       %s\n", line)
			}
		}
	}
	return b.String()
}

// shownDefault returns the default for readers. Durations and sizes are repeated in a larger unit.
func (s Setting) shownDefault() string {
	text := strings.Trim(s.Default(), `"[]`)
	if text == "" {
		return "none"
	}
	n, _ := strconv.ParseInt(text, 10, 64)
	for _, u := range []struct {
		suffix string
		size   int64
		name   string
	}{
		{"-ms", 86_400_000, "d"}, {"-ms", 60_000, "min"}, {"-ms", 1000, "s"},
		{"-bytes", gib, "GiB"}, {"-bytes", mib, "MiB"}, {"-bytes", kib, "KiB"},
	} {
		if n > 0 && n%u.size == 0 && strings.Contains(s.Key, u.suffix) {
			return fmt.Sprintf("%d (%d %s)", n, n/u.size, u.name)
		}
	}
	return text
}

// wrap breaks text into lines of at most columns bytes. It does not split words.
func wrap(text string, columns int) []string {
	var lines []string
	for _, word := range strings.Fields(text) {
		last := len(lines) - 1
		if last >= 0 && len(lines[last])+1+len(word) <= columns {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	return lines
}
