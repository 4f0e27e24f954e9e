package cli

import (
	"errors"
	"strings"
	"testing"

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
		expect(line, exit.NoPermission, "log in with --password-file or --password")
	}
	expect("import redis://"+addr, exit.NoPermission, "--source-password-file")
	expect("locks --password wrong", exit.NoPermission, "check --user, and --password-file")
	expect("ping --password wrong", exit.Unavailable, "check --user, and --password-file")

	env = append(env, "KAHUNA_REQUIREPASS_FILE=/run/secrets/password") // as in a node's container
	expect("locks", exit.NoPermission, "--password-file /run/secrets/password")
	expect("locks --addr "+addr, exit.NoPermission, "--password-file or --password")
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
