package config

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"kahuna/internal/base/text"
)

var rewrite = flag.Bool("rewrite", false, "write the generated files instead of comparing them")

const exampleHead = `# All settings of a kahuna server, with their defaults. Remove the leading '#' to set one.
# Most clusters need only the common settings, which come first.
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
So is an unknown KAHUNA_ variable whose name resembles a setting. The server ignores the variables of the
subcommands, of Kubernetes services and of Docker links, and warns of any other, including KAHUNA_PORT, KAHUNA_NAME and KAHUNA_TIMEOUT.
[config.example.toml](../../config.example.toml) is a file to start from. CONFIG SET changes
[a few settings](commands.md) at run time.
`

// referenceMiddle stands between the common and the advanced settings.
const referenceMiddle = `
## Forms of values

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

Files can be UTF-8, or UTF-16 with a byte order mark. The settings file has no sections, and needs quotes around text and around a number with a unit.

## Advanced settings

The defaults of these settings suit most clusters. Change one when you turn on a feature such as TLS or
backups to S3, or when an error or a page of this manual names it.
`

// example returns the example settings file.
func example() []byte {
	var b bytes.Buffer
	b.WriteString(exampleHead)
	for i, section := range documented() {
		if i > 0 {
			section.title = "Advanced: " + section.title
		}
		fmt.Fprintf(&b, "\n# --- %s ---\n", section.title)
		for _, s := range section.settings {
			if s.NotFile {
				continue
			}
			b.WriteByte('\n')
			for _, line := range text.Wrap(s.Help+" Allowed: "+s.Allowed()+".", exampleColumns-2) {
				fmt.Fprintf(&b, "# %s\n", line)
			}
			fmt.Fprintf(&b, "#%s = %s\n", s.Key, defaultLiteral(s))
		}
	}
	return b.Bytes()
}

// markdown returns the reference page for the settings.
func markdown() []byte {
	var b bytes.Buffer
	b.WriteString(referenceHead)
	for i, section := range documented() {
		level := "###"
		if i == 0 {
			level = "##"
		}
		fmt.Fprintf(&b, "\n%s %s\n\n| Setting | Default | Description |\n|---|---|---|\n", level, section.title)
		for _, s := range section.settings {
			fmt.Fprintf(&b, "| `%s` | %s | %s |\n", s.Key, s.shownDefault(), strings.ReplaceAll(s.Help, "|", `\|`))
		}
		if i == 0 {
			b.WriteString(referenceMiddle)
		}
	}
	return b.Bytes()
}

// config.example.toml is up to date.
func TestExample(t *testing.T) {
	compare(t, "../../../config.example.toml", example())
}

func TestReference(t *testing.T) {
	compare(t, "../../../docs/reference/configuration.md", markdown())
}

func TestShortFlagHelp(t *testing.T) {
	help := ShortFlagHelp()
	if strings.Count(help, "   --") != 12 || strings.Count(help, "\n") > 16 || !strings.Contains(help, "Redis clients (127.0.0.1:6379).") {
		t.Errorf("got\n%s", help)
	}
}

func TestFlagHelp(t *testing.T) {
	help := FlagHelp()
	for _, want := range []string{"\nCOMMON SETTINGS:\n   --config VALUE  [$KAHUNA_CONFIG]\n", "\nADVANCED: LISTENERS:\n", "5000 (5 s)", "16777216 (16 MiB)", "--listen-tls[=false]"} {
		if !strings.Contains(help, want) {
			t.Errorf("help lacks %q", want)
		}
	}
	if got, want := strings.Count(help, "\n   --"), len(newIndex(Settings())); got != want {
		t.Errorf("help lists %d flags, want %d", got, want)
	}
	for line := range strings.Lines(help) {
		if len(line) > 101 {
			t.Errorf("line is longer than 100 columns: %q", line)
		}
	}
}

// compare checks that a generated file is up to date, or writes it with -rewrite.
func compare(t *testing.T, name string, want []byte) {
	t.Helper()
	if *rewrite {
		if err := os.WriteFile(name, want, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(name); err != nil || !bytes.Equal(got, want) {
		t.Fatalf("%s is out of date (%v): run go generate ./internal/app/config", name, err)
	}
}

// The example file yields the defaults, both as it is and with every line uncommented.
func TestExampleIsTheDefault(t *testing.T) {
	for name, data := range map[string][]byte{
		"as it is":  example(),
		"in effect": regexp.MustCompile(`(?m)^#([a-z0-9-]+ = )`).ReplaceAll(example(), []byte("$1")),
	} {
		c, err := Load(given(map[string]string{"config": "k.toml"}, nil, string(data)))
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		want := Default()
		want.File, want.given = "k.toml", c.given
		if len(c.Join) == 0 {
			c.Join = nil
		}
		if !reflect.DeepEqual(c, want) {
			t.Errorf("%s: got %+v, want %+v", name, c, want)
		}
	}
	inEffect := regexp.MustCompile(`(?m)^#[a-z0-9-]+ = `).FindAll(example(), -1)
	if want := len(Settings()) - 1; len(inEffect) != want {
		t.Errorf("the example has %d settings, want %d: all but the file's own name", len(inEffect), want)
	}
}

// defaultLiteral returns the default of a setting as TOML text.
func defaultLiteral(s Setting) string {
	switch s.value.(type) {
	case stringValue:
		return strconv.Quote(s.Default())
	case list:
		return "[" + s.Default() + "]"
	}
	return s.Default()
}

// A help text that asked for agreement without the mark would describe a rule that the status does not check.
func TestOnlyTheMarkAsksForAgreement(t *testing.T) {
	asks := regexp.MustCompile(`same (\w+ )?(value|settings)|on all nodes|on none`)
	for _, s := range Settings() {
		if marked := s.Agreement != 0; asks.MatchString(s.Help) != marked {
			t.Errorf("%s has Agreement %d, but its help is %q", s.Key, s.Agreement, s.Help)
		}
	}
}
