package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
)

// guard refuses the writes that a transaction's function would repeat. If the function writes one of its transaction's keys
// outside that transaction, the write commits at once and makes the attempt conflict. Each further attempt would do the same.
type guard struct {
	pool *Pool
	// outer is the guard of the surrounding transaction, or nil.
	outer *guard

	mu sync.Mutex
	// start is the timestamp of the last attempt, and running is set during its function.
	start   int64
	running bool
	usage   usage
	// outside has this attempt's certain writes outside the transaction.
	outside [][]string
}

// usage holds the commands of one attempt. It asks for the keys of a command only if an argument recurs.
type usage struct {
	unindexed []*usedCommand
	// byArgument has, for each argument, one command for each place in which it has occurred.
	byArgument map[string]map[place]*usedCommand
}

type usedCommand struct {
	args []string
	keys map[string]bool // the result of keysOf, or nil
}

// place is the position of an argument in a command with a name.
type place struct {
	command  string
	position int
}

type guardKey struct{ pool *Pool }

// guardOf returns the guard of the pool's innermost transaction whose Tx.Context is ctx or an ancestor, or nil.
func guardOf(ctx context.Context, p *Pool) *guard {
	g, _ := ctx.Value(guardKey{p}).(*guard)
	return g
}

// run calls the function of an attempt.
func (g *guard) run(tx *Tx, fn func(*Tx) error) error {
	setRunning := func(running bool) {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.start, g.running = tx.start, running
	}
	setRunning(true)
	defer setRunning(false)
	return fn(tx)
}

// record notes a command of the transaction.
func (g *guard) record(args ...string) {
	command := withUpperName(args)
	historical := command[0] == "KGET" && optionIndex(command, "ASOF", 2) >= 0
	g.mu.Lock()
	defer g.mu.Unlock()
	if !historical && !concernsLocks(command) {
		g.usage.unindexed = append(g.usage.unindexed, &usedCommand{args: command})
	}
}

// check returns an error if a command may write a key that the transaction, or one around it, has used. g may be nil.
func (g *guard) check(ctx context.Context, args ...string) error {
	if g == nil {
		return nil
	}
	if err := g.outer.check(ctx, args...); err != nil {
		return err
	}
	command := withUpperName(args)
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.running || concernsLocks(command) || takesEffectOnce(command) {
		return nil
	}
	if alwaysChanges(command) {
		g.outside = append(g.outside, command)
	}
	names, err := g.existing(ctx, &g.usage, command)
	if len(names) > 0 {
		return fmt.Errorf("the surrounding transaction uses %q, so this write could conflict with each of its attempts; "+
			"use its tx instead, or write after it has ended", names[0])
	}
	return err
}

// prepareRetry finds the writes that preceded their key's first use, and makes the next attempt refuse them.
func (g *guard) prepareRetry(ctx context.Context, optimisticConflict bool) error {
	used, outside := g.usage, g.outside // No check changes them between attempts.
	g.usage, g.outside = usage{}, nil
	if !optimisticConflict {
		return nil
	}
	for _, command := range outside {
		names, err := g.existing(ctx, &used, command)
		if err != nil {
			return err
		}
		read := "KGET"
		if concernsSequence(command) {
			read = "SEQGET"
		}
		for _, name := range names {
			g.record(read, name)
		}
	}
	return nil
}

// existing is usage.writtenBy, without the keys that were missing when the attempt began.
func (g *guard) existing(ctx context.Context, u *usage, command []string) ([]string, error) {
	names, err := u.writtenBy(ctx, g.pool, command)
	if err != nil || concernsSequence(command) {
		return names, err
	}
	return slices.DeleteFunc(names, func(key string) bool {
		_, err := g.pool.GetAt(ctx, key, g.start)
		return errors.Is(err, ErrNotFound)
	}), nil
}

