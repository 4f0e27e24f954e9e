package cli

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"kahuna/client"
	"kahuna/internal/app/config"
	"kahuna/internal/app/exit"
	"kahuna/internal/app/remote"
)

// watchBlock is how long each KCHANGES request of kv watch blocks.
const watchBlock = 30 * time.Second

// omittedValue stands for the value of a write that the server does not send: a replaced one of a NOREV key, or a large collection.
const omittedValue = "(omitted)"

const watchDescription = `Each change is a line with its timestamp, revision, key and value. A deletion has no value, and a write has
` + omittedValue + ` if the server sends none. A watch that gives up prints the --since at which to resume.

With COMMAND, the watch takes several prefixes and outlasts outages. It runs COMMAND at the start and after changes,
one run at a time. COMMAND's standard input is the output of kv list --json for each prefix, at one timestamp.
A failed run is repeated. COMMAND does not run if the keys and values are those of its last successful run.
A run that delays a change for --run-timeout gets SIGTERM, and SIGKILL 5s later. The exit code is 126 or 127 if COMMAND cannot be started.

`

func kvWatchCommand() *cli.Command {
	flags := []cli.Flag{
		&cli.StringFlag{Name: "since", Usage: "start after this time: " + config.TimeForms, DefaultText: "now"},
		&cli.Uint64Flag{Name: "count", Usage: "exit after this many changes and the rest of the last one's transaction", DefaultText: "unlimited"},
		&cli.BoolFlag{Name: "initial", Usage: "first print the keys that exist at the start; --count does not include them"},
		&cli.BoolFlag{Name: "exact", Usage: "watch only the key named PREFIX"},
		&cli.BoolFlag{Name: "keys-only", Usage: "omit the values; with --meta, a deletion still differs from a write"},
		&cli.BoolFlag{Name: "meta", Usage: "print the event (set, delete, expiry or lease) before the value; with --json, also the previous value"},
		&cli.DurationFlag{Name: "run-timeout", Usage: "stop a run of COMMAND that has delayed a change for this long; 0 never stops one", Value: time.Minute},
		&cli.DurationFlag{Name: "settle", Usage: fmt.Sprintf("run COMMAND once the keys have not changed for this long, but wait at most %d times as long", settleFactor), DefaultText: "at once"},
		timeoutFlag(), jsonFlag()}
	command := clientCommand("watch", "PREFIX | PREFIX... -- COMMAND [ARGUMENT...]", "print each change under a prefix, or run a command after changes",
		append(flags, clientFlags()...), func(c *invocation) error {
			// If no prefix precedes --, the prefixes follow it, up to a second one. They may then begin with a dash.
			if i := slices.Index(c.rest, "--"); len(c.args) == 0 && i > 0 {
				c.args, c.rest = c.rest[:i], c.rest[i+1:]
			}
			if len(c.args) > 0 && len(c.rest) > 0 {
				return connected(kvWatchAndRun)(c)
			}
			if i := slices.IndexFunc(runFlags, c.IsSet); i >= 0 {
				return usage(fmt.Errorf("--%s needs a command after --; %s", runFlags[i], seeHelp(c.Context)))
			}
			return counted(1, 1, connected(kvWatch))(c)
		})
	command.Description = watchDescription + callExitCodes
	return command
}

func kvWatch(c *session) error {
	since, err := c.timeFlag("since")
	if err != nil {
		return err
	}
	if err := c.chooseServerForMany(); err != nil {
		return err
	}
	escape, printed, count := escaperFor(c.out), uint64(0), c.Uint64("count")
	if c.Bool("initial") {
		if since, err = fixedTime(c, "since"); err != nil {
			return err
		}
		if err := printInitial(c, escape, since); err != nil {
			return hintResume(err, since, "the initial keys are incomplete; to print them again, use --initial --since %s")
		}
	}
	call := c.appendOption([]string{"KCHANGES", c.args[0]}, "EXACT", "exact")
	call = c.appendOption(call, "KEYSONLY", "keys-only")
	call = c.appendOption(call, "META", "meta")
	hint := "to resume, use --since %s"
	if c.Bool("initial") {
		hint = "to resume, replace --initial with --since %s"
	}
	// The first request only establishes the starting timestamp, so that every later one can be retried.
	for block := false; ; block = true {
		request := call
		if since != "" {
			request = slices.Concat(call, []string{"SINCE", since})
		}
		position, changes, err := readChanges(c, request, block)
		if err != nil {
			return hintResume(err, since, hint)
		}
		// --since resumes after a whole transaction, so the output must not end inside one. No page does.
		reached := func() bool { return count > 0 && printed >= count }
		var last int64
		for i := range changes {
			e, ok := parseChangeEntry(&changes[i], c.Bool("meta"))
			if !ok {
				return remote.Malformed("KCHANGES")
			}
			if reached() && e.timestamp.Int != last {
				break
			}
			if err := printChange(c, escape, e); err != nil {
				return err
			}
			printed++
			last = e.timestamp.Int
		}
		if reached() {
			return nil
		}
		since = strconv.FormatInt(position, 10)
	}
}

// hintResume adds a line with the position of a watch to err. It adds none before a server has fixed the position, or
// if the server has rejected it.
func hintResume(err error, since, format string) error {
	fixed := since != "" && !strings.HasPrefix(since, "-")
	if !fixed || exit.Code(err) == exit.Refused {
		return err
	}
	return fmt.Errorf("%w\n%s", err, fmt.Sprintf(format, since))
}

