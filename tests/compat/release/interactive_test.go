package release

import (
	"fmt"
	"strings"
	"time"

	"kahuna/tests/framework/wire"
)

// writeInteractive logs, in database 8, the entries whose rules release 1.6.0 has changed: a fenced commit, a prewrite
// that conflicts, and a SET that replaces a large value.
func writeInteractive(s *server) {
	conn, err := wire.Dial(s.Listen, time.Minute)
	if err != nil {
		s.t.Fatal(err)
	}
	defer conn.Close()
	rival := &server{s.Server, s.t, conn}
	rival.must("SELECT 8")
	s.must("SELECT 8")
	token := s.must("LOCK fence nina 2592000000").Int
	for _, command := range []string{
		"SETRANGE replaced 5000 !", "SET replaced small",
		"BEGIN PESSIMISTIC", fmt.Sprint("KSET fenced v IFHELD fence ", token), "COMMIT",
		"BEGIN", "SET contended loser",
	} {
		s.must(command)
	}
	rival.must("SET contended winner")
	if got := s.do("COMMIT").Err(); !strings.HasPrefix(got, "CONFLICT") {
		s.t.Fatalf("COMMIT returned the error %q, want CONFLICT", got)
	}
	s.must("SELECT 0")
}

// writeAsserted logs, in database 9, transactions with the LOCKASSERT of release 1.7.0.
func writeAsserted(s *server) {
	s.must("SELECT 9")
	assert := fmt.Sprint("LOCKASSERT {a}fence ", s.must("LOCK {a}fence olga 2592000000").Int)
	for _, command := range []string{
		"MULTI", assert, "SET {a}asserted queued", "EXEC",
		"BEGIN", assert, "SET {b}asserted interactive", "COMMIT",
		"MULTI", "SET {a}refused v", "LOCKASSERT {a}fence 1",
	} {
		s.must(command)
	}
	if got := s.do("EXEC").Err(); !strings.HasPrefix(got, "NOTHELD") {
		s.t.Fatalf("EXEC returned the error %q, want NOTHELD", got)
	}
	s.must("SELECT 0")
}