// writtenBy returns the used keys or sequences that another command may write.
func (u *usage) writtenBy(ctx context.Context, p *Pool, command []string) (names []string, err error) {
	u.index()
	if !slices.ContainsFunc(command[1:], func(arg string) bool { return u.byArgument[arg] != nil }) {
		return nil, nil
	}
	keys, err := keysOf(ctx, p, command)
	for name, written := range keys {
		for _, used := range u.byArgument[name] {
			if written && used.keys == nil && err == nil {
				used.keys, err = keysOf(ctx, p, used.args)
			}
			if _, isKey := used.keys[name]; written && isKey && concernsSequence(used.args) == concernsSequence(command) {
				names = append(names, name)
				break
			}
		}
	}
	return names, err
}

func (u *usage) index() {
	if u.byArgument == nil {
		u.byArgument = map[string]map[place]*usedCommand{}
	}
	for _, used := range u.unindexed {
		for position, arg := range used.args[1:] {
			if u.byArgument[arg] == nil {
				u.byArgument[arg] = map[place]*usedCommand{}
			}
			u.byArgument[arg][place{used.args[0], position}] = used
		}
	}
	u.unindexed = nil
}

// keysOf returns the keys of a command, and whether it may write each.
func keysOf(ctx context.Context, p *Pool, command []string) (map[string]bool, error) {
	if writes := command[0] == "KSET" || command[0] == "KDEL"; writes || command[0] == "KGET" {
		return map[string]bool{command[1]: writes}, nil
	}
	keys := map[string]bool{}
	r, err := p.call(ctx, true, append([]string{"COMMAND", "GETKEYSANDFLAGS"}, command...)...)
	switch {
	case serverErrorHas(err, "NOPERM "):
		keys[command[1]] = false
	case serverErrorHas(err, "ERR ") && !Unchanged(err): // The command has no keys.
	case err != nil:
		return nil, withoutEffect(err)
	}
	for _, entry := range r.Parts {
		key, flags := entry.Parts[0].Text, entry.Parts[1].Parts
		keys[key] = keys[key] || !slices.ContainsFunc(flags, func(flag Reply) bool { return flag.Text == "RO" })
	}
	return keys, nil
}

func withUpperName(args []string) []string {
	return append([]string{strings.ToUpper(args[0])}, args[1:]...)
}

func concernsLocks(command []string) bool {
	return strings.HasPrefix(command[0], "LOCK") || command[0] == "UNLOCK" || command[0] == "LEASE"
}

func concernsSequence(command []string) bool { return strings.HasPrefix(command[0], "SEQ") }

// optionIndex returns the position of an option at or after first, or -1.
func optionIndex(command []string, option string, first int) int {
	for i := first; i < len(command); i++ {
		if strings.EqualFold(command[i], option) {
			return i
		}
	}
	return -1
}

func takesEffectOnce(command []string) bool {
	switch command[0] {
	case "SET", "KSET":
		revision := optionIndex(command[:len(command)-1], "IFREV", 3)
		return optionIndex(command, "NX", 3) >= 0 || revision >= 0 && command[revision+1] == "0"
	case "SEQNEXT":
		return optionIndex(command, "IDEM", 2) >= 0
	case "GETEX":
		return len(command) == 2
	case "SETNX", "MSETNX", "HSETNX", "SEQCREATE":
		return true
	}
	return false
}

func alwaysChanges(command []string) bool {
	if command[0] == "SET" || command[0] == "KSET" {
		given := func(option string) bool { return optionIndex(command, option, 3) >= 0 }
		return !slices.ContainsFunc([]string{"IFEQ", "IFNE", "IFREV", "IFTS"}, given)
	}
	begins := func(prefix string) bool { return strings.HasPrefix(command[0], prefix) }
	return slices.ContainsFunc([]string{"INCR", "DECR", "HINCR", "MSET", "LPUSH", "RPUSH", "XADD", "SEQNEXT"}, begins)
}
