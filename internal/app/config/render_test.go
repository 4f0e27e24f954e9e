package config

import (
	"bytes"
	"flag"
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "write the generated files instead of comparing them")

// config.example.toml is up to date.
func TestExample(t *testing.T) {
	compare(t, "../../../config.example.toml", Example())
}

func TestReference(t *testing.T) {
	compare(t, "../../../docs/reference/configuration.md", Markdown())
}

func TestFlagHelp(t *testing.T) {
	help := FlagHelp()
	for _, want := range []string{"\nLISTENERS:\n   --listen VALUE  [$KAHUNA_LISTEN]\n", "5000 (5 s)", "16777216 (16 MiB)", "--listen-tls[=false]"} {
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
		"as it is":  Example(),
		"in effect": regexp.MustCompile(`(?m)^#([a-z0-9-]+ = )`).ReplaceAll(Example(), []byte("$1")),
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
	inEffect := regexp.MustCompile(`(?m)^#[a-z0-9-]+ = `).FindAll(Example(), -1)
	if want := len(Settings()) - 1; len(inEffect) != want {
		t.Errorf("the example has %d settings, want %d: all but the file's own name", len(inEffect), want)
	}
}
