package cli

import (
	"slices"
	"strings"
	"testing"

	"kahuna/internal/app/exit"
)

func TestCheckFlags(t *testing.T) {
	addr := stubNode{reply: "-ERR refused"}.listen(t, func(bool) {})
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"--drain", "1s"}, "need at least one --key"},
		{[]string{"--on-lost", "register"}, "need at least one --key"},
		{[]string{"--key", "k=v", "--drain", "-1s"}, "--drain must not be negative"},
		{[]string{"--key", "k=v", "--id", "7", "--on-lost", "register"}, "cannot be used together"},
		{[]string{"--on-lost", "retry"}, "--on-lost must be term, kill, continue or register"},
		{[]string{"--check", "true"}, "--check needs at least one --key"},
		{[]string{"--key", "k=v", "--check", ""}, "--check is empty"},
		{[]string{"--key", "k=v", "--check", " "}, "--check is empty"},
		{[]string{"--key", "k=v", "--check-interval", "1s"}, "need --check"},
		{[]string{"--key", "k=v", "--check-timeout", "1s"}, "need --check"},
		{[]string{"--key", "k=v", "--check", "true", "--check-interval", "0"}, "--check-interval must be positive, not 0s"},
		{[]string{"--key", "k=v", "--check", "true", "--check-timeout", "-1s"}, "--check-timeout must be positive, not -1s"},
	} {
		code, _, log := command(nil, slices.Concat([]string{"lease", "--addr", addr}, c.args, []string{"--", "true"})...)
		if code != exit.Usage || !strings.Contains(log, c.want) {
			t.Errorf("%q: exit %d, logged %q, want %q", c.args, code, log, c.want)
		}
	}
}
