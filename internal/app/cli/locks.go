package cli

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"text/tabwriter"

	"github.com/urfave/cli/v2"

	"kahuna/client"
	"kahuna/internal/app/lockrun"
	"kahuna/internal/app/remote"
	"kahuna/internal/base/text"
	"kahuna/internal/op"
)

const (
	locksAtOnce  = 100    // locks per pipeline
	waitersShown = "1000" // per lock
)

func locksCommand() *cli.Command {
	return callCommand("locks", "[PATTERN]", "print the holders and queues of the locks that match a glob pattern", 0, 1, locks)
}

func locks(c *session) error {
	names, err := lockNames(c, append(c.args, "*")[0])
	if err != nil {
		return err
	}
	table := tabwriter.NewWriter(c.out, 0, 0, 2, ' ', 0)
	if !c.Bool("json") {
		fmt.Fprintln(table, "LOCK\tMODE\tSTATE\tOWNER\tTOKEN\tTIME")
	}
	for batch := range slices.Chunk(names, locksAtOnce) {
		views, err := lockViews(c, batch)
		if err != nil {
			return err
		}
		for _, l := range views {
			switch {
			case l.info.Nil(): // released since the scan
			case !c.Bool("json"):
				l.writeRows(table)
			default:
				if err := c.encodeJSON(encodeBinary(l.object())); err != nil {
					return err
				}
			}
		}
	}
	return table.Flush()
}

// lockNames returns the sorted names of the held locks that match pattern.
func lockNames(c *session, pattern string) ([]string, error) {
	names := map[string]bool{}
	for cursor := "0"; ; {
		next, entries, err := c.page("LOCKSCAN", cursor, "MATCH", pattern, "COUNT", "1000")
		if err != nil {
			return nil, err
		}
		for _, entry := range entries {
			names[entry.Text] = true
		}
		if cursor = next.Text; cursor == "0" {
			return slices.Sorted(maps.Keys(names)), nil
		}
	}
}

// lockView holds the replies of LOCKINFO and LOCKQUEUE for one lock.
type lockView struct {
	name  string
	info  *client.Reply
	queue []client.Reply
	now   op.Timestamp // see lockrun.HeldMilli
}

// lockViews reads the holders and queues of locks.
func lockViews(c *session, names []string) ([]lockView, error) {
	var commands [][]string
	for _, name := range names {
		commands = append(commands, []string{"LOCKINFO", name})
	}
	infos, err := c.read(commands...)
	if err != nil {
		return nil, err
	}
	now, err := c.timestamp()
	if err != nil && !remote.HasPrefix(err, "NOPERM") {
		return nil, err
	}
	views := make([]lockView, len(names))
	for i, name := range names {
		views[i] = lockView{name: name, info: &infos[i], now: now}
		if fieldOf(&infos[i], "waiting").Int == 0 {
			continue
		}
		queue, err := c.read([]string{"LOCKQUEUE", name, "COUNT", waitersShown})
		if err != nil {
			return nil, err
		}
		views[i].queue = queue[0].Parts
	}
	return views, nil
}

// fieldOf returns a field of a map reply, or an empty reply if it is absent.
func fieldOf(r *client.Reply, name string) *client.Reply {
	return cmp.Or(r.Field(name), &client.Reply{})
}

// writeRows writes one row for each holder and waiter.
func (l lockView) writeRows(table *tabwriter.Writer) {
	name, mode := text.Escape(l.name), fieldOf(l.info, "mode").Text
	holders := fieldOf(l.info, "holders").Parts
	if permits := fieldOf(l.info, "permits").Int; mode == "permits" {
		mode = fmt.Sprintf("%s %d/%d", mode, len(holders), permits)
	}
	for _, h := range holders {
		left := text.Millis(fieldOf(&h, "ttl-ms").Int) + " left"
		if lease := h.Field("lease"); lease != nil {
			left = fmt.Sprint("lease ", lease.Int)
		}
		token := fieldOf(&h, "token").Int
		fmt.Fprintf(table, "%s\t%s\theld\t%s\t%d\t%s (held for %s)\n", name, mode, text.Escape(fieldOf(&h, "owner").Text), token, left,
			text.Millis(lockrun.HeldMilli(token, l.now)))
	}
	for i, w := range l.queue {
		fmt.Fprintf(table, "%s\t%s\twaiting #%d\t%s\t-\t%s waited\n", name, fieldOf(&w, "mode").Text, i+1,
			text.Escape(fieldOf(&w, "owner").Text), text.Millis(fieldOf(&w, "waited-ms").Int))
	}
	if more := fieldOf(l.info, "waiting").Int - int64(len(l.queue)); more > 0 {
		fmt.Fprintf(table, "%s\t-\twaiting\t(%d not listed)\t-\t-\n", name, more)
	}
}

func (l lockView) object() map[string]any {
	holders := fieldOf(l.info, "holders").Parts
	objects := ownerObjects(holders)
	for i := range holders {
		objects[i]["held-ms"] = lockrun.HeldMilli(fieldOf(&holders[i], "token").Int, l.now)
	}
	return map[string]any{"name": l.name, "mode": fieldOf(l.info, "mode").Text, "permits": fieldOf(l.info, "permits").Int,
		"holders": objects, "waiting": fieldOf(l.info, "waiting").Int, "queue": ownerObjects(l.queue)}
}

// ownerObjects returns the JSON form of holders or waiters.
func ownerObjects(entries []client.Reply) []map[string]any {
	objects := make([]map[string]any, len(entries))
	for i, entry := range entries {
		objects[i] = map[string]any{}
		for j := 0; j+1 < len(entry.Parts); j += 2 {
			objects[i][entry.Parts[j].Text] = plain(&entry.Parts[j+1])
		}
		encodeBinary(objects[i])
	}
	return objects
}
