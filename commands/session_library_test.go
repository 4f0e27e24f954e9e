package commands

import (
	"strings"
	"testing"

	"kahuna/commands/command"
	"kahuna/internal/redis/resp"
)

func TestOwnClientsNameThemselvesWithoutPermission(t *testing.T) {
	c := newFixture(command.Limits{}).client(1, 2)
	c.do(t, "ACL SETUSER narrow on >secret ~* +get")
	c.do(t, "AUTH narrow secret")
	for args, want := range map[string]string{
		"LIB-NAME kahuna-go": "+OK", "lib-name redis-py(kahuna)": "+OK", "LIB-NAME redis-py": "-NOPERM", "LIB-VER kahuna-go": "-NOPERM",
	} {
		if got := c.do(t, "CLIENT SETINFO "+args); !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %q, want %s", args, got, want)
		}
	}
}

func TestOnlyOwnClientsExpectARefusalAtStop(t *testing.T) {
	for lines, want := range map[string]bool{
		"CLIENT SETINFO LIB-NAME kahuna-go":        true,
		"CLIENT SETINFO LIB-NAME redis-py(kahuna)": true,
		"HELLO 2 REPLYTIME":                        true,
		"CLIENT SETINFO LIB-NAME redis-py":         false,
		"HELLO 2":                                  false,
		"HELLO 3 REPLYTIME;CLIENT TRACKING ON":     false,
		"HELLO 2 REPLYTIME;MONITOR":                false,
	} {
		c := newFixture(command.Limits{}).client(1, 2)
		c.s.Conn.Push = func(func(*resp.Writer)) {}
		for line := range strings.SplitSeq(lines, ";") {
			c.do(t, line)
		}
		if got := c.s.ExpectsRefusalAtStop(); got != want {
			t.Errorf("after %s: %t", lines, got)
		}
	}
}