// printInitial prints the keys that exist at a time, as changes with the timestamp of that time.
func printInitial(c *session, escape escaper, at string) error {
	direct, out := c.out, bufio.NewWriter(c.out)
	c.out = out
	defer func() { c.out = direct }()
	printKey := func(key, value, revision *client.Reply) error {
		e := changeEntry{timestamp: &client.Reply{Int: int64(timestampOf(at))}, key: key, revision: revision, initial: true}
		if !value.Nil() && !c.Bool("keys-only") { // A collection of more than 4 MiB has no value.
			e.value = value
		}
		if c.Bool("meta") {
			e.event = &client.Reply{Kind: '$', Text: "initial"}
		}
		return printChange(c, escape, e)
	}
	if !c.Bool("exact") {
		// KEYSONLY would omit the revisions.
		return printPages(c, out, []string{"KPREFIX", c.args[0], "ASOF", at, "LIMIT", "1000"}, func(entry *client.Reply) error {
			if len(entry.Parts) < 3 {
				return remote.Malformed("KPREFIX")
			}
			return printKey(&entry.Parts[0], &entry.Parts[1], &entry.Parts[2])
		})
	}
	replies, err := c.read([]string{"KGET", c.args[0], "ASOF", at, "META"})
	if err != nil || replies[0].Nil() {
		return err
	}
	value, revision := replies[0].Field("value"), replies[0].Field("revision")
	if value == nil || revision == nil {
		return remote.Malformed("KGET")
	}
	return cmp.Or(printKey(&client.Reply{Text: c.args[0]}, value, revision), out.Flush())
}

// readChanges sends a KCHANGES call. It returns one page of changes, and the timestamp up to which that is complete.
func readChanges(c *session, call []string, block bool) (position int64, changes []client.Reply, err error) {
	timeout := c.Duration("timeout")
	var options []string
	if block {
		options = []string{"BLOCK", strconv.FormatInt(watchBlock.Milliseconds(), 10)}
	}
	var replies []client.Reply
	policy := client.Policy{Attempt: watchBlock + timeout/2, Unreachable: timeout, Repeatable: true}
	err = c.TryRESP3(c.ctx, watchBlock+timeout, policy, func(ctx context.Context) (err error) {
		replies, err = c.Send(ctx, slices.Concat(call, options))
		options = nil // too little time may be left for a retry to block
		return err
	})
	if err != nil {
		return 0, nil, clientFailure(err)
	}
	if len(replies[0].Parts) != 2 {
		return 0, nil, remote.Malformed("KCHANGES")
	}
	return replies[0].Parts[0].Int, replies[0].Parts[1].Parts, nil
}

// changeEntry is an entry of a page. A field is nil if the entry lacks it.
type changeEntry struct {
	timestamp, key, revision, value, previous, event *client.Reply
	// initial is set for a key that existed at the start.
	initial bool
}

// parseChangeEntry decodes an entry, which is a map if meta is set. ok is false if it is malformed.
func parseChangeEntry(r *client.Reply, meta bool) (e changeEntry, ok bool) {
	switch {
	case meta:
		e = changeEntry{timestamp: r.Field("timestamp"), key: r.Field("key"), revision: r.Field("revision"),
			value: r.Field("value"), previous: r.Field("previous"), event: r.Field("event")}
	case len(r.Parts) >= 3:
		e = changeEntry{timestamp: &r.Parts[0], key: &r.Parts[1], revision: &r.Parts[2]}
		if len(r.Parts) > 3 {
			e.value = &r.Parts[3]
		}
	}
	return e, e.timestamp != nil && e.key != nil && e.revision != nil
}

// printChange prints one change.
func printChange(c *session, escape escaper, e changeEntry) error {
	columns, object := describeChange(c, escape, e)
	return c.print(fmt.Sprintf("%d\t%d\t%s%s", e.timestamp.Int, e.revision.Int, escape.key(e.key.Text), columns), object)
}

// describeChange returns the event and the value of a change, each after a tab, and the JSON form of the whole change.
func describeChange(c *session, escape escaper, e changeEntry) (line string, object map[string]any) {
	key := e.key.Text
	if e.event != nil {
		line += "\t" + cmp.Or(e.event.Text, "unknown")
	}
	object = map[string]any{"key": key}
	switch {
	case e.value == nil && c.Bool("keys-only"):
	case e.value == nil:
		line += "\t" + omittedValue
		object["kept"] = false
	case e.value.Nil():
		object["deleted"] = true
	default:
		line += "\t" + escape.join(texts(e.value), "\t")
		object = versionObject(&client.Reply{}, key, e.value)
	}
	object["timestamp"], object["revision"] = e.timestamp.Int, e.revision.Int
	if e.event != nil {
		object["event"] = plain(e.event)
	}
	if e.initial {
		object["initial"] = true
	}
	addPrevious(object, e.previous)
	return line, object
}

// addPrevious adds the previous value of a change to its JSON form, unless the server has omitted it.
func addPrevious(object map[string]any, previous *client.Reply) {
	switch {
	case previous == nil:
	case previous.Nil():
		object["previous"] = nil
	default:
		version := versionObject(&client.Reply{}, "", previous)
		if encoded, binary := version["value-base64"]; binary {
			object["previous-base64"] = encoded
		} else {
			object["previous"] = version["value"]
		}
	}
}
