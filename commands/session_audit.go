package commands

import (
	"context"
	"regexp"
	"slices"
	"strings"

	"kahuna/commands/command"
	"kahuna/internal/redis/audit"
)

const redacted = "(redacted)"

// auditACLRules hides passwords and their hashes.
func auditACLRules(args []string, failed bool) []string {
	if failed {
		args = args[:1]
	}
	for i := range args { // The first argument is a rule if the client forgot the user's name.
		if strings.IndexAny(args[i], "><#!") == 0 {
			args[i] = args[i][:1] + redacted
		}
	}
	return args
}

var secretSetting = regexp.MustCompile(`(?i)pass|secret|auth`)

// auditSettings hides the values of secret settings.
func auditSettings(args []string, failed bool) []string {
	if failed {
		return args[:1]
	}
	for i := 1; i < len(args); i += 2 {
		if secretSetting.MatchString(args[i-1]) {
			args[i] = redacted
		}
	}
	return args
}

// sessionAudit writes a session's entries to the audit log. Writes within a transaction are held
// until it ends, so that each has one entry with the transaction's outcome. Only the connection's
// goroutine uses it.
type sessionAudit struct {
	s       *Session
	pending []pendingAudit
	// heldWrites is the set of the writes in pending.
	heldWrites map[keyWrite]bool
}

// pendingAudit is a privileged command, which has a row, or the write of a key.
type pendingAudit struct {
	row   *command.Row
	write keyWrite
	event audit.Event
}

// pendingAuditsMax bounds the entries that one transaction holds per command.
const pendingAuditsMax = 1000

const (
	outcomeOK         = "ok"
	outcomeRolledBack = "rolled back"
	outcomeUncertain  = "UNCERTAIN"
)

// wrap returns a request that executes r and records it. Top-level commands, MULTI, BEGIN and
// scripts all execute requests, so none of them can bypass the log.
func (a *sessionAudit) wrap(line commandLine, r *command.Request) command.Request {
	row, args := line.row, line.args[line.row.Words():]
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		err := c.Perform(ctx, r)
		words := make([]string, len(args))
		for i, arg := range args {
			words[i] = string(arg)
		}
		e := a.event(audit.Line(commandName(row), row.Audit(words, err != nil)), outcomeOf(err))
		e.Database = int(line.db)
		if err == nil && c.InTxn && row.Has("write") {
			a.hold(row, e)
		} else {
			a.s.h.audit.Record(e)
		}
		return err
	}}
}

// commandName returns the name of a command as users type it.
func commandName(row *command.Row) string {
	return strings.ToUpper(strings.ReplaceAll(row.FullName(), "|", " "))
}

func (a *sessionAudit) event(command, outcome string) audit.Event {
	return audit.Event{User: a.s.auth.userName(), Client: a.s.Conn.Remote, Name: a.s.info.getName(), Command: command, Outcome: outcome}
}

// outcomeOf returns only the prefix of an error, because its text can quote a secret.
func outcomeOf(err error) string {
	if err == nil {
		return outcomeOK
	}
	prefix, _, _ := strings.Cut(command.ErrorText(err), " ")
	return prefix
}

func (a *sessionAudit) hold(row *command.Row, e audit.Event) {
	held := 0
	for i := range a.pending {
		if p := &a.pending[i]; p.row == row {
			if held++; held == pendingAuditsMax {
				p.event.Omitted++
				return
			}
		}
	}
	a.pending = append(a.pending, pendingAudit{row: row, event: e})
}

// discard drops the entries of a transaction's attempt that is repeated.
func (a *sessionAudit) discard() { a.pending, a.heldWrites = nil, nil }

// recordPending records the held entries from index from on. Their writes were committed, or failed with
// err, or else were rolled back.
func (a *sessionAudit) recordPending(from int, committed bool, err error) {
	if len(a.pending) <= from {
		return
	}
	outcome := outcomeOf(err)
	if !committed && outcome != outcomeUncertain {
		outcome = outcomeRolledBack
	}
	for _, p := range a.pending[from:] {
		p.event.Outcome = outcome
		a.s.h.audit.Record(p.event)
		delete(a.heldWrites, p.write)
	}
	if from == 0 {
		a.heldWrites = nil
	}
	a.pending = slices.Clone(a.pending[:from]) // frees the recorded entries
}

// denied records that the user lacks the permission for a command.
func (a *sessionAudit) denied(row *command.Row, args [][]byte) {
	if row.Audit != nil {
		a.s.h.audit.Deny(a.event(commandName(row), "NOPERM"))
	}
	for _, w := range a.namedWrites(commandLine{row, args, a.s.database()}) {
		a.s.h.audit.Deny(a.writeEvent(w, "NOPERM"))
	}
}

// failedLogin records a failed AUTH or HELLO as user.
func (a *sessionAudit) failedLogin(user, command string, err error) {
	a.s.h.audit.Deny(audit.Event{User: user, Client: a.s.Conn.Remote, Command: command, Outcome: outcomeOf(err)})
}
