package cli

import (
	"flag"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urfave/cli/v2"

	"kahuna/internal/app/exit"
	"kahuna/internal/app/lockrun"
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

func TestDefaultsOfARegistration(t *testing.T) {
	for _, x := range []struct {
		args, environ string
		onLost        lockrun.OnLost
		drain         time.Duration
	}{
		{"", "", lockrun.Term, 0},
		{"--check true", "", lockrun.Register, lockrun.DrainDefault},
		{"--check true --id 7", "", lockrun.Term, lockrun.DrainDefault},
		{"--check true --on-lost term --drain 0", "", lockrun.Term, 0},
		{"--check true", "KAHUNA_LOCK_TOKEN=7", lockrun.Register, 0},
		{"--check true --drain 1s", "KAHUNA_LEASE_ID=7", lockrun.Register, time.Second},
	} {
		set := flag.NewFlagSet("lease", flag.PanicOnError)
		for _, f := range leaseCommand().Flags {
			f.Apply(set)
		}
		set.Parse(strings.Fields(x.args))
		o := lockrun.Options{OnLost: lockrun.Term}
		err := setRegistration(&invocation{Context: cli.NewContext(nil, set, nil), environ: []string{x.environ}}, &o, keyList{{Name: "k"}})
		if err != nil || o.OnLost != x.onLost || o.Drain != x.drain {
			t.Errorf("%s with %q: --on-lost %s and --drain %v; error %v", x.args, x.environ, o.OnLost, o.Drain, err)
		}
	}
}
