package commands

import (
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"kahuna/commands/command"
)

func TestRefusedUserIsLoggedOnceAMinute(t *testing.T) {
	var log strings.Builder
	f := newFixture(command.Limits{})
	f.log = zerolog.New(&log)
	admin, id := f.client(1, 2), int64(1)
	logIn := func(user, want string) {
		t.Helper()
		log.Reset()
		id++
		f.client(id, 2).do(t, "AUTH "+user+" pw")
		if got := log.String(); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("a login of %s logged %q, want %q", user, got, want)
		}
	}
	for _, user := range []string{"billing", "reports"} {
		admin.do(t, "ACL SETUSER "+user+" on >pw +@all")
		admin.do(t, "ACL SETLIMIT "+user+" CLIENTS 1")
		logIn(user, "")
		logIn(user, `"user":"`+user+`","limit":1,"refused":1,`)
	}
	f.clock = f.clock.Add(time.Minute - 1)
	logIn("billing", "")
	f.clock = f.clock.Add(1)
	logIn("billing", `"refused":3,`)
}
