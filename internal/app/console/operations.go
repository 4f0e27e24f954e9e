package console

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"kahuna/internal/base/text"
	"kahuna/internal/cluster/status/health"
	"kahuna/internal/op"
)

// operationsRows limits the slow log on the page.
const operationsRows = 20

// section is a part of a page that can fail by itself.
type section[T any] struct {
	Value   T
	Problem *problem
}

// load runs a command and converts its reply.
func load[T any](r *request, parse func(reply) T, args ...string) (s section[T]) {
	result, err := r.do(args...)
	s.Problem = problemOf(err)
	if err == nil {
		s.Value = parse(result)
	}
	return s
}

type operations struct {
	Cluster       section[*health.Report]
	NewestVersion int
	Backups       section[backups]
	Holds         section[[]reply]
	Slow          section[[]slowCommand]
	Clients       section[clientList]
}

func operationsPage(r *request) (any, error) {
	r.Title, r.AsOf = "Operations", ""
	o := &operations{NewestVersion: op.Newest.Number()}
	report, err := r.status()
	o.Cluster = section[*health.Report]{report, problemOf(err)}
	if r.scopeErr != nil {
		return nil, err
	}
	if err == nil && report.Stale {
		// These commands would wait for their timeouts.
		noMajority := &problem{Title: "Not available without a majority"}
		o.Backups.Problem, o.Holds.Problem = noMajority, noMajority
	} else {
		o.Backups, o.Holds = load(r, parseBackups, "BACKUP", "STATUS"), load(r, reply.list, "SNAPSHOT", "LIST")
	}
	// SLOWLOG GET would return the user's own commands, which can have names that the user may not read.
	o.Slow.Problem = &problem{Title: "Only a user who may read all names can see the slow log"}
	if !r.Restricted() {
		o.Slow = load(r, parseSlowLog, "SLOWLOG", "GET", strconv.Itoa(operationsRows))
	}
	o.Clients = load(r, parseClients, "CLIENT", "LIST")
	return o, nil
}

// backups is a reply of BACKUP STATUS.
type backups struct {
	reply
	Target string
	Recent []reply
}

func parseBackups(r reply) backups { return backups{r, r.TextOf("target"), r.field("recent").list()} }

// BackupState returns the state of a recent backup. The cluster records only that it has written the
// file, and a directory of another node may not be this node's directory of the same name.
func (r *request) BackupState(target string, backup reply) string {
	if state := backup.TextOf("state"); state != "complete" {
		return state
	}
	path := backup.TextOf("path")
	if backup.TextOf("node") == r.Node && filepath.Dir(path) == filepath.Clean(target) && filepath.IsAbs(path) {
		if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
			return "file missing"
		}
	}
	return "written"
}

type slowCommand struct {
	At              time.Time
	Micros          int64
	Command, Client string
}

func parseSlowLog(r reply) (all []slowCommand) {
	for _, e := range r.list() {
		all = append(all, slowCommand{time.Unix(e.at(1).Int, 0), e.at(2).Int, strings.Join(e.at(3).texts(), " "), e.at(4).Text})
	}
	return all
}

type clientList struct {
	Total int
	First []client
}

type client struct{ Address, Name, User, DB, Command, Age, Idle string }

func parseClients(r reply) (list clientList) {
	for line := range strings.Lines(strings.TrimPrefix(r.Text, "txt:")) {
		if list.Total++; list.Total > pageRows {
			continue
		}
		fields := map[string]string{}
		for field := range strings.FieldsSeq(line) {
			name, value, _ := strings.Cut(field, "=")
			fields[name] = value
		}
		list.First = append(list.First, client{fields["addr"], fields["name"], fields["user"], fields["db"], fields["cmd"],
			formatSeconds(fields["age"]), formatSeconds(fields["idle"])})
	}
	return list
}

func formatSeconds(seconds string) string {
	if d, _ := time.ParseDuration(seconds + "s"); d > 0 {
		return text.Duration(d)
	}
	return "0s"
}
