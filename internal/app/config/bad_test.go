package config

import (
	"errors"
	"strings"
	"testing"
)

// The error for an invalid file names the file, the line and the key.
func TestBadFile(t *testing.T) {
	tests := map[string]struct {
		file string
		want []string
	}{
		"unknown key":           {"\n# x\npartition = 4\n", []string{"k.toml:3: partition: unknown setting"}},
		"two unknown keys":      {"a = 1\nb = 2\n", []string{"k.toml:1: a: unknown", "k.toml:2: b: unknown"}},
		"the file in the file":  {"config = \"x\"\n", []string{"k.toml:1: config: unknown setting"}},
		"dotted key":            {"log.level = \"info\"\n", []string{"k.toml:1: log.level: unknown setting"}},
		"key given twice":       {"partitions = 4\nlisten = \":1\"\npartitions = 4\n", []string{"k.toml:3:", "partitions is already defined"}},
		"fraction for a number": {"partitions = 4.5\n", []string{"k.toml:1: partitions: \"4.5\" is not allowed"}},
		"number for a text":     {"listen = 6379\n", []string{"k.toml:1: listen: \"6379\" is not allowed, it must be HOST:PORT"}},
		"section":               {"[server]\npartitions = 4\n", []string{"k.toml:1: server: sections are not used; remove [server]"}},
		"array for a number":    {"partitions = [1]\n", []string{"k.toml:1: partitions: this value is not allowed"}},
		"table for a number":    {"partitions = {a=1}\n", []string{"k.toml:1: partitions: this value is not allowed"}},
		"array of numbers":      {"join = [1]\n", []string{"k.toml:1: join: this value is not allowed"}},
		"typo":                  {"partitons = 2\n", []string{"did you mean partitions?"}},
		"no unit in the key":    {"write-timeout = '2s'\n", []string{"did you mean write-timeout-ms?"}},
		"word order":            {"max-clients = 2\n", []string{"did you mean clients-max?"}},
		"typo in a value":       {"log-format = 'jsno'\n", []string{"did you mean json?"}},
		"two spellings":         {"maxclients = 2\nclients_max = 3\n", []string{"k.toml:2: clients_max: clients-max is already set (k.toml:1"}},
		"curly quotes":          {"node-name = “n1”\n", []string{"k.toml:1:13:", "straight quotes"}},
		"no-break space":        {"partitions =\u00a02\n", []string{"k.toml:1:13:", "unexpected character"}},
		"no quotes":             {"log-format = json\n", []string{"k.toml:1:14:", "quotes around text"}},
		"size without quotes":   {"\r\nmaxmemory = 1gb\r\n", []string{"k.toml:2:", "must be quoted"}},
		"CR alone":              {"# x\rpartitions = 4\r", []string{"k.toml:1:", "carriage return"}},
		"retired setting":       {"busy-poll = true\n", []string{"k.toml:1: busy-poll: unknown setting"}},
		"redis.conf":            {"maxclients 20\n", []string{"key = value"}},
		"thousands":             {"clients-max = 2.000\n", []string{"ambiguous"}},
		"variable":              {"data-dir = '$HOME/k'\n", []string{"variables are not expanded"}},
		"another user's home":   {"data-dir = '~ann/k'\n", []string{"only ~/ is expanded"}},
		"escape in a path":      {`data-dir = "data\new"`, []string{"control character"}},
		"host with a port":      {"advertise-host = 'h:7000'\n", []string{"advertise-peer-port"}},
		"missing secret file":   {"requirepass-file = 'none'\n", []string{"k.toml:1: requirepass-file: open none"}},
		"expect without join":   {"bootstrap-expect = 3\n", []string{"needs join"}},
		"empty join":            {"join = ''\n", []string{"join: \"\" is not allowed"}},
		"too small":             {"partitions = 0\n", []string{"k.toml:1: partitions: \"0\" is not allowed", "from 1 to 1024"}},
		"too large":             {"partitions = 1025\n", []string{"k.toml:1: partitions: \"1025\" is not allowed", "from 1 to 1024"}},
		"beyond 64 bits":        {"partitions = 99999999999999999999\n", []string{"k.toml:1:", "too large"}},
		"syntax":                {"partitions = 4\nlisten = \n", []string{"k.toml:2:10: "}},
		"not UTF-8":             {"# Gen\xe8ve\n", []string{"k.toml:1:", "invalid UTF-8"}},
		"unknown level":         {"log-level = \"loud\"\n", []string{`k.toml:1: log-level: "loud" is not allowed, it must be one of debug, info, warn, error`}},
		"long password":         {"requirepass = \"" + strings.Repeat("s", 513) + "\"\n", []string{"k.toml:1: requirepass: this value is not allowed"}},
		"TLS without files":     {"listen-tls = true\n", []string{"need tls-cert-file and tls-key-file"}},
		"clients without CA":    {"tls-auth-clients = \"yes\"\n", []string{"tls-auth-clients = \"yes\": needs tls-ca-cert-file"}},
		"small request":         {"request-bytes-max = 65536\n", []string{"request-bytes-max = 65536: must be at least 4206592", "value-bytes-max"}},
		"small queue":           {"queue-bytes-max = 1048576\n", []string{"queue-bytes-max = 1048576: must be at least request-bytes-max"}},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			_, err := Load(given(map[string]string{"config": "k.toml"}, nil, test.file))
			checkError(t, err, test.want)
		})
	}
}

