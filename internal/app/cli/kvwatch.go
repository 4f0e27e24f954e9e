package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	"kahuna/client"
	"kahuna/internal/app/config"
)

// watchBlock is how long each KCHANGES request of kv watch blocks.
const watchBlock = 30 * time.Second

func (p program) kvWatchCommand() *cli.Command {
	return callCommand("watch", "PREFIX", "print each change under a prefix: timestamp, revision, key and value (no value for a deletion)", 1, 1, p.kvWatch,
		&cli.StringFlag{Name: "since", Usage: "start after this time: " + config.TimeForms, DefaultText: "now"},
		&cli.Uint64Flag{Name: "count", Usage: "exit after this many changes", DefaultText: "unlimited"})
}

func (p program) kvWatch(c *cli.Context, args []string) error {
	o, err := p.clientOptions(c)
	if err != nil {
		return err
	}
	w := watcher{p: p, c: c, client: client.New(o), escape: escaperFor(p.out), prefix: args[0], left: c.Uint64("count")}
	defer w.client.Close()
	// The first request only establishes the starting timestamp, so that every later one can be
	// retried.
	first := []string{}
	if c.IsSet("since") {
		at, err := config.ParseTime(c.String("since"))
		if err != nil {
			return usage(fmt.Errorf("--since: %w", err))
		}
		first = []string{"SINCE", at}
	}
	for more := first; ; more = []string{"SINCE", w.since, "BLOCK", strconv.FormatInt(watchBlock.Milliseconds(), 10)} {
		if over, err := w.page(more); err != nil || over {
			return err
		}
	}
}

// watcher is the state of a running kv watch.
type watcher struct {
	p      program
	c      *cli.Context
	client *client.Client
	escape escaper
	prefix string
	since  string // all changes up to this timestamp were printed
	left   uint64 // changes left to print; 0 means unlimited
}

// page requests and prints one page of changes. It reports whether --count was reached.
func (w *watcher) page(more []string) (over bool, err error) {
	ctx, cancel := context.WithTimeout(w.c.Context, watchBlock+w.c.Duration("timeout"))
	defer cancel()
	var reply client.Reply
	err = w.client.Try(ctx, client.Policy{Attempt: watchBlock + w.c.Duration("timeout")/2, Unreachable: w.c.Duration("timeout"), Repeatable: true},
		func(ctx context.Context) (err error) {
			if _, err = w.client.Do(ctx, "HELLO", "3"); err != nil { // RESP3 distinguishes a hash from a list
				return err
			}
			reply, err = w.client.Do(ctx, append([]string{"KCHANGES", w.prefix}, more...)...)
			if at := slices.Index(more, "BLOCK"); at >= 0 {
				more = more[:at] // too little time may be left for a retry to block
			}
			return err
		})
	if err != nil {
		return false, clientFailure(err)
	}
	if len(reply.Parts) != 2 {
		return false, errors.New("malformed reply to KCHANGES")
	}
	w.since = strconv.FormatInt(reply.Parts[0].Int, 10)
	for i := range reply.Parts[1].Parts {
		if err := w.change(reply.Parts[1].Parts[i].Parts); err != nil {
			return false, err
		}
		if w.left == 1 {
			return true, nil
		}
		w.left -= min(w.left, 1)
	}
	return false, nil
}

// change prints one change: timestamp, key, revision and a value that may be nil or absent.
func (w *watcher) change(parts []client.Reply) error {
	if len(parts) < 3 {
		return errors.New("malformed reply to KCHANGES")
	}
	ts, key, revision := parts[0].Int, parts[1].Text, parts[2].Int
	line := fmt.Sprintf("%d\t%d\t%s", ts, revision, w.escape(key))
	object := map[string]any{"key": key, "deleted": true}
	switch {
	case len(parts) == 3:
		object = map[string]any{"key": key, "kept": false}
	case !parts[3].Nil():
		line += "\t" + w.escape.join(texts(&parts[3]), "\t")
		object = versionObject(&client.Reply{}, key, &parts[3])
	}
	object["timestamp"], object["revision"] = ts, revision
	return w.p.print(w.c, line, object)
}
