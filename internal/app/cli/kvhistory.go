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
		events, err := deletionEvents(c, versions)
		if err != nil {
			return err
		}
		for i := range versions {
			if err := printVersionOfKey(c, escape, versions[i].Parts, events); err != nil {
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

// printVersionOfKey prints an entry of KHISTORY. events is the result of deletionEvents.
func printVersionOfKey(c *session, escape escaper, entry []client.Reply, events map[int64]*client.Reply) error {
	if len(entry) < 2 {
		return remote.Malformed("KHISTORY")
	}
	e := changeEntry{key: &client.Reply{Text: c.args[0]}, revision: &entry[0], timestamp: &entry[1], event: &client.Reply{Kind: '$', Text: "set"}}
	if len(entry) > 2 {
		e.value = &entry[2]
	}
	if e.value != nil && e.value.Nil() {
		e.event = cmp.Or(events[e.revision.Int], &client.Reply{Kind: '_'})
	}
	date := time.UnixMilli(op.Timestamp(e.timestamp.Int).UnixMilli()).UTC().Format("2006-01-02T15:04:05.000Z")
	columns, object := describeChange(c, escape, e)
	object["date"] = date
	return c.print(fmt.Sprintf("%d\t%s%s", e.revision.Int, date, columns), object)
}

// deletionEvents returns the causes of the deletions among entries of KHISTORY, by revision. Only the change feed has them.
// It omits those to which the feed no longer reaches back, and all if the user may not read the feed.
func deletionEvents(c *session, versions []client.Reply) (map[int64]*client.Reply, error) {
	var pending []int64 // the timestamps of the deletions, oldest first
	for _, v := range slices.Backward(versions) {
		if len(v.Parts) > 2 && v.Parts[2].Nil() {
			pending = append(pending, v.Parts[1].Int)
		}
	}
	events := map[int64]*client.Reply{}
	for len(pending) > 0 {
		next, changes, err := c.page("KCHANGES", c.args[0], "SINCE", strconv.FormatInt(pending[0]-1, 10),
			"COUNT", strconv.Itoa(historyPageMax), "EXACT", "KEYSONLY", "META")
		if remote.HasPrefix(err, "NOPERM") {
			break
		}
		if err != nil && !errors.Is(err, client.ErrCollected) {
			return nil, err
		}
		for i := range changes {
			if e, ok := parseChangeEntry(&changes[i], true); ok {
				events[e.revision.Int] = e.event
			}
		}
		pending = slices.DeleteFunc(pending[1:], func(at int64) bool { return at <= next.Int })
	}
	return events, nil
}
