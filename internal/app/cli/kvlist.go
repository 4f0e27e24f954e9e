package cli

import (
	"bufio"
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"kahuna/client"
	"kahuna/internal/app/config"
	"kahuna/internal/app/keytree"
	"kahuna/internal/app/remote"
	"kahuna/internal/op"
)

// listPageKeys is the size of a page of kv list.
const listPageKeys = 1000

func kvListCommand() *cli.Command {
	return callCommand("list", "[PREFIX]", "print the keys with a prefix and their values, in order, from one snapshot", 0, 1, kvList,
		&cli.StringFlag{Name: "as-of", Usage: "read as of this time: " + config.TimeForms, DefaultText: "now"},
		&cli.StringFlag{Name: "separator", Usage: "list one level: print the keys that contain this `TEXT` after PREFIX as folders, each once", DefaultText: "none"},
		&cli.BoolFlag{Name: "keys-only", Usage: "do not print values"})
}

func kvList(c *session) error {
	if c.IsSet("separator") && c.String("separator") == "" {
		return usage(errors.New("--separator must not be empty; without it, all keys are listed"))
	}
	at, err := fixedTime(c, "as-of")
	if err != nil {
		return err
	}
	return listPrefix(c, c.out, strings.Join(c.args, ""), at, func(*client.Reply) {})
}

// listPrefix writes the output of kv list for a prefix and a time to w. Without --separator, it passes each entry to printed.
func listPrefix(c *session, w io.Writer, prefix, at string, printed func(entry *client.Reply)) error {
	direct, out, escape := c.out, bufio.NewWriter(w), escaperFor(w)
	c.out = out
	defer func() { c.out = direct }()
	if c.IsSet("separator") {
		return printLevel(c, out, escape, prefix, at)
	}
	call := []string{"KPREFIX", prefix, "ASOF", at, "LIMIT", strconv.Itoa(listPageKeys)}
	call = c.appendOption(call, "KEYSONLY", "keys-only")
	return printPages(c, out, call, func(entry *client.Reply) error {
		err := printEntry(c, escape, entry)
		if err == nil {
			printed(entry)
		}
		return err
	})
}

// printLevel prints the keys and folders directly below a prefix, and flushes out after each page.
func printLevel(c *session, out *bufio.Writer, escape escaper, prefix, at string) error {
	listNames := func(command []string) (names []string, more bool, err error) {
		next, entries, err := c.page(append(command, "ASOF", at)...)
		return texts(&client.Reply{Kind: '*', Parts: entries}), !next.Nil(), err
	}
	for level := (keytree.Level{Prefix: prefix, Separators: []string{c.String("separator")}}); !level.Done; {
		entries, err := level.Next(listPageKeys, listNames)
		for err == nil && len(entries) > 0 {
			entries, err = printLeading(c, escape, prefix, at, entries)
		}
		if err == nil {
			err = out.Flush()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// printLeading prints at least the first entry of a level, and returns those that remain. It reads the values of
// adjacent keys in one request, which transfers none from a folder.
func printLeading(c *session, escape escaper, prefix, at string, entries []keytree.Entry) ([]keytree.Entry, error) {
	first := entries[0]
	if first.Folder {
		return entries[1:], c.print(escape.key(first.Name), map[string]any{"key": first.Name, "folder": true})
	}
	if c.Bool("keys-only") {
		return entries[1:], printEntry(c, escape, &client.Reply{Text: first.Name})
	}
	adjacent := slices.IndexFunc(entries, func(e keytree.Entry) bool { return e.Folder })
	if adjacent < 0 {
		adjacent = len(entries)
	}
	call := []string{"KPREFIX", prefix, "ASOF", at, "LIMIT", strconv.Itoa(adjacent)}
	if first.After != "" {
		call = append(call, "AFTER", first.After)
	}
	_, keys, err := c.page(call...)
	if err != nil {
		return nil, err
	}
	if len(keys) == 0 || len(keys) > adjacent {
		return nil, remote.Malformed("KPREFIX")
	}
	for i := 0; err == nil && i < len(keys); i++ {
		err = printEntry(c, escape, &keys[i])
	}
	return entries[len(keys):], err
}

// printPages prints the entries of all pages of a KPREFIX call, and flushes out after each page.
func printPages(c *session, out *bufio.Writer, call []string, printOne func(entry *client.Reply) error) error {
	for after := []string(nil); ; {
		next, entries, err := c.page(slices.Concat(call, after)...)
		for i := 0; err == nil && i < len(entries); i++ {
			err = printOne(&entries[i])
		}
		if err == nil {
			err = out.Flush()
		}
		if err != nil || next.Nil() {
			return err
		}
		after = []string{"AFTER", next.Text}
	}
}

// fixedTime returns the time of a flag, or the current one, in a form that does not move between
// pages.
func fixedTime(c *session, flag string) (string, error) {
	at, err := c.timeFlag(flag)
	if err != nil || at != "" && !strings.HasPrefix(at, "-") {
		return at, err
	}
	var offsetMilli int64
	if at != "" {
		// A user may have the permission for only one of BEGIN and TIMESTAMP.
		replies, err := c.read([]string{"BEGIN", "READONLY", "ASOF", at}, []string{"ROLLBACK"})
		if err == nil {
			return strconv.FormatInt(replies[0].Int, 10), nil
		}
		if !remote.HasPrefix(err, "NOPERM") {
			return "", err
		}
		offsetMilli, err = strconv.ParseInt(at, 10, 64)
		if err != nil {
			return "", err
		}
	}
	now, err := c.timestamp()
	if err != nil {
		return "", err
	}
	return strconv.FormatUint(uint64(now.Add(offsetMilli)), 10), nil
}

// timestampOf returns the timestamp that the server reads for a result of fixedTime, if it accepts that.
func timestampOf(at string) op.Timestamp {
	n, _ := strconv.ParseInt(at, 10, 64)
	ts, _ := op.AbsoluteTime(n)
	return max(ts, 1) // The time 0 is the beginning of history.
}

// timestamp returns the current time of the cluster.
func (c *session) timestamp() (op.Timestamp, error) {
	replies, err := c.read([]string{"TIMESTAMP"})
	if err != nil {
		return 0, err
	}
	return op.Timestamp(replies[0].Int), nil
}

// printEntry prints one entry of KPREFIX. A collection of more than 4 MiB has no value.
func printEntry(c *session, escape escaper, entry *client.Reply) error {
	if c.Bool("keys-only") {
		return c.print(escape.key(entry.Text), map[string]any{"key": entry.Text})
	}
	if len(entry.Parts) < 3 {
		return remote.Malformed("KPREFIX")
	}
	key, value := entry.Parts[0].Text, &entry.Parts[1]
	line, object := escape.key(key), map[string]any{"key": key}
	if !value.Nil() {
		line += "\t" + escape.join(texts(value), "\t")
		object = versionObject(&client.Reply{}, key, value)
	}
	object["revision"] = entry.Parts[2].Int
	return c.print(line, object)
}
