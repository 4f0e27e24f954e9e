package commands

import (
	"strings"
	"testing"

	"kahuna/commands/command"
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
