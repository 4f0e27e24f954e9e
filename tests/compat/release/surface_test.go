package release

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"kahuna/tests/framework/wire"
)

// TestSurface checks that everything a program could use in the last release still exists. The current
// build may have more.
func TestSurface(t *testing.T) {
	s := start(t, t.TempDir())
	facts := slices.Concat(flagFacts(t), shellFacts(t, s), commandFacts(s), fieldFacts(s), statusFacts(t, s), httpFacts(t, s))
	slices.Sort(facts)
	facts = slices.Compact(facts)
	file := "testdata/" + releases[len(releases)-1] + "/surface.txt"
	if *record != "" {
		writeLines(t, file, facts)
	}
	released := readLines(t, file)
	if len(released) < 1000 {
		t.Fatalf("%s has only %d lines", file, len(released))
	}
	if gone := missing(released, facts); !slices.Equal(gone, removed) {
		t.Errorf("no longer true:\n%s\nwant only:\n%s", strings.Join(gone, "\n"), strings.Join(removed, "\n"))
	}
}

// removed has the facts of the last release whose removal the changelog announces.
var removed []string

// missing returns the released facts that are not in the sorted list current. A command with a fixed
// number of arguments may gain optional ones, which makes its arity negative.
func missing(released, current []string) []string {
	return slices.DeleteFunc(slices.Clone(released), func(fact string) bool {
		_, found := slices.BinarySearch(current, fact)
		_, widened := slices.BinarySearch(current, strings.Replace(fact, " arity ", " arity -", 1))
		return found || widened
	})
}

