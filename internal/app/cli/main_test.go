package cli

import (
	"bytes"
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"kahuna/internal/app/config"
	"kahuna/internal/app/daemon"
	"kahuna/internal/app/lockrun"
)

// asProgram names the environment variable that makes the test binary run as kahuna, so that tests
// can start it as a separate process.
const asProgram = "TEST_AS_PROGRAM"

// hangs names the environment variable that keeps the test server from finishing its shutdown.
const hangs = "TEST_HANGS"

func serveAndHang(ctx context.Context, cfg *config.Config, log daemon.Logger, reloads <-chan *config.Config) error {
	err := daemon.Run(ctx, cfg, log, reloads)
	if os.Getenv(hangs) != "" {
		time.Sleep(testTimeout)
	}
	return err
}

func TestMain(m *testing.M) {
	if lockrun.IsGuardian() {
		os.Exit(lockrun.Guard())
	}
	if os.Getenv(asProgram) != "" {
		p := program{out: os.Stdout, log: os.Stderr, environ: os.Environ(), serve: serveAndHang, exit: os.Exit}
		os.Exit(p.run(context.Background(), os.Args))
	}
	os.Exit(m.Run())
}

// command runs a command line in this process and returns its exit code and output. Its callers must not
// run in parallel, because urfave/cli writes to its global help flag and help command.
func command(environ []string, args ...string) (code int, out, log string) {
	var o, l bytes.Buffer
	p := program{out: &o, log: &l, environ: environ, serve: daemon.Run, exit: func(int) { panic("exit") }}
	code = p.run(context.Background(), append([]string{"kahuna"}, args...))
	return code, o.String(), l.String()
}

func TestCommandLine(t *testing.T) {
	tests := map[string]struct {
		args []string
		env  []string
		code int
		out  string
		log  string
	}{
		"no command":              {nil, nil, 0, "server", ""},
		"help":                    {[]string{"help"}, nil, 0, "ping", ""},
		"help of server":          {[]string{"server", "--help"}, nil, 0, "--bootstrap-expect", ""},
		"all help of server":      {[]string{"server", "--help-all"}, nil, 0, "$KAHUNA_SENTINEL_LISTEN", ""},
		"version":                 {[]string{"version"}, nil, 0, "kahuna ", ""},
		"version, more":           {[]string{"version", "x"}, nil, 64, "", `unexpected argument "x"`},
		"no such command":         {[]string{"sevrer"}, nil, 64, "", `unknown command "sevrer"`},
		"half a command":          {[]string{"seq"}, nil, 64, "", "missing subcommand; see kahuna seq --help"},
		"value or flag":           {[]string{"kv", "set", "n", "-5"}, nil, 64, "", "put -- before a value that begins with a dash"},
		"help of a group":         {[]string{"kv", "--help"}, nil, 0, "watch", ""},
		"no such flag":            {[]string{"server", "--datadir", "x"}, nil, 64, "", "-datadir"},
		"server, more":            {[]string{"server", "x"}, nil, 64, "", `unexpected argument "x"`},
		"bad flag":                {[]string{"server", "--partitions", "0"}, nil, 78, "", "flag --partitions: \"0\" is not allowed"},
		"bad variable":            {[]string{"server"}, []string{"KAHUNA_PARTITIONS=0"}, 78, "", "environment variable KAHUNA_PARTITIONS"},
		"no such file":            {[]string{"server", "--config", "/nonexistent.toml"}, nil, 78, "", "/nonexistent.toml"},
		"flag typo":               {[]string{"server", "--datadir", "x"}, nil, 64, "", "did you mean --data-dir?"},
		"command typo":            {[]string{"kv", "wacth"}, nil, 64, "", "did you mean watch?"},
		"flag forms":              {[]string{"server", "--Protected_Mode", "no", "--pprof-remote=YES", "--MAXCLIENTS", "x"}, nil, 78, "", `flag --clients-max: "x"`},
		"flags first":             {[]string{"--addr", "redis://h/x", "kv", "get", "k"}, nil, 64, "", "not a database number"},
		"bad time":                {[]string{"kv", "get", "k", "--as-of", "5m"}, nil, 64, "", "a time ago (-5m)"},
		"help or value":           {[]string{"kv", "set", "n", "-h"}, nil, 64, "kahuna kv set", "put -- before a value such as -h"},
		"help of a command":       {[]string{"kv", "set", "-h"}, nil, 0, "kahuna kv set", ""},
		"misspelled secret":       {[]string{"server", "--data-dir", t.TempDir()}, []string{"KAHUNA_REQUIREPAS=p"}, 78, "", "did you mean KAHUNA_REQUIREPASS?"},
		"misspelled limit":        {[]string{"server", "--check"}, []string{"KAHUNA_LOCK_WAITER_MAX=1"}, 78, "", "did you mean KAHUNA_LOCK_WAITERS_MAX?"},
		"misspelled in a restore": {[]string{"backup", "verify", "none"}, []string{"KAHUNA_DATADIR=d"}, 78, "", "did you mean KAHUNA_DATA_DIR?"},
		"variables of a job": {[]string{"server", "--check", "--data-dir", t.TempDir()}, []string{"KAHUNA_LOCK_NAME=l", "KAHUNA_LOCK_TOKEN=1", "KAHUNA_LOCK_OWNER=o",
			"KAHUNA_LOCK_TTL_MS=1", "KAHUNA_LOCK_HOLDS=h", "KAHUNA_LEASE_ID=1", "KAHUNA_LEASE_TTL_MS=1", "KAHUNA_ADDR=", "KAHUNA_PASSWORD=p", "KAHUNA_PASSWORD_FILE=f",
			"KAHUNA_TLS=1", "KAHUNA_TLS_CERT=c", "KAHUNA_TLS_KEY=k", "KAHUNA_SOURCE_TLS_CERT=c"}, 0, "valid", ""},
		"emptied secret":           {[]string{"server", "--requirepass", ""}, []string{"KAHUNA_REQUIREPASS=p"}, 78, "", "would turn off the secret"},
		"certificates without TLS": {[]string{"server", "--tls-auth-clients", "yes", "--tls-ca-cert-file", "ca"}, nil, 78, "", "no port uses TLS"},
		"bad port":                 {[]string{"server", "--listen", "6379"}, nil, 78, "", "HOST:PORT"},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			code, out, log := command(test.env, test.args...)
			if code != test.code || !strings.Contains(out, test.out) || !strings.Contains(log, test.log) {
				t.Errorf("exit %d, printed %q, logged %q; want %d, %q, %q", code, out, log, test.code, test.out, test.log)
			}
		})
	}
}
