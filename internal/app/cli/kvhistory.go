package cli

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	"kahuna/client"
	"kahuna/internal/app/remote"
	"kahuna/internal/op"
)

// historyPageMax is the largest number of revisions in one request of kv history.
const historyPageMax = 1000

func kvHistoryCommand() *cli.Command {
	return callCommand("history", "KEY", "print the revisions of a key, newest first: revision, date, event and value; exits with 1 if there are none", 1, 1, kvHistory)
}

func kvHistory(c *session) error {
	escape, count := escaperFor(c.out), historyPageMax
	var before []string
	for {
		replies, err := c.read(slices.Concat([]string{"KHISTORY", c.args[0], "COUNT", strconv.Itoa(count)}, before))
		if remote.HasPrefix(err, "ERR") && count > 1 { // The server refuses a page whose values are too large.
			count = max(count/8, 1)
			continue
		}
		if err != nil {
			return err
		}
		versions := replies[0].Parts
		if len(versions) == 0 && before == nil {
			return c.no(fmt.Errorf("key %q has no history", c.args[0]))
		}
		for i := range versions {
			if err := printVersionOfKey(c, escape, versions[i].Parts); err != nil {
				return err
			}
		}
		if len(versions) < count {
			return nil
		}
		before = []string{"BEFORE", strconv.FormatInt(versions[count-1].Parts[0].Int, 10)}
		count = min(2*count, historyPageMax)
	}
}

// printVersionOfKey prints an entry of KHISTORY.
func printVersionOfKey(c *session, escape escaper, entry []client.Reply) error {
	if len(entry) < 2 {
		return remote.Malformed("KHISTORY")
	}
	e := changeEntry{key: &client.Reply{Text: c.args[0]}, revision: &entry[0], timestamp: &entry[1], event: &client.Reply{Kind: '$', Text: "set"}}
	if len(entry) > 2 {
		e.value = &entry[2]
	}
	if e.value != nil && e.value.Nil() {
		event, err := deletionEvent(c, e)
		if err != nil {
			return err
		}
		e.event = cmp.Or(event, &client.Reply{Kind: '_'})
	}
	date := time.UnixMilli(op.Timestamp(e.timestamp.Int).UnixMilli()).UTC().Format("2006-01-02T15:04:05.000Z")
	columns, object := describeChange(c, escape, e)
	object["date"] = date
	return c.print(fmt.Sprintf("%d\t%s%s", e.revision.Int, date, columns), object)
}

// deletionEvent returns the cause of a deletion, which only the change feed has. It returns nil if the feed no longer
// reaches back to it, or if the user may not read the feed.
func deletionEvent(c *session, deletion changeEntry) (*client.Reply, error) {
	since := strconv.FormatInt(deletion.timestamp.Int-1, 10)
	_, changes, err := c.page("KCHANGES", deletion.key.Text, "SINCE", since, "COUNT", "1", "EXACT", "KEYSONLY", "META")
	if errors.Is(err, client.ErrCollected) || remote.HasPrefix(err, "NOPERM") {
		return nil, nil
	}
	for i := range changes { // The expiry of the previous revision can have the same timestamp.
		if e, ok := parseChangeEntry(&changes[i], true); ok && e.revision.Int == deletion.revision.Int {
			return e.event, nil
		}
	}
	return nil, err
}
