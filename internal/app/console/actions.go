package console

import (
	"cmp"
	"crypto/rand"
	"net/http"
	"slices"
	"strings"
	"time"

	"kahuna/internal/base/text"
	"kahuna/internal/cluster/status/health"
)

// action is a change that the console makes after a confirmation. Its arguments are in the URL,
// because a form field does not preserve arbitrary bytes.
type action struct {
	Title   string
	Facts   [][2]string // labels and values
	Effect  string
	Warning string // a risk in the present state of the cluster, or ""
	Button  string // "" if the action would change nothing
	Back    string // the page that offered the action
	command []string
	// done returns the notice for the command's reply.
	done func(reply) string
}

// noticeLifetime is how long a notice waits for the browser to follow the redirect.
const noticeLifetime = time.Minute

// Notice returns the result of the action that led to this page, or "". It returns each result once.
func (r *request) Notice() string {
	stored, _ := r.console.notices.LoadAndDelete(r.Param("done"))
	notice, _ := stored.(string)
	return notice
}

func breakLock(r *request) (*action, error) {
	name := r.Param("name")
	a := &action{
		Title: "Break this lock?", Facts: [][2]string{{"Lock", name}, {"Holder", "all holders"}}, Button: "Break the lock",
		Effect: "A holder is not told, and may keep working until its next renewal fails.",
		Back:   r.Link("/ui/locks/lock", "name", name), command: []string{"LOCKBREAK", name},
		done: func(removed reply) string {
			if removed.Int == 0 {
				return "The hold had already ended. Nothing was changed."
			}
			return "The lock was broken."
		},
	}
	if r.query.Has("owner") {
		a.Facts[1][1], a.command = r.Param("owner"), append(a.command, r.Param("owner"))
		// The owner may have a later hold by the time that the user confirms.
		if r.query.Has("token") {
			a.Facts = append(a.Facts, [2]string{"Token", r.Param("token")})
			a.command = append(a.command, "TOKEN", r.Param("token"))
		}
	}
	if !r.May("LOCKINFO", name) {
		return a, nil
	}
	info, err := r.do("LOCKINFO", name)
	holders, waiting := info.field("holders").list(), info.IntOf("waiting")
	kept := len(slices.DeleteFunc(slices.Clone(holders), func(h reply) bool {
		return !r.query.Has("owner") || h.TextOf("owner") == r.Param("owner") && cmp.Or(r.Param("token"), h.TextOf("token")) == h.TextOf("token")
	}))
	switch {
	case kept == len(holders):
		a.Effect, a.Button = "The hold has already ended, so there is nothing to break.", ""
	case waiting > 0 && (kept == 0 || info.TextOf("mode") == "permits"):
		a.Effect = "The next waiter acquires the lock, with a larger fencing token. " + a.Effect
	case kept > 0:
		a.Effect = "The lock stays held by " + text.Count(kept, "other holder") + ". " + a.Effect
	default:
		a.Effect = "The lock becomes free, because no client is waiting. " + a.Effect
	}
	return a, err
}

// needsNode reports whether the other nodes that are up and active are too few for the majority of some partition.
func needsNode(report *health.Report, id string) bool {
	others := slices.DeleteFunc(slices.Clone(report.Nodes), func(n health.Node) bool { return n.ID == id || n.Replaced || n.Status != "active" })
	active := len(others)
	up := len(slices.DeleteFunc(others, func(n health.Node) bool { return !n.Up }))
	return slices.ContainsFunc(report.Partitions, func(p health.Partition) bool { return p.ID > 0 && up <= min(len(p.Replicas), active)/2 })
}

func drainNode(r *request) (*action, error) {
	report, err := r.status()
	if err != nil {
		return nil, err
	}
	for _, n := range report.Nodes {
		if n.ID != r.Param("node") {
			continue
		}
		a := &action{
			Title: "Drain this node?", Facts: [][2]string{{"Node", n.Name}, {"Address", n.Address}, {"ID", n.ID}}, Button: "Drain the node",
			Effect: "The cluster moves the node's leaderships to other nodes, and its replicas to spare nodes if there are any, so that it can be stopped.",
			Back:   "/ui/operations", command: []string{"NODE", "DRAIN", n.ID},
			done: func(reply) string { return "The node is being drained." },
		}
		if r.query.Has("off") {
			a.Title, a.Button = "Cancel the drain of this node?", "Cancel the drain"
			a.Effect = "The cluster moves replicas and leaderships back to the node."
			a.command, a.done = append(a.command, "OFF"), func(reply) string { return "The drain was cancelled." }
		}
		switch cancels := r.query.Has("off"); {
		case cancels && n.Status != "draining", !cancels && n.Status != "active":
			a.Effect, a.Button = "There is nothing to do, because the node is "+n.Status+".", ""
		case cancels:
		case n.Up && needsNode(report, n.ID):
			a.Effect = "The other nodes cannot take over from this node, so expect the cluster to refuse the drain."
			a.Warning = "too few other nodes are up. Stopping this node stops the cluster"
		default:
			a.Warning = report.DrainWarning(n.ID)
		}
		return a, nil
	}
	return nil, &problem{Status: http.StatusNotFound, Title: "There is no such node", Hint: "The operations page lists the nodes."}
}

func startBackup(r *request) (*action, error) {
	a := &action{
		Title: "Start a backup?", Button: "Start the backup",
		Effect: "The cluster writes a backup to its backup-target now. It is incremental if the target has a full backup to build on.",
		Back:   "/ui/operations", command: []string{"BACKUP", "NOW"}, done: func(reply) string { return "The backup was started." },
	}
	if !r.May("BACKUP", "STATUS") {
		return a, nil
	}
	status, err := r.do("BACKUP", "STATUS")
	if status.TextOf("target") == "" {
		a.Effect, a.Button = "The cluster has no backup-target, so it cannot write a backup.", ""
	}
	if status.IntOf("running") != 0 {
		a.Warning = "a backup is already running"
	}
	return a, err
}

// confirm returns the page that describes an action.
func confirm(describe func(*request) (*action, error)) func(*request) (any, error) {
	return func(r *request) (any, error) {
		a, err := describe(r)
		if err != nil {
			return nil, err
		}
		if !r.May(a.command...) {
			return nil, &problem{Status: http.StatusForbidden, Title: problems["NOPERM"].Title, Hint: problems["NOPERM"].Hint}
		}
		r.Title = a.Title
		return a, nil
	}
}

// perform returns the page that runs an action and goes back.
func perform(describe func(*request) (*action, error)) func(*request) (any, error) {
	return func(r *request) (any, error) {
		a, err := describe(r)
		if err != nil {
			return nil, err
		}
		result, err := r.do(a.command...)
		if r.Title = a.Title; err != nil {
			return a, err
		}
		separator := "?"
		if strings.Contains(a.Back, "?") {
			separator = "&"
		}
		id := rand.Text()
		r.console.notices.Store(id, a.done(result))
		time.AfterFunc(noticeLifetime, func() { r.console.notices.Delete(id) })
		return a, redirect(a.Back + separator + "done=" + id)
	}
}
