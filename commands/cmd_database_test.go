package commands

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"kahuna/commands/command"
	"kahuna/commands/scripttest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
)

// Every command of the golden files and comparison scripts, and so of the table, must reply in
// database 5 as it does in database 0, and must write nothing outside it.
func TestCommandsStayInTheirDatabase(t *testing.T) {
	longtest.SkipIfShort(t)
	golden, _ := filepath.Glob("testdata/*.golden")
	scripts, _ := filepath.Glob("testdata/*.script")
	for _, path := range append(golden, scripts...) {
		data, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		zero, five := newPlayer(3), newPlayer(3)
		for _, line := range commandLines(string(data)) {
			for _, c := range five.clients {
				if c.s.info.db.Store(5); c.s.txn.multi != nil {
					c.s.txn.multi.db = 5
				}
			}
			want, got := zero.line(t, line), five.line(t, line)
			if got = strings.NewReplacer("db=5", "db=0", "[5 ", "[0 ", `db\r\n:5`, `db\r\n:0`).Replace(got); got != want && !strings.Contains(line, "INFO") {
				t.Errorf("%s: %s\n in database 5: %s in database 0: %s", path, line, got, want)
			}
		}
		for _, h := range five.rig.fake.state.rows {
			if space := h.name.Space; space <= op.SpaceHold && space != op.SpaceTxn && op.DatabaseOf(h.name.Key) != 5 {
				t.Errorf("%s wrote %q in name space %d outside database 5", path, h.name.Key, space)
			}
		}
	}
}

// commandLines returns the command lines of a golden file or script, without those that name a
// database or concern only the connection or the server.
func commandLines(text string) (lines []string) {
	table := command.NewTable(Rows())
	for line := range strings.SplitSeq(text, "\n") {
		if _, err := strconv.Unquote(strings.TrimPrefix(line, "3:")); err == nil || line == "----" {
			continue
		}
		words, err := scripttest.Words(strings.ToUpper(strings.TrimPrefix(line, "b: ")))
		if err != nil || len(words) == 0 || strings.ContainsAny(words[0][:min(len(words[0]), 1)], "#@") {
			continue
		}
		switch row := table.Find([]byte(words[0])); {
		case words[0] == "SELECT" || strings.Contains(line, "'select'") || words[0] == "MOVE" || slices.Contains(words, "DB"):
		case words[0] == "LEASE" && slices.Contains(words, "LIMIT"): // Its cursor holds a stored name.
		case words[0] != "ADVANCE" && (row == nil || !row.HasKeys && slices.Contains([]string{"connection", "server", "pubsub"}, row.Group)):
		case row != nil && row.Has("blocking") && row.HasKeys && row.Name != "lock":
			lines = append(lines, "MULTI", strings.TrimPrefix(line, "b: "), "EXEC") // It does not block there.
		default:
			lines = append(lines, line)
		}
	}
	return lines
}
