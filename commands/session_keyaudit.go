package commands

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"unicode"

	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/internal/redis/acl"
	"kahuna/internal/redis/audit"
)

// The setting audit-prefixes adds the writes of keys to the audit log. A command takes the same path as without it. The results
// of its operations tell which keys it has changed, and the node that holds the client's connection writes the entries:
//
//   - A change outside a transaction is recorded at once.
//   - A change inside one is held until the commit. A repeated attempt discards what its predecessor has held.
//   - A command that runs at the leader returns its changes with its reply; see shippedRun.attempt.
//   - After UNCERTAIN, the results are unknown, so the keys in the command's arguments are recorded.

// AuditPrefixesSetting is the name of that setting.
const AuditPrefixesSetting = "audit-prefixes"

// splitAuditPrefixes returns the words of the setting. A prefix may end with a star, so that a lone one selects all keys.
func splitAuditPrefixes(value string) []string {
	return strings.FieldsFunc(value, func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
}

func auditPrefixesTunable(h *Handler) Tunable {
	canonical := func(value string) string { return strings.Join(splitAuditPrefixes(value), ",") }
	get := func() string { return strings.Join(*cmp.Or(h.auditPrefixes.Load(), new([]string)), ",") }
	return Tunable{Name: AuditPrefixesSetting, Shared: true, Get: get, Canonical: canonical, Check: func(value string) (func(), string) {
		if err := h.Backend.ClusterVersion().Require(op.V11, AuditPrefixesSetting); err != nil { // An older node would log nothing.
			return nil, err.Error()
		}
		if slices.ContainsFunc(splitAuditPrefixes(value), func(word string) bool { return strings.Contains(strings.TrimSuffix(word, "*"), "*") }) {
			return nil, "argument must be a list of prefixes, in which only the last character may be a star"
		}
		return nil, ""
	}}
}

// SetAuditPrefixes applies a value of audit-prefixes on this node.
func (h *Handler) SetAuditPrefixes(value string) {
	var prefixes *[]string
	if words := splitAuditPrefixes(value); len(words) > 0 {
		prefixes = &words
	}
	h.auditPrefixes.Store(prefixes)
	h.AuditsKeys.Store(prefixes != nil)
}

// audits reports whether the setting selects a key, as its client names it.
func (h *Handler) audits(key []byte) bool {
	prefixes := h.auditPrefixes.Load()
	return prefixes != nil && slices.ContainsFunc(*prefixes, func(prefix string) bool {
		return bytes.HasPrefix(key, []byte(strings.TrimSuffix(prefix, "*")))
	})
}

// keyWrite is the change of a key by a command.
type keyWrite struct {
	command string // see commandName
	key     string // the stored name
}

// NoteChanges implements command.Host.
func (h host) NoteChanges(row *command.Row, ops []op.Op, out []op.Outcome, inTxn bool) {
	a := &h.s.audit
	held := len(a.pending)
	for i, o := range ops {
		name := o.Target()
		changed := name.Space == op.SpaceKey && out[i].Err == nil && op.MayHaveChanged(o, &out[i].Result)
		if changed && o.Kind() != op.KindDeleteExpired && h.s.h.audits(op.ClientName(name.Key)) {
			a.holdWrite(keyWrite{commandName(cmp.Or(row, h.s.txn.command.row)), string(name.Key)})
		}
	}
	if !inTxn {
		a.recordPending(held, true, nil)
	}
}

// holdWrite holds an entry, unless the transaction has one for that command and key.
func (a *sessionAudit) holdWrite(w keyWrite) {
	if a.heldWrites[w] {
		return
	}
	if a.heldWrites == nil {
		a.heldWrites = map[keyWrite]bool{}
	}
	a.heldWrites[w] = true
	a.pending = append(a.pending, pendingAudit{write: w, event: a.writeEvent(w, outcomeOK)})
}

func (a *sessionAudit) writeEvent(w keyWrite, outcome string) audit.Event {
	e := a.event(w.command, outcome)
	e.Key, e.Database = string(op.ClientName([]byte(w.key))), int(op.DatabaseOf([]byte(w.key)))
	return e
}

// discardWrites drops the held changes of keys, and keeps the privileged commands.
func (a *sessionAudit) discardWrites() {
	a.pending = slices.DeleteFunc(a.pending, func(p pendingAudit) bool { return p.row == nil })
	a.heldWrites = nil
}

// noteReply records the keys that commands may have changed if their reply is UNCERTAIN. Inside BEGIN, only COMMIT can change any.
func (a *sessionAudit) noteReply(reply []byte, lines ...commandLine) {
	if !a.s.h.AuditsKeys.Load() || !bytes.HasPrefix(reply, []byte("-"+outcomeUncertain+" ")) || a.s.txn.inStep {
		return
	}
	for _, l := range lines {
		for _, w := range a.namedWrites(l) {
			a.s.h.audit.Record(a.writeEvent(w, outcomeUncertain))
		}
	}
}

// namedWrites returns the audited keys that a command line asks to write.
func (a *sessionAudit) namedWrites(l commandLine) (all []keyWrite) {
	if l.row == nil || !a.s.h.AuditsKeys.Load() || cmp.Or(l.row.KeySpace, op.SpaceKey) != op.SpaceKey {
		return nil
	}
	for _, key := range l.row.ACLRequest(l.args, nil).Keys {
		if key.Need&acl.Write != 0 && a.s.h.audits(key.Name) {
			all = append(all, keyWrite{commandName(l.row), string(l.db.Qualify(key.Name))})
		}
	}
	return all
}
