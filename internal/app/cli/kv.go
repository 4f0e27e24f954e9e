package cli

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/urfave/cli/v2"

	"kahuna/client"
	"kahuna/internal/app/config"
	"kahuna/internal/base/text"
)

// stdinBytesMax bounds a value read from standard input. The server's limit is much lower.
const stdinBytesMax = 64 << 20

func kvCommand() *cli.Command {
	ifRev := &cli.Uint64Flag{Name: "if-rev", Usage: "only if the key has this revision; 0 means that it must not exist", DefaultText: "any"}
	ifTS := &cli.Uint64Flag{Name: "if-ts", Usage: "only if the key has this timestamp, as kv get --json prints it; 0 means that it must not exist", DefaultText: "any"}
	ifValue := &cli.StringFlag{Name: "if-value", Usage: "only if the key has this value", DefaultText: "any"}
	ifHeld := &cli.BoolFlag{Name: "if-held", Usage: "only while all locks of the surrounding kahuna lock commands are held; combines with one other condition"}
	del := callCommand("del", "KEY", "delete a key, or all keys with a prefix; exits with 1 if a single key does not exist", 1, 1, kvDel,
		ifRev, ifTS, ifValue, ifHeld,
		&cli.BoolFlag{Name: "prefix", Usage: "delete all keys that begin with KEY and print their count; not atomic"},
		&cli.BoolFlag{Name: "dry-run", Usage: "with --prefix, print the keys that would be deleted, and change nothing"})
	del.Description = delPrefixHelp + "\n\n" + del.Description
	return group("kv", "read and write keys",
		callCommand("get", "KEY", "print a key's value (one line per element for lists and hashes)", 1, 1, kvGet,
			&cli.Uint64Flag{Name: "rev", Usage: "read this revision", DefaultText: "the latest"},
			&cli.StringFlag{Name: "as-of", Usage: "read as of this time: " + config.TimeForms, DefaultText: "now"}),
		callCommand("set", "KEY [VALUE]", "set a key and print its new revision; reads standard input if VALUE is omitted or -", 1, 2, kvSet,
			ifRev, ifTS, ifValue, ifHeld,
			&cli.BoolFlag{Name: "if-missing", Usage: "only if the key does not exist"},
			&cli.BoolFlag{Name: "if-there", Usage: "only if the key exists"},
			&cli.DurationFlag{Name: "ttl", Usage: "expire the key after this duration", DefaultText: "never"},
			&cli.BoolFlag{Name: "keep-ttl", Usage: "keep the key's current expiry"}),
		del, kvListCommand(), kvUsageCommand(), kvHistoryCommand(), kvWatchCommand(), kvExportCommand(), kvImportCommand(ifHeld))
}

func kvGet(c *session) error {
	call := []string{"KGET", c.args[0]}
	call = c.appendOption(call, "REV", "rev")
	at, err := c.timeFlag("as-of")
	if err != nil {
		return err
	}
	if at != "" {
		call = append(call, "ASOF", at)
	}
	replies, err := c.read(append(call, "META"))
	if err != nil {
		return err
	}
	r := &replies[0]
	value := r.Field("value")
	if r.Nil() || value == nil {
		return c.no(fmt.Errorf("key %q does not exist", c.args[0]))
	}
	if value.Nil() {
		return fmt.Errorf("key %q is a collection of more than 4 MiB; read it in parts with HSCAN, LRANGE, SSCAN or ZRANGE", c.args[0])
	}
	lines := value.Text // A string reaches a pipe unchanged, because no other line follows it.
	if len(value.Parts) > 0 || text.IsTerminal(c.out) {
		lines = escaperFor(c.out).join(texts(value), "\n")
	}
	return c.print(lines, versionObject(r, c.args[0], value))
}

// texts flattens a value: a string, the elements of a list or set, the pairs of a hash or sorted
// set, or the ID and the pairs of each entry of a stream.
func texts(value *client.Reply) (all []string) {
	if !isAggregate(value) {
		return []string{value.Text}
	}
	for i := range value.Parts {
		all = append(all, texts(&value.Parts[i])...)
	}
	return all
}