func TestMissingDetectsRemovals(t *testing.T) {
	got := missing([]string{"command a arity 2", "command b arity -2", "command c arity 2", "flag a", "flag b", "route /x 200"},
		[]string{"command a arity -2", "command b arity 2", "command c arity -3", "flag a", "flag c", "route /x 404"})
	if want := []string{"command b arity -2", "command c arity 2", "flag b", "route /x 200"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func flagFacts(t *testing.T) (facts []string) {
	flags := regexp.MustCompile(`(?m)^   (--?[a-zA-Z][a-z-]*)|\[\$(KAHUNA_[A-Z_]+)`)
	for _, command := range []string{
		"server", "lock", "ping", "restore", "demo", "kv get", "kv set", "kv del", "kv watch",
		"seq next", "seq get", "seq create", "kv list", "locks", "lease", "status", "backup", "backup verify", "recover", "import", "rollout", "seq alter",
		"cli", "kv export", "kv import",
	} {
		_, help := run(t, append(strings.Fields(command), "--help")...)
		if strings.Contains(help, "--help-all") {
			_, help = run(t, command, "--help-all")
		}
		for _, m := range flags.FindAllStringSubmatch(help, -1) {
			if name := m[1] + m[2]; name != "--help" {
				facts = append(facts, "flag "+command+" "+name)
			}
		}
	}
	return facts
}

// shellFacts records the exit code and output of subcommands.
func shellFacts(t *testing.T, s *server) (facts []string) {
	s.must("LOCK held other 600000")
	timestamps := regexp.MustCompile(`\d{13,}`)
	for _, line := range []string{
		"ping ADDR", "kv set k v ADDR", "kv get k ADDR", "kv get k --json ADDR", "kv get absent ADDR",
		"kv get absent --json ADDR", "kv set k w --if-rev 9 ADDR", "kv set k w --if-rev 1 --json ADDR",
		"kv watch k --since -60000 --count 2 ADDR", "kv watch k --since -60000 --count 1 --json ADDR",
		"kv del k ADDR", "kv del k ADDR", "seq create s --start 5 ADDR", "seq create s --start 6 ADDR",
		"seq next s ADDR", "seq next s --count 3 --idem a --json ADDR", "seq get s ADDR",
		"lock free ADDR -- true", "lock free ADDR -- false", "lock held ADDR -- true",
		"lock held -E 9 ADDR -- true", "lock free ADDR -- /nonexistent", "lock free ADDR -- /dev/null",
		"kv get k --user unknown --password x ADDR", "kv get", "nonsense", "server --partitions 0",
		"kv set dir/a 1 ADDR", "kv list dir/ ADDR", "kv list dir/ --json ADDR", "kv get dir/a --db 1 ADDR", "locks absent ADDR",
		"lease --key a=b ADDR -- true", "lease --key a=b ADDR -- false", "backup verify /nonexistent", "import",
		"kv set old/a 1 ADDR", "kv del --prefix old/ ADDR", "kv del --prefix absent/ ADDR",
		"seq create padded --start 010 ADDR", "seq next padded ADDR", "lock free --spread ADDR -- true", "lease --key a=b --spread ADDR -- true",
		"kv del --prefix dir/ --dry-run ADDR", "kv import /nonexistent ADDR",
	} {
		code, out := run(t, strings.Fields(strings.ReplaceAll(line, "ADDR", "--addr "+s.Listen))...)
		facts = append(facts, fmt.Sprintf("shell %s: exit %d, %q", line, code, timestamps.ReplaceAllString(out, "T")))
	}
	return facts
}

// commandFacts records each command's arity, key positions and option tokens.
func commandFacts(s *server) (facts []string) {
	var commands func([]*wire.Reply)
	commands = func(all []*wire.Reply) {
		for _, c := range all {
			p := c.Parts
			facts = append(facts, fmt.Sprintf("command %s arity %d keys %d %d %d", p[0].Text, p[1].Int, p[3].Int, p[4].Int, p[5].Int))
			commands(p[9].Parts)
		}
	}
	commands(s.must("COMMAND").Parts)
	var tokens func(string, *wire.Reply)
	tokens = func(command string, r *wire.Reply) {
		for i, part := range r.Parts {
			if part.Text == "token" && i%2 == 0 {
				facts = append(facts, "option "+command+" "+r.Parts[i+1].Text)
			}
			tokens(command, part)
		}
	}
	for docs := range slices.Chunk(s.must("COMMAND DOCS").Parts, 2) {
		tokens(docs[0].Text, docs[1])
	}
	return facts
}

// fieldFacts records the settings and the field names of status replies.
func fieldFacts(s *server) (facts []string) {
	for _, command := range []string{"INFO everything", "CLUSTER INFO"} {
		for _, m := range regexp.MustCompile(`(?m)^([a-z][a-z0-9_]*):`).FindAllStringSubmatch(s.must(command).Text, -1) {
			if !strings.HasPrefix(m[1], "cmdstat_") && !strings.HasPrefix(m[1], "latency_percentiles_") {
				facts = append(facts, "field "+command+" "+m[1])
			}
		}
	}
	for _, command := range []string{"CONFIG GET *", "HELLO", "HELLO 2 REPLYTIME", "NODE INFO n1", "PARTITION INFO 1", "NODE LIST", "PARTITION LIST", "BACKUP STATUS"} {
		r := s.must(command)
		if strings.HasSuffix(command, "LIST") {
			r = r.Parts[0]
		}
		for pair := range slices.Chunk(r.Parts, 2) {
			facts = append(facts, "field "+command+" "+pair[0].Text)
		}
	}
	s.must("KWATCH OPEN") // Only a connection with a watch set has the field kwatch.
	for field := range strings.FieldsSeq(s.must("CLIENT INFO").Text) {
		name, _, _ := strings.Cut(field, "=")
		facts = append(facts, "field CLIENT INFO "+name)
	}
	return facts
}

// statusFacts records the fields of a node in the JSON of kahuna status.
func statusFacts(t *testing.T, s *server) (facts []string) {
	_, out := run(t, "status", "--json", "--addr", s.Listen)
	var report struct{ Nodes []map[string]any }
	if err := json.Unmarshal([]byte(out), &report); err != nil || len(report.Nodes) != 1 {
		t.Fatalf("status printed %q, want a report with one node: %v", out, err)
	}
	// The report has these fields only on some machines, or at some times.
	optional := []string{"clock_offset_ms", "mappings", "mappings_max", "slow_disk", "stalled", "sync_ms"}
	for name := range report.Nodes[0] {
		if !slices.Contains(optional, name) {
			facts = append(facts, "field status node "+name)
		}
	}
	return facts
}

func httpFacts(t *testing.T, s *server) (facts []string) {
	metric := regexp.MustCompile(`(?m)^# TYPE (kahuna_.*)$|^(kahuna_\w+\{.*\}) `)
	values := regexp.MustCompile(`="[^"]*"`)
	for _, path := range []string{"/livez", "/readyz", "/metrics", "/debug/pprof/", "/ui/"} {
		status, body, err := s.Get(path)
		if err != nil {
			t.Fatal(err)
		}
		facts = append(facts, fmt.Sprint("route ", path, " ", status))
		for _, m := range metric.FindAllStringSubmatch(body, -1) {
			facts = append(facts, "metric "+m[1]+values.ReplaceAllString(m[2], ""))
		}
	}
	return facts
}
