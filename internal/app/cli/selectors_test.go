package cli

import (
	"strings"
	"testing"

	"kahuna/internal/app/exit"
)

func TestEmptyValueSelectsNoDefault(t *testing.T) {
	s := startKV(t)
	s.output("kv set k v")
	expect := func(variable, line string, want int) {
		t.Helper()
		code, _, log := command([]string{"KAHUNA_LISTEN=" + s.addr, variable}, strings.Fields(line)...)
		if code != want || want == exit.Usage && !strings.Contains(log, " is empty; ") {
			t.Errorf("%s %s: exit %d, logged %q; want %d", variable, line, code, log, want)
		}
	}
	for _, line := range []string{"kv del k", "cli DEL k", "lock l true", "status", "ping", "ping --ready"} {
		for _, flag := range []string{"addr=", "addr=,", "db=", "user=", "config=", "password-file=", "tls-ca=", "tls-cert=", "tls-key="} {
			expect("", line+" --"+flag, exit.Usage)
		}
	}
	expect("", "ping --listen=", exit.Usage)
	expect("", "import --source-tls-ca= "+s.addr, exit.Usage)
	for _, variable := range []string{"KAHUNA_ADDR=", "KAHUNA_ADDR= ", "KAHUNA_DB=", "KAHUNA_USER="} {
		expect(variable, "kv del k", exit.Usage)
		expect(variable, "lock l -- true", exit.Usage)
	}

	s.output("cli ACL SETUSER app on >pw ~* +@all")
	expect("KAHUNA_ADDR=", "kv get k --addr "+s.addr, 0)
	expect("KAHUNA_ADDR=", "ping --listen "+s.addr, 0)
	expect("KAHUNA_DB=", "kv get k --db 0", 0)
	expect("KAHUNA_DB=", "kv get k --addr redis://"+s.addr+"/0", 0)
	expect("KAHUNA_USER=", "kv get k --addr redis://app:pw@"+s.addr, 0)
	expect("KAHUNA_PASSWORD=", "kv get k --password=", 0)
}

func TestMisspelledVariableSelectsNoDefault(t *testing.T) {
	s := startKV(t)
	s.output("kv set k v")
	for variable, flag := range map[string]string{
		"KAHUNA_ADRR": "--addr=" + s.addr, "KAHUNA_ADR": "--addr=" + s.addr, "KAHUNA_ADDRESS": "--addr=" + s.addr,
		"KAHUNA_DBS": "--db=0", "KAHUNA_USERNAME": "--user=default --password=any", "KAHUNA_USRE": "--user=default --password=any",
		"KAHUNA_ID": "", "KAHUNA_LEADER": "", "KAHUNA_DB_SERVICE_HOST": "", "KAHUNA_USER_GROUP": "",
	} {
		environ := []string{"KAHUNA_LISTEN=" + s.addr, variable + "=1"}
		code, _, log := command(environ, "kv", "get", "k")
		if refused := code == exit.Usage && strings.Contains(log, variable+" is unknown"); refused != (flag != "") {
			t.Errorf("%s: exit %d, logged %q", variable, code, log)
		}
		if code, _, log := command(environ, strings.Fields("kv get k "+flag)...); code != 0 {
			t.Errorf("%s with %q: exit %d, logged %q", variable, flag, code, log)
		}
	}
}