// valueJSON returns the JSON form of a value, with encode applied to each string.
func valueJSON(value *client.Reply, encode func(string) string) any {
	switch {
	case value.Kind == '%':
		fields := map[string]any{}
		for pair := range slices.Chunk(value.Parts, 2) {
			fields[encode(pair[0].Text)] = valueJSON(&pair[1], encode)
		}
		return fields
	case isAggregate(value):
		parts := make([]any, len(value.Parts))
		for i := range value.Parts {
			parts[i] = valueJSON(&value.Parts[i], encode)
		}
		return parts
	}
	return encode(value.Text)
}

// versionObject returns the JSON form of a key version. A value that is not valid UTF-8 is encoded
// in base64.
func versionObject(r *client.Reply, key string, value *client.Reply) map[string]any {
	name, encode := "value", func(text string) string { return text }
	if slices.ContainsFunc(texts(value), func(text string) bool { return !utf8.ValidString(text) }) {
		name, encode = "value-base64", func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
	}
	object := map[string]any{"key": key, name: valueJSON(value, encode)}
	for _, name := range []string{"revision", "timestamp", "ttl-ms"} {
		if f := r.Field(name); f != nil {
			object[name] = plain(f)
		}
	}
	return object
}

// conditions translates the --if- flags of kv set and kv del to command options.
func conditions(c *invocation) (args []string, err error) {
	args = c.appendOption(args, "IFREV", "if-rev")
	args = c.appendOption(args, "IFTS", "if-ts")
	args = c.appendOption(args, "IFEQ", "if-value")
	args = c.appendOption(args, "NX", "if-missing")
	args = c.appendOption(args, "XX", "if-there")
	if len(args) > 2 || len(args) == 2 && (args[0] == "NX" || args[0] == "XX") {
		return nil, usage(errors.New("only one of the --if- conditions can be given, besides --if-held"))
	}
	return args, nil
}

func kvSet(c *session) error {
	holds, err := c.fences()
	if err != nil {
		return err
	}
	value, err := valueOf(c.args[1:])
	if err != nil {
		return err
	}
	more, err := conditions(c.invocation)
	if err != nil {
		return err
	}
	if c.IsSet("ttl") {
		if c.Duration("ttl") < time.Millisecond {
			return usage(errors.New("--ttl must be at least 1ms; without it the key never expires"))
		}
		if c.Bool("keep-ttl") {
			return usage(errors.New("--ttl and --keep-ttl cannot be used together"))
		}
		more = append(more, "PX", strconv.FormatInt(c.Duration("ttl").Milliseconds(), 10))
	}
	more = c.appendOption(more, "KEEPTTL", "keep-ttl")
	revision, err := c.writeFenced(holds, append([]string{"KSET", c.args[0], value}, more...))
	if err != nil {
		return err
	}
	if revision == 0 {
		return c.no(fmt.Errorf("%s; nothing was changed", unmet(holds)))
	}
	return c.print(revision, map[string]any{"key": c.args[0], "revision": revision})
}

// valueOf returns the value from the command line or from standard input.
func valueOf(args []string) (string, error) {
	if len(args) == 1 && args[0] != "-" {
		return args[0], nil
	}
	b, err := io.ReadAll(io.LimitReader(os.Stdin, stdinBytesMax+1))
	if err == nil && len(b) > stdinBytesMax {
		err = usage(fmt.Errorf("the value is larger than %d bytes", stdinBytesMax))
	}
	if err == nil && len(b) == 0 { // as from an unset shell variable, or a producer that has failed
		err = usage(errors.New(`there is no VALUE, and standard input is empty; nothing was changed. To store the empty string, pass ""`))
	}
	return string(b), err
}

func kvDel(c *session) error {
	holds, err := c.fences()
	if err != nil {
		return err
	}
	more, err := conditions(c.invocation)
	if err != nil {
		return err
	}
	if c.Bool("prefix") {
		if len(more) > 0 {
			return usage(errors.New("--if-rev, --if-ts and --if-value apply to one key; with --prefix, use only --if-held"))
		}
		return kvDelPrefix(c, holds)
	}
	if c.Bool("dry-run") {
		return usage(errors.New("--dry-run needs --prefix; to see a single key, use kahuna kv get"))
	}
	deleted, err := c.writeFenced(holds, append([]string{"KDEL", c.args[0]}, more...))
	if err != nil {
		return err
	}
	if deleted == 0 {
		return c.no(fmt.Errorf("nothing was deleted: the key does not exist or %s", unmet(holds)))
	}
	return c.print(deleted, map[string]any{"key": c.args[0], "deleted": deleted})
}
