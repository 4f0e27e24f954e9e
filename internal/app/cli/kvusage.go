package cli

import (
	"bufio"
	"fmt"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/urfave/cli/v2"

	"kahuna/internal/app/keytree"
)

func kvUsageCommand() *cli.Command {
	return callCommand("du", "[PREFIX]", "estimate the keys, live bytes and bytes of history of each folder below a prefix, largest first", 0, 1, kvUsage,
		&cli.StringFlag{Name: "separators", Value: "/:", Usage: "the `CHARACTERS` that end the name of a folder"})
}

func kvUsage(c *session) error {
	prefix := strings.Join(c.args, "")
	folders, err := keytree.Measure(prefix, c.String("separators"), func(command []string) (keytree.UsagePage, error) {
		next, rows, err := c.page(command...)
		page := keytree.UsagePage{Next: next.Text, Last: next.Nil()}
		for _, row := range rows {
			page.Rows = append(page.Rows, keytree.Usage{Name: row.Parts[0].Text, Keys: row.Parts[1].Int, LiveBytes: row.Parts[2].Int, HistoryBytes: row.Parts[3].Int})
		}
		return page, err
	})
	if err != nil {
		return err
	}
	direct, out, escape := c.out, bufio.NewWriter(c.out), escaperFor(c.out)
	c.out = out
	defer func() { c.out = direct }()
	const columns = "%12s %10s %10s  %s"
	if !c.Bool("json") {
		fmt.Fprintf(out, "These are estimates for one replica, before compression.\n"+columns+"\n", "KEYS", "LIVE", "HISTORY", "FOLDER") // Flush reports an error.
	}
	for _, f := range folders {
		name := escape.key(f.Name)
		switch {
		case f.Rest:
			name = "(the smaller folders)"
		case f.Name == prefix:
			name = strings.TrimSpace(name + " (keys in no folder)")
		}
		object := map[string]any{"folder": f.Name, "keys": f.Keys, "live_bytes": f.LiveBytes, "history_bytes": f.HistoryBytes, "estimate": true}
		if f.Rest {
			object["folder"] = nil
		}
		line := fmt.Sprintf(columns, humanize.Comma(f.Keys), humanize.IBytes(uint64(f.LiveBytes)), humanize.IBytes(uint64(f.HistoryBytes)), name)
		if err := c.print(line, object); err != nil {
			return err
		}
	}
	return out.Flush()
}
