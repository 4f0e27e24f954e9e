package cli

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	"kahuna/client"
	"kahuna/internal/app/config"
)

// watchBlock is how long each KCHANGES request of kv watch blocks.
const watchBlock = 30 * time.Second

func kvWatchCommand() *cli.Command {
	return callCommand("watch", "PREFIX", "print each change under a prefix: timestamp, revision, key and value (no value for a deletion)", 1, 1, kvWatch,
		&cli.StringFlag{Name: "since", Usage: "start after this time: " + config.TimeForms, DefaultText: "now"},
		&cli.Uint64Flag{Name: "count", Usage: "exit after this many changes", DefaultText: "unlimited"})
}

func kvWatch(c *session) error {
	// The first request only establishes the starting timestamp, so that every later one can be
	// retried.
	var options []string
	at, err := c.timeFlag("since")
	if err != nil {
		return err
	}
	if at != "" {
		options = []string{"SINCE", at}
	}
	escape, printed := escaperFor(c.out), uint64(0)
	for {
		position, changes, err := readChanges(c, options)
		if err != nil {
			return err
		}
		for _, change := range changes {
			if err := printChange(c, escape, change.Parts); err != nil {
				return err
			}
			printed++
			if printed == c.Uint64("count") {
				return nil
			}
		}
		options = []string{"SINCE", strconv.FormatInt(position, 10), "BLOCK", strconv.FormatInt(watchBlock.Milliseconds(), 10)}
	}
}

// readChanges returns one page of changes, and the timestamp up to which it is complete.
func readChanges(c *session, options []string) (position int64, changes []client.Reply, err error) {
	timeout := c.Duration("timeout")
	ctx, cancel := context.WithTimeout(c.ctx, watchBlock+timeout)
	defer cancel()
	var replies []client.Reply
	policy := client.Policy{Attempt: watchBlock + timeout/2, Unreachable: timeout, Repeatable: true}
	err = c.client.Try(ctx, policy, func(ctx context.Context) (err error) {
		replies, err = c.pipeline(ctx, append([]string{"KCHANGES", c.args[0]}, options...))
		options = options[:min(len(options), 2)] // too little time may be left for a retry to block
		return err
	})
	if err != nil {
		return 0, nil, clientFailure(err)
	}
	if len(replies[0].Parts) != 2 {
		return 0, nil, errors.New("malformed reply to KCHANGES")
	}
	return replies[0].Parts[0].Int, replies[0].Parts[1].Parts, nil
}

// printChange prints one change: timestamp, key, revision and a value that may be nil or absent.
func printChange(c *session, escape escaper, parts []client.Reply) error {
	if len(parts) < 3 {
		return errors.New("malformed reply to KCHANGES")
	}
	ts, key, revision := parts[0].Int, parts[1].Text, parts[2].Int
	line := fmt.Sprintf("%d\t%d\t%s", ts, revision, escape(key))
	object := map[string]any{"key": key, "deleted": true}
	switch {
	case len(parts) == 3:
		object = map[string]any{"key": key, "kept": false}
	case !parts[3].Nil():
		line += "\t" + escape.join(texts(&parts[3]), "\t")
		object = versionObject(&client.Reply{}, key, &parts[3])
	}
	object["timestamp"], object["revision"] = ts, revision
	return c.print(line, object)
}
