package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
)

// quotedBytes is how much of a name an error reply shows.
const quotedBytes = 128

// guard refuses the writes that a transaction's function would repeat. If the function writes one of its transaction's keys
// outside that transaction, the write commits at once and makes the attempt conflict. Later attempts must not change that
// key in this way again. In doubt, the guard allows a write.
type guard struct {
	pool *Pool
	// outer is the guard of the surrounding transaction, or nil.
	outer *guard

	mu sync.Mutex
	// start is the timestamp of the last attempt, and running is set during its function.
	start   int64
	running bool
	// commands and writes are those of the last attempt.
	commands [][]string
	writes   []outsideWrite
	// causes has the outside writes that have caused a conflict.
	causes map[use]bool
	// earlyCauses are those that preceded their name's first use. They last for one attempt.
	earlyCauses []use
}

// writtenName is a key or a sequence.
type writtenName struct {
	sequence bool
	text     string
}

// use is the way in which a request outside the transaction has used a name. The reply to a command does not show whether
// it has written, so only the same command with the name as the same argument counts as its repetition.
type use struct {
	name writtenName
	// command and argument are zero for a sequence and for a nested transaction, whose writes are known.
	command  string
	argument int
}

// usesOf returns what a command may write each time that it runs. Any argument may be a key.
func usesOf(args []string) (uses []use) {
	command := strings.ToUpper(args[0])
	if strings.HasSuffix(command, "SETNX") {
		return nil
	}
	if command == "SEQNEXT" && len(args) > 1 {
		if slices.ContainsFunc(args[2:], func(option string) bool { return strings.EqualFold(option, "IDEM") }) {
			return nil
		}
		return []use{{name: writtenName{sequence: true, text: args[1]}}}
	}
	for i, arg := range args[1:] {
		uses = append(uses, use{writtenName{text: arg}, command, i})
	}
	return uses
}

// alwaysChanges reports whether a command is known to change its key each time that it runs.
func alwaysChanges(args []string) bool {
	command := strings.ToUpper(args[0])
	if command == "SET" || command == "KSET" {
		isCondition := func(option string) bool {
			return slices.Contains([]string{"NX", "IFEQ", "IFNE", "IFREV", "IFTS"}, strings.ToUpper(option))
		}
		return !slices.ContainsFunc(args[min(3, len(args)):], isCondition)
	}
	begins := func(prefix string) bool { return strings.HasPrefix(command, prefix) }
	return command == "MSET" || slices.ContainsFunc([]string{"INCR", "DECR", "HINCR", "LPUSH", "RPUSH", "XADD", "SEQNEXT"}, begins)
}

// kindUsedBy returns the kind of the names whose present state a command with arguments may use, or "".
func kindUsedBy(args []string) string {
	command := strings.ToUpper(args[0])
	historical := command == "KGET" && slices.ContainsFunc(args[2:], func(option string) bool { return strings.EqualFold(option, "ASOF") })
	concernsLocks := strings.HasPrefix(command, "LOCK") || command == "UNLOCK" || command == "LEASE"
	if historical || concernsLocks {
		return ""
	}
	return writtenName{sequence: strings.HasPrefix(command, "SEQ")}.kind()
}

// outsideWrite is a successful request outside the transaction.
type outsideWrite struct {
	use
	// position is the number of the attempt's commands before it.
	position int
	// commit is the timestamp of a nested transaction, which may only have read the key, or 0.
	commit int64
	// always is the result of alwaysChanges.
	always bool
}

type guardKey struct{ pool *Pool }

// guardOf returns the guard of the pool's innermost transaction whose Tx.Context is ctx or an ancestor, or nil.
func guardOf(ctx context.Context, p *Pool) *guard {
	g, _ := ctx.Value(guardKey{p}).(*guard)
	return g
}

// run calls the function of an attempt.
func (g *guard) run(tx *Tx, fn func(*Tx) error) error {
	g.mu.Lock()
	g.start, g.running = tx.start, true
	g.commands, g.writes = nil, nil
	g.mu.Unlock()
	defer func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.running = false
	}()
	return fn(tx)
}

// recordCommand notes a command of the transaction.
func (g *guard) recordCommand(args []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.commands = append(g.commands, slices.Clone(args))
}

// recordWrite notes a write outside the transaction and those around it.
func (g *guard) recordWrite(u use, commit int64, always bool) {
	for ; g != nil; g = g.outer {
		g.mu.Lock()
		if g.running {
			g.writes = append(g.writes, outsideWrite{u, len(g.commands), commit, always})
		}
		g.mu.Unlock()
	}
}

// findCause notes the name in the attempt's error, if an outside write of it has caused that error. Other goroutines do
// not use the fields that it needs, because the function is not running.
func (g *guard) findCause(ctx context.Context, err error, pessimistic bool) {
	for _, u := range g.earlyCauses {
		delete(g.causes, u)
	}
	g.earlyCauses = nil
	// If one early write of a name counts, all do. A deletion could otherwise precede a write that is then refused.
	early := map[writtenName]bool{}
	for _, w := range g.writes {
		// A pessimistic attempt sees the writes that precede its lock. An early write with a condition may be a
		// repair that is safe to repeat, such as the refill of a bucket.
		if w.always && !pessimistic && w.name.isNamedBy(err) {
			early[w.name] = early[w.name] || g.uses(ctx, g.commands, w.name)
		}
	}
	for _, w := range g.writes {
		if g.causes[w.use] || !w.name.isNamedBy(err) || !g.existed(ctx, w.name, g.start) {
			continue
		}
		if !g.uses(ctx, g.commands[:w.position], w.name) {
			if !early[w.name] {
				continue
			}
			g.earlyCauses = append(g.earlyCauses, w.use)
		}
		certain := w.commit == 0 || w.name.sequence
		g.causes[w.use] = certain || g.version(ctx, w.name, w.commit).number("timestamp") == w.commit
	}
}