// The error for an invalid flag or variable names its source.
func TestBadText(t *testing.T) {
	tests := map[string][]string{
		"partitions":       {"0", "x", "4.5", "4s", "1k", "1 2", "1e30", "-1", "9223372036854775808"},
		"write-timeout-ms": {"5x", "1MiB", "1m30", "1.0005s", "2d", "s"},
		"split-bytes":      {"1s", "1gb1mb", "0.5", "-1gb"},
		"listen":           {"6379", "localhost", "::1:6379:", "h:65536", "h:-1", "h:http"},
		"join":             {"6381", ",", " , ", ":1", "a:0", "a:1;b:1", "redis://a:1"},
		"node-name":        {"a b", "a/b", "ä", strings.Repeat("a", 64)},
		"pprof-remote":     {"2", "maybe"},
		"log-format":       {"xml"},
	}
	for key, texts := range tests {
		for _, text := range texts {
			s := Setting{Key: key}
			_, err := Load(given(map[string]string{key: text}, nil, ""))
			checkError(t, err, []string{"flag --" + key, "is not allowed, it must be"})
			_, err = Load(given(nil, []string{s.Env() + "=" + text}, ""))
			checkError(t, err, []string{"environment variable " + s.Env(), "is not allowed, it must be"})
		}
	}
}

// Load reports all invalid settings together.
func TestAllErrorsAtOnce(t *testing.T) {
	_, err := Load(given(map[string]string{"config": "k.toml", "partitions": "x"}, []string{"KAHUNA_LISTEN=y"}, "nonsense = 1\n"))
	checkError(t, err, []string{"flag --partitions", "environment variable KAHUNA_LISTEN", "k.toml:1: nonsense"})
	if !errors.Is(err, ErrUnknown) {
		t.Errorf("%v is not ErrUnknown", err)
	}
}

// No mistake hides another, so that one check before an upgrade names each setting to change.
func TestOneMistakeHidesNoOther(t *testing.T) {
	file := `request-timeout-ms = 3s
busy-poll = true
join = [
  "a:1",
]
maxmemory = 1gb
block-cache-bytes = 0
changes-recent-bytes = 0
tls-auth-clients = "yes"
tls-ca-cert-file = "ca.pem"
backup-encryption-key = "short"
`
	want := []string{"k.toml:1:", "k.toml:6:", "k.toml:2: busy-poll: unknown setting; remove it", "k.toml:7: block-cache-bytes: unknown setting; remove it",
		"k.toml:8: changes-recent-bytes: unknown setting; remove it", "no port uses TLS", "backup-encryption-key has 5 bytes", "KAHUNA_REQUIREPAS is unknown", "KAHUNA_LISTNE is unknown"}
	for _, lineEnd := range []string{"\n", "\r\n"} {
		from := given(map[string]string{"config": "k.toml"}, nil, strings.ReplaceAll(file, "\n", lineEnd))
		from.Unknown = []string{"KAHUNA_REQUIREPAS", "KAHUNA_LISTNE"}
		_, err := Load(from)
		checkError(t, err, want)
		if got := strings.Count(err.Error(), "\n") + 1; got != len(want) {
			t.Errorf("got %d errors, want %d:\n%v", got, len(want), err)
		}
	}
}

// The valid lines after an unclosed array are not reported, and neither is all of a file in another format.
func TestSyntaxErrorsAreBounded(t *testing.T) {
	for file, want := range map[string]int{
		"join = ['a:1',\npartitions = 4\nzone = 'a'\n":       1,
		"join = ['a:1',\r\npartitions = 4\r\nzone = 'a'\r\n": 1,
		strings.Repeat("port 6379\n", 1000):                  syntaxErrorsMax,
	} {
		_, err := Load(given(map[string]string{"config": "k.toml"}, nil, file))
		if err == nil || strings.Count(err.Error(), "\n")+1 != want {
			t.Errorf("%.40q: want %d errors, got %v", file, want, err)
		}
	}
}

func checkError(t *testing.T, err error, want []string) {
	t.Helper()
	if err == nil {
		t.Errorf("accepted; want an error with %q", want)
		return
	}
	for _, part := range want {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("got %q, want it to contain %q", err, part)
		}
	}
}

// No file causes a panic, and accepted values are within their bounds.
func FuzzFile(f *testing.F) {
	f.Add(example())
	f.Add([]byte("partitions = 4\n[a.b]\nc = [1, {d = 2}]\n\"x y\".z = '''q'''\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		c, err := Load(given(map[string]string{"config": "k.toml"}, nil, string(data)))
		if err != nil {
			return
		}
		if c.Partitions < 1 || c.Partitions > 1024 || c.Server.MaxRequestBytes < c.Commands.ValueBytes {
			t.Errorf("accepted %+v", c)
		}
	})
}
