package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// effective returns the value of a setting after loading from.
func effective(t *testing.T, from Sources, key string) string {
	t.Helper()
	c, err := Load(from)
	if err != nil {
		return err.Error()
	}
	if key == "requirepass" {
		return c.RequirePass
	}
	for _, v := range c.Values() {
		if v.Key == key {
			return v.Text
		}
	}
	t.Fatalf("no setting %s", key)
	return ""
}

func fromFile(content string) Sources {
	return given(map[string]string{"config": "k.toml"}, nil, content)
}

func TestFormsInEverySource(t *testing.T) {
	t.Setenv("HOME", "/home/op")
	for _, test := range []struct{ key, text, want string }{
		{"request-timeout-ms", "45s", "45000"},
		{"request-timeout-ms", "1.5 MIN", "90000"},
		{"history-retention-ms", "1d12h", "129600000"},
		{"memtable-bytes", "16MiB", "16777216"},
		{"memtable-bytes", "016MiB", "16777216"},
		{"split-bytes", "2gb", "2147483648"},
		{"split-bytes", "2G", "2000000000"},
		{"split-bytes", "0.1Gi", "107374182"},
		{"split-bytes", "2.68435456e+08", "268435456"},
		{"memory-bytes-max", "512Mi", "536870912"},
		{"copy-bytes-per-second", "8 MB", "8388608"},
		{"clients-max", "0700\r", "700"},
		{"clients-max", `"7_000" `, "7000"},
		{"protected-mode", "No", "false"},
		{"log-level", "WARNING", "warn"},
		{"join", "a:1, b:2,", "a:1,b:2"},
		{"join", "[a:1 b]", "a:1,b:6381"},
		{"join", "[::1]:1 [::2]", "[::1]:1,[::2]:6381"},
		{"advertise-host", "[::1]", "::1"},
		{"data-dir", "~/k", "/home/op/k"},
		{"data-dir", "\"/srv/my data\"\r", "/srv/my data"},
		{"requirepass", " 'Pw' \r\n", " 'Pw' "},
	} {
		quoted := strings.NewReplacer(`"`, `\"`, "\r", `\r`, "\n", `\n`).Replace(test.text)
		for source, from := range map[string]Sources{
			"flag":                given(map[string]string{test.key: test.text}, nil, ""),
			"variable":            given(nil, []string{EnvName(test.key) + "=" + test.text}, ""),
			"lower-case variable": given(nil, []string{strings.ToLower(EnvName(test.key)) + "=" + test.text}, ""),
			"file":                fromFile(test.key + ` = "` + quoted + `"`),
		} {
			if got := effective(t, from, test.key); got != test.want {
				t.Errorf("%s %s = %q: got %q, want %q", source, test.key, test.text, got, test.want)
			}
		}
	}
}

func TestFileForms(t *testing.T) {
	for _, test := range []struct{ file, key, want string }{
		{"\ufeffpartitions = 7\r\n", "partitions", "7"},
		{"\xff\xfez\x00o\x00n\x00e\x00=\x007\x00", "zone", "7"},
		{"\xfe\xff\x00z\x00o\x00n\x00e\x00=\x007", "zone", "7"},
		{"partitions = 0x10", "partitions", "16"},
		{"Clients_Max = 7e2", "clients-max", "700"},
		{"maxmemory = '1gb'", "memory-bytes-max", "1073741824"},
		{"console = off # comment\r\nprotected-mode=no\r\n", "protected-mode", "false"},
		{"pprof-remote = yes", "pprof-remote", "true"},
		{"pprof-remote = 1", "pprof-remote", "true"},
		{"requirepass = 'a = no'", "requirepass", "a = no"},
		{"protected-mode = False", "protected-mode", "false"},
		{"requirepass = 1_234", "requirepass", "1_234"},
		{"join = ['[::1]:1', '[::2]']", "join", "[::1]:1,[::2]:6381"},
		{"join = []", "join", ""},
	} {
		if got := effective(t, fromFile(test.file), test.key); got != test.want {
			t.Errorf("%q: got %q, want %q", test.file, got, test.want)
		}
	}
}

func TestSecretFromFile(t *testing.T) {
	variable := []string{"KAHUNA_REQUIREPASS_FILE=k.toml"}
	for want, from := range map[string]Sources{
		"from env":    given(nil, variable, "\ufefffrom env\r\n"),
		"from flag":   given(map[string]string{"requirepass-file": "k.toml"}, []string{"KAHUNA_REQUIREPASS=x"}, "from flag"),
		"is empty":    given(nil, variable, "\n"),
		"already set": given(nil, append(variable, "KAHUNA_REQUIREPASS=x"), "y"),
	} {
		if got := effective(t, from, "requirepass"); !strings.Contains(got, want) || strings.ContainsAny(got, "\r\ufeff") {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// A directory that was created under a literal name holds data, so no other one replaces it.
func TestExistingLiteralPath(t *testing.T) {
	t.Setenv("HOME", "/home/op")
	t.Chdir(t.TempDir())
	for _, dir := range []string{"~/k", "$DIR", "data\r"} {
		if err := os.MkdirAll(filepath.FromSlash(dir), 0o700); err != nil {
			t.Fatal(err)
		}
		got, err := CleanPath(dir)
		if ambiguous := dir[0] == '~'; ambiguous != (err != nil) || err == nil && got != dir {
			t.Errorf("%q: got %q, %v", dir, got, err)
		}
	}
}