// uses reports whether a name is a key of some command. It asks the server once for each command and position.
func (g *guard) uses(ctx context.Context, commands [][]string, name writtenName) bool {
	asked := map[use]bool{}
	return slices.ContainsFunc(commands, func(args []string) bool {
		place := use{name, args[0], slices.Index(args[1:], name.text)}
		if place.argument < 0 || asked[place] || kindUsedBy(args) != name.kind() {
			return false
		}
		asked[place] = true
		keys, err := g.pool.call(ctx, true, append([]string{"COMMAND", "GETKEYSANDFLAGS"}, args...)...)
		if err != nil {
			return place.argument == 0 && serverErrorHas(err, "NOPERM ")
		}
		return slices.ContainsFunc(keys.Parts, func(key Reply) bool { return key.Parts[0].Text == name.text })
	})
}

// existed reports whether a name is a sequence, or a key that was readable at a timestamp.
func (g *guard) existed(ctx context.Context, name writtenName, at int64) bool {
	return name.sequence || len(g.version(ctx, name, at).Parts) > 0
}

// version returns the metadata of a key at a timestamp. It has no parts if the key is missing or unreadable.
func (g *guard) version(ctx context.Context, key writtenName, at int64) *Reply {
	r, _ := g.pool.call(ctx, true, "KGET", key.text, "META", "ASOF", decimal(at))
	return &r
}

// repeats reports whether a write would repeat a cause in the transaction or in one around it. A write that creates its
// key does not.
func (g *guard) repeats(ctx context.Context, u use) bool {
	if g == nil {
		return false
	}
	g.mu.Lock()
	isCause := g.running && (g.causes[u] || g.causes[use{name: u.name}])
	start := g.start
	g.mu.Unlock()
	if !isCause {
		return g.outer.repeats(ctx, u)
	}
	return g.existed(ctx, u.name, start)
}

// wouldChange reports whether a command changes a key, by running it in a transaction that rolls back.
func (g *guard) wouldChange(ctx context.Context, args []string, key string) (changes bool) {
	_ = g.pool.Txn(ctx, func(tx *Tx) error {
		_, err := tx.Do(ctx, args...)
		changes = err == nil && tx.hasWritten(ctx, key)
		return errTxDone
	})
	return changes
}

// send calls do for a command that belongs to no transaction, or returns its refusal. g may be nil.
func (g *guard) send(ctx context.Context, args []string, do func() (Reply, error)) (Reply, error) {
	if g == nil {
		return do()
	}
	uses := usesOf(args)
	for _, u := range uses {
		if g.repeats(ctx, u) && (u.name.sequence || g.wouldChange(ctx, args, u.name.text)) {
			return Reply{}, u.name.refusal()
		}
	}
	r, err := do()
	// Nil usually means a failed condition, but a script can return it after a write.
	mayHaveWritten := !r.Nil() || strings.HasPrefix(strings.ToUpper(args[0]), "EVAL")
	if err == nil && mayHaveWritten {
		always := alwaysChanges(args)
		for _, u := range uses {
			g.recordWrite(u, 0, always)
		}
	}
	return r, err
}

// nestedCandidates returns the names that the attempt may have written, if it is nested. A name maps to true if
// alwaysChanges holds for one of its commands.
func (g *guard) nestedCandidates() map[writtenName]bool {
	if g.outer == nil {
		return nil
	}
	names := map[writtenName]bool{}
	for _, args := range g.commands {
		always := alwaysChanges(args)
		for _, u := range usesOf(args) {
			names[u.name] = names[u.name] || always
		}
	}
	return names
}

// checkCommit returns a refusal if the commit would repeat a write that has made a surrounding transaction conflict.
func (g *guard) checkCommit(ctx context.Context, tx *Tx) error {
	for name := range g.nestedCandidates() {
		if g.outer.repeats(ctx, use{name: name}) && (name.sequence || tx.hasWritten(ctx, name.text)) {
			return name.refusal()
		}
	}
	return nil
}

// recordCommit tells the surrounding transactions of the commit.
func (g *guard) recordCommit(timestamp int64) {
	for name, always := range g.nestedCandidates() {
		g.outer.recordWrite(use{name: name}, timestamp, always)
	}
}

func (n writtenName) kind() string {
	if n.sequence {
		return "sequence"
	}
	return "key"
}

func (n writtenName) isNamedBy(err error) bool {
	quoted := strings.NewReplacer("\r", " ", "\n", " ").Replace(n.text[:min(len(n.text), quotedBytes)])
	server, ok := errors.AsType[*ServerError](err)
	return ok && strings.HasPrefix(server.Text, fmt.Sprintf("CONFLICT %s '%s' ", n.kind(), quoted))
}

func (n writtenName) refusal() error {
	return fmt.Errorf("an earlier attempt wrote %s %q outside its transaction and then conflicted; that write remains, "+
		"and this repetition was refused; use its tx instead, or write after it has ended", n.kind(), n.text)
}
