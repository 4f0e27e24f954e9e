package daemon

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"kahuna/commands"
	"kahuna/commands/command"
	"kahuna/commands/scripttest"
	"kahuna/internal/app/config"
	"kahuna/internal/base/testutil/longtest"
)

// goldenStep is a command of a golden file of package commands.
type goldenStep struct {
	scripttest.Step
	client int
	// reply is that of the file. Its timestamps are the ones that later commands use.
	reply string
}

// idleTimeCommands depend on how many milliseconds the earlier commands have taken.
var idleTimeCommands = []string{"XPENDING", "XCLAIM", "XAUTOCLAIM", "XINFO"}

// loadGolden returns the data commands of a golden file.
func loadGolden(t *testing.T, name string) (steps []goldenStep) {
	text, err := os.ReadFile("../../../commands/testdata/" + name + ".golden")
	if err != nil {
		t.Fatal(err)
	}
	table := command.NewTable(commands.Rows())
	for _, block := range strings.Split(string(text), "\nrun\n")[1:] {
		input, output, _ := strings.Cut(block, "\n----\n")
		replies := slices.DeleteFunc(strings.Split(output, "\n"), func(line string) bool { return !strings.HasPrefix(line, `"`) })
		lines := slices.DeleteFunc(strings.Split(input, "\n"), func(line string) bool { return strings.HasPrefix(line, "advance ") })
		for i, line := range lines {
			s := goldenStep{reply: replies[i]}
			if rest, second := strings.CutPrefix(line, "b: "); second {
				line, s.client = rest, 1
			}
			s.Args, err = scripttest.Words(line)
			if err != nil {
				t.Fatal(err)
			}
			if isDataCommand(table.Find([]byte(s.Args[0]))) && !slices.Contains(idleTimeCommands, strings.ToUpper(s.Args[0])) {
				steps = append(steps, s)
			}
		}
	}
	return steps
}

// timestamps matches a timestamp, a Unix time in milliseconds or a generated stream ID. A 64-bit limit is longer.
var timestamps = regexp.MustCompile(`\b\d{12,15}(-\d+)?\b`)

// playGolden sends the steps in pipelines, and returns the replies. It replaces each timestamp of the file by the one
// that the server has returned in its place, so a command that has one begins a pipeline. A BEGIN that fails ends one,
// because the server refuses the commands behind it.
func playGolden(s *simulated, node int, steps []goldenStep, length func() int) (replies []string) {
	clients := []*pipeClient{s.dial(node), s.dial(node)}
	defer clients[0].Close()
	defer clients[1].Close()
	actual := map[string]string{}
	for len(replies) < len(steps) {
		rest, limit := steps[len(replies):], length()
		var pipeline []scripttest.Step
		for i, step := range rest {
			if i > 0 && (i == limit || step.client != rest[0].client || slices.ContainsFunc(step.Args, timestamps.MatchString)) {
				break
			}
			step.Args = slices.Clone(step.Args)
			for k, arg := range step.Args {
				if known, ok := actual[arg]; ok {
					step.Args[k] = known
				}
			}
			pipeline = append(pipeline, step.Step)
			if strings.EqualFold(step.Args[0], "BEGIN") && strings.HasPrefix(step.reply, `"-`) {
				break
			}
		}
		for i, reply := range clients[rest[0].client].play(pipeline, func() int { return limit }) {
			written, _ := strconv.Unquote(rest[i].reply)
			if want, got := timestamps.FindAllString(written, -1), timestamps.FindAllString(reply, -1); len(want) == len(got) {
				for k := range want {
					if _, ok := actual[want[k]]; !ok {
						actual[want[k]] = got[k]
					}
				}
			}
			replies = append(replies, reply)
		}
	}
	return replies
}

var (
	ttlField = regexp.MustCompile(`ttl-ms\r\n:\d+`)
	ttlReply = regexp.MustCompile(`^:[1-9]\d*`)
)

// timeless returns a reply without the timestamps and the remaining times, which differ between runs.
func (s *goldenStep) timeless(reply string) string {
	if strings.Contains(strings.ToUpper(strings.Join(s.Args, " ")), "TTL") {
		reply = ttlReply.ReplaceAllString(reply, ":TTL")
	}
	return timestamps.ReplaceAllString(ttlField.ReplaceAllString(reply, "ttl-ms"), "TIME")
}

// differences describes the steps whose replies differ.
func differences(steps []goldenStep, want, got []string) (all []string) {
	for i, step := range steps {
		if w, g := step.timeless(want[i]), step.timeless(got[i]); w != g {
			all = append(all, fmt.Sprintf("%q\n  want %.300q\n  got  %.300q", step.Args, w, g))
		}
	}
	return all
}

// playAlone returns the replies to single commands on one partition.
func playAlone(t *testing.T, steps []goldenStep) (replies []string) {
	simulate(t, config.Default(), 1, func(s *simulated) { replies = playGolden(s, 0, steps, func() int { return 1 }) })
	return replies
}

// The golden files have Kahuna's own commands, several clients, and the options that Redis lacks.
func TestGoldenRepliesDoNotDependOnHints(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	for _, name := range strings.Fields("begin collections hashes keys leases locks operators scripting sequences streams transactions wholevalues") {
		t.Run(name, func(t *testing.T) {
			steps := loadGolden(t, name)
			want := playAlone(t, steps)
			withRandomHints(t, func(s *simulated, below func(int) int) {
				got := playGolden(s, below(3), steps, func() int { return 1 + below(24) })
				for _, d := range differences(steps, want, got) {
					s.t.Error(d)
				}
			})
		})
	}
}

// A commit path that repeats or loses a write, but acknowledges it, must change a later reply.
func TestGoldenRepliesShowAWrongCommit(t *testing.T) {
	longtest.SkipIfShort(t)
	steps := loadGolden(t, "keys")
	want := playAlone(t, steps)
	at := slices.IndexFunc(steps, func(s goldenStep) bool { return s.Args[0] == "KSET" })
	repeated := slices.Delete(playAlone(t, slices.Insert(slices.Clone(steps), at, steps[at])), at+1, at+2)
	lost := slices.Insert(playAlone(t, slices.Delete(slices.Clone(steps), at, at+1)), at, want[at])
	for fault, got := range map[string][]string{"repeated": repeated, "lost": lost} {
		if len(differences(steps, want, got)) == 0 {
			t.Errorf("no reply shows that %q was %s", steps[at].Args, fault)
		}
	}
}
