package commands

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"kahuna/commands/command"
	"kahuna/commands/scripttest"
	"kahuna/internal/base/testutil/steptest"
)

// TestReplies runs the golden files in testdata, which have the format of package steptest. The
// output is the raw replies as Go strings. Where RESP3 differs, its reply follows on a line that
// begins with "3:". The prefix "b: " sends a command from a second client, and "advance MS" moves
// the clock, which starts at 2025-06-01 and determines all tokens and times.
func TestReplies(t *testing.T) {
	steptest.Files(t, "testdata/*.golden", func(t *testing.T) steptest.Player {
		return bothProtocols{t, newPlayer(2), newPlayer(3)}
	})
}

// bothProtocols runs each command with RESP2 and with RESP3.
type bothProtocols struct {
	t          *testing.T
	two, three *player
}

func (b bothProtocols) State() string { return "" }

func (b bothProtocols) Run(line string) string {
	two, three := b.two.line(b.t, line), b.three.line(b.t, line)
	if two == three {
		return two
	}
	return two + "\n3:" + three
}

// player is a separate server with two clients that use one protocol version.
type player struct {
	rig     *fixture
	clients map[bool]*client
}

func newPlayer(proto int) *player {
	r := newFixture(command.Limits{})
	return &player{r, map[bool]*client{false: r.client(7, proto), true: r.client(8, proto)}}
}

func (p *player) line(t *testing.T, line string) string {
	if ms, ok := strings.CutPrefix(line, "advance "); ok {
		n, err := strconv.Atoi(ms)
		if err != nil {
			t.Fatal(err)
		}
		p.rig.clock = p.rig.clock.Add(time.Duration(n) * time.Millisecond)
		return ""
	}
	line, second := strings.CutPrefix(line, "b: ")
	reply := p.clients[second].do(t, line)
	if !wellFormed(reply, 1) {
		t.Errorf("%s: not one reply: %q", line, reply)
	}
	return strconv.Quote(reply)
}

// Every command appears in a golden file or a comparison script.
func TestGoldenCoversTable(t *testing.T) {
	seen := map[string]bool{}
	for _, pattern := range []string{"testdata/*.golden", "testdata/*.script"} {
		paths, _ := filepath.Glob(pattern)
		for _, path := range paths {
			data, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			lines := bufio.NewScanner(strings.NewReader(string(data)))
			for lines.Scan() {
				note(seen, lines.Text())
			}
		}
	}
	for _, row := range command.NewTable(Rows()).Rows {
		if !seen[row.Name] {
			t.Errorf("no script has %s", row.Name)
		}
		for i := range row.Sub {
			if name := row.Sub[i].FullName(); !seen[name] {
				t.Errorf("no script has %s", name)
			}
		}
	}
}

func note(seen map[string]bool, line string) {
	words, err := scripttest.Words(line)
	if err != nil || len(words) == 0 {
		return
	}
	if words[0] == "b:" || strings.HasPrefix(words[0], "@") {
		words = words[1:]
	}
	seen[strings.ToLower(words[0])] = true
	if len(words) > 1 {
		seen[strings.ToLower(fmt.Sprintf("%s|%s", words[0], words[1]))] = true
	}
}
