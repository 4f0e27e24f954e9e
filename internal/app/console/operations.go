package console

import (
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
	if s.Problem = problemOf(err); err == nil {
		s.Value = parse(result)
	}
	return s
}

type operations struct {
	Cluster       section[*health.Report]
	NewestVersion int
	Backups       section[backups]
	Holds         section[[]snapshotHold]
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
	r.conn.busy = 0 // The status has its own interval.
	if err == nil && report.Stale {
		// These commands would wait for their timeouts.
		noMajority := &problem{Title: "Not available without a majority"}
		o.Backups.Problem, o.Holds.Problem = noMajority, noMajority
	} else {
		o.Backups, o.Holds = load(r, parseBackups, "BACKUP", "STATUS"), load(r, parseSnapshotHolds, "SNAPSHOT", "LIST")
	}
	o.Slow, o.Clients = load(r, parseSlowLog, "SLOWLOG", "GET", strconv.Itoa(operationsRows)), load(r, parseClients, "CLIENT", "LIST")
	forStatus := r.refresh
	r.live()
	r.refresh = max(r.refresh, forStatus)
	return o, nil
}

type backups struct {
	Target, Full, Incremental string
	Encrypted, Running        bool
	LastSuccess, NextRun      int64 // Unix milliseconds, or 0
	LastError, NextKind       string
	Recent                    []backup
}

type backup struct {
	ID, Since, Names, Bytes int64
	State, Node, Path       string
}

func parseBackups(r reply) backups {
	b := backups{
		Target: r.field("target").Text, Full: r.field("full-schedule").Text, Incremental: r.field("incremental-schedule").Text,
		Encrypted: r.field("encrypted").Int != 0, Running: r.field("running").Int != 0,
		LastSuccess: r.field("last-success-ms").Int, NextRun: r.field("next-run-ms").Int,
		LastError: r.field("last-error").Text, NextKind: r.field("next-run-kind").Text,
	}
	for _, one := range r.field("recent").list() {
		b.Recent = append(b.Recent, backup{one.field("id").Int, one.field("since").Int, one.field("names").Int, one.field("bytes").Int,
			one.field("state").Text, one.field("node").Text, one.field("path").Text})
	}
	return b
}

type snapshotHold struct {
	ID                  string
	Timestamp, TTLMilli int64
}

func parseSnapshotHolds(r reply) (all []snapshotHold) {
	for _, h := range firstN(r.list(), pageRows) {
		all = append(all, snapshotHold{h.field("id").Text, h.field("timestamp").Int, h.field("ttl-ms").Int})
	}
	return all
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
