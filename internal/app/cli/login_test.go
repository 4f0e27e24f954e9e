package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kahuna/client"
	"kahuna/internal/app/config"
	"kahuna/internal/app/exit"
)

func TestFailedLoginNamesTheFlag(t *testing.T) {
	addr := spawn(t, t.TempDir()).await("ready")["listen"].(string)
	env := []string{"KAHUNA_LISTEN=" + addr}
	expect := func(line string, wantCode int, want string) {
		t.Helper()
		if code, _, log := command(env, strings.Fields(line)...); code != wantCode || !strings.Contains(log, want) {
			t.Errorf("%s: exit %d, logged %q; want %d, %q", line, code, log, wantCode, want)
		}
	}
	expect("locks --password unneeded", exit.Refused, "leave out --password")
	expect("cli CONFIG SET requirepass secret", 0, "")
	for _, line := range []string{"locks", "kv get k", "kv set k v", "kv watch k", "seq next s", "backup -", "lock l -- true", "lease -- true",
		"status", "cli PING", "ping --ready --addr " + addr} {
		expect(line, exit.NoPermission, "NOAUTH Authentication required. (log in with --password-file or --password")
	}
	expect("import redis://"+addr, exit.NoPermission, "--source-password-file")
	expect("locks --password wrong", exit.NoPermission, "check --user, and --password-file")
	expect("ping --password wrong", exit.Unavailable, "check --user, and --password-file")

	env = append(env, "KAHUNA_REQUIREPASS_FILE=/run/secrets/password") // as in a node's container
	expect("locks", exit.NoPermission, "--password-file /run/secrets/password")
	expect("locks --addr "+addr, exit.NoPermission, "--password-file or --password")
}

func TestSettingsFileLogsIn(t *testing.T) {
	addr := spawn(t, t.TempDir()).await("ready")["listen"].(string)
	file := settingsFile(t, addr, "secret")
	expect := func(variable, line string, want int) {
		t.Helper()
		var env []string
		if variable != "" {
			env = []string{"KAHUNA_LISTEN=" + addr, "KAHUNA_CONFIG=" + variable}
		}
		if code, _, log := command(env, strings.Fields(line)...); code != want {
			t.Errorf("%s with %q: exit %d, logged %q; want %d", line, env, code, log, want)
		}
	}
	expect(file, "locks", 0) // The server would reject the password.
	expect(file+".missing", "locks", 0)
	expect("", "cli CONFIG SET requirepass secret --addr "+addr, 0)
	for _, line := range []string{"locks", "kv set k v", "seq next s", "backup -", "status", "cli PING"} {
		expect("", "--config "+file+" "+line, 0)
		expect(file, line, 0)
	}
	for _, line := range []string{"lock l -- no-such-program", "lease -- no-such-program"} { // They log in first.
		expect("", "--addr "+addr+" "+line, exit.NoPermission)
		expect("", "--config "+file+" "+line, exit.NotFound)
		expect(file, line, exit.NotFound)
	}
	expect("", "ping --ready --addr "+addr+" --config "+file, 0)
	expect("", "ping --config "+settingsFile(t, addr, "outdated"), 0)
	expect(file, "locks --addr "+addr, exit.NoPermission)
	expect(file+".missing", "locks", exit.NoPermission)

	// The test server stands in for the one at the default address, to which this test never connects.
	for listen, want := range map[string]string{addr: "secret", "127.0.0.1:1": ""} {
		app := program{environ: []string{"KAHUNA_CONFIG=" + settingsFile(t, listen, "secret")}}.app()
		app.Commands = append(app.Commands, callCommand("check", "", "", 0, 0, func(c *session) error {
			if got := c.Options.Addrs[0]; got != config.Default().Listen {
				t.Errorf("KAHUNA_CONFIG has changed the address to %s", got)
			}
			password := c.passwordOnDemand(client.Options{Addrs: []string{addr}})
			ctx, cancel := context.WithCancel(t.Context())
			first, _ := password(ctx)
			cancel() // The second call cannot ask the server.
			second, _ := password(ctx)
			if first != want || second != want {
				t.Errorf("with the file of %s, the passwords are %q and %q, want %q", listen, first, second, want)
			}
			return nil
		}))
		if err := app.Run([]string{"kahuna", "check"}); err != nil {
			t.Error(err)
		}
	}
}

func TestJobLogsInWithSettingsFile(t *testing.T) {
	addr := spawn(t, t.TempDir()).await("ready")["listen"].(string)
	expect := func(file, marker string, want int) {
		t.Helper()
		env := []string{"KAHUNA_ADDR=" + addr, "KAHUNA_CONFIG=" + file, marker}
		for _, line := range []string{"kv set k v", "seq next s", "locks", "cli PING", "status"} {
			if code, _, log := command(env, strings.Fields(line)...); code != want {
				t.Errorf("%s with %q: exit %d, logged %q; want %d", line, env, code, log, want)
			}
		}
	}
	file := settingsFile(t, addr, "secret")
	expect(file, "KAHUNA_LOCK_TOKEN=1", 0) // The server would reject the password.
	expect(file+".missing", "KAHUNA_LOCK_TOKEN=1", 0)
	command(nil, "cli", "CONFIG", "SET", "requirepass", "secret", "--addr", addr)
	expect(file, "KAHUNA_LOCK_TOKEN=1", 0)
	expect(file, "KAHUNA_LEASE_ID=1", 0)
	expect(file, "NO_JOB=1", exit.NoPermission)
	expect(settingsFile(t, "127.0.0.1:1", "secret"), "KAHUNA_LOCK_TOKEN=1", exit.NoPermission)
}

func settingsFile(t *testing.T, listen, password string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "kahuna.toml")
	if err := os.WriteFile(file, fmt.Appendf(nil, "listen = %q\nrequirepass = %q\n", listen, password), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestManPageKeepsTheServersConfigFlag(t *testing.T) {
	if page := manPage(program{}.app()); !strings.Contains(page, roff(config.ByKey()["config"].Help)) {
		t.Error("the manual page omits --config of kahuna server")
	}
}

func TestRefusedCertificateNamesTheFlag(t *testing.T) {
	for message, want := range map[string]bool{
		"remote error: tls: certificate required":          true,
		"remote error: tls: unknown certificate authority": true,
		"remote error: tls: internal error":                false,
		"tls: failed to verify certificate":                false,
	} {
		if err := new(invocation).hintLogin(errors.New(message)); strings.Contains(err.Error(), "--tls-cert") != want {
			t.Errorf("got %q, want a hint: %v", err, want)
		}
	}
}
