package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
)

// guard refuses the writes that a transaction's function would repeat. If the function writes one of its transaction's keys
// outside that transaction, the write commits at once and makes the attempt conflict. Each further attempt would do the same.
//
// A guard asks for the keys of a command only if an argument recurs.
type guard struct {
	pool *Pool
	// outer is the guard of the surrounding transaction, or nil.
	outer *guard

	mu sync.Mutex
	// start is the timestamp of the attempt while its function is running, and otherwise 0.
	start int64
	// bypassed is set if this attempt's function has sent a command around the transaction.
	bypassed bool
	// commands are those that are not in byArgument yet.
	commands [][]string
	// byArgument has, for each argument, one command for each place in which it has occurred.
	byArgument map[string]map[place][]string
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

// begin precedes the function of an attempt. A write before the key's first use makes an optimistic attempt conflict too.
// Only the next one can refuse it, so it keeps the commands.
func (g *guard) begin(start int64, pessimistic bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if pessimistic || !g.bypassed {
		g.commands, g.byArgument = nil, map[string]map[place][]string{}
	}
	g.start, g.bypassed = start, false
}

func (g *guard) end() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.start = 0
}

// record notes a command of the transaction.
func (g *guard) record(args []string) {
	command := withUpperName(args)
	historical := command[0] == "KGET" && optionIndex(command, "ASOF", 2) >= 0
	g.mu.Lock()
	defer g.mu.Unlock()
	if !historical && !concernsLocks(command) {
		g.commands = append(g.commands, command)
	}
}

// bypass notes a command outside the transaction. It returns the running attempt's commands that share an argument with it.
func (g *guard) bypass(command []string) (start int64, sharing map[string][][]string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.start == 0 {
		return 0, nil
	}
	for _, recorded := range g.commands {
		for position, arg := range recorded[1:] {
			if g.byArgument[arg] == nil {
				g.byArgument[arg] = map[place][]string{}
			}
			g.byArgument[arg][place{recorded[0], position}] = recorded
		}
	}
	g.commands, g.bypassed = nil, true
	sharing = map[string][][]string{}
	for _, arg := range command[1:] {
		if commands := g.byArgument[arg]; commands != nil {
			sharing[arg] = slices.Collect(maps.Values(commands))
		}
	}
	return g.start, sharing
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
	start, sharing := g.bypass(command)
	if len(sharing) == 0 || concernsLocks(command) || takesEffectOnce(command) {
		return nil
	}
	_, written, err := g.keysOf(ctx, command)
	for _, name := range written {
		used, err := g.anyUses(ctx, sharing[name], name, concernsSequence(command))
		if err != nil {
			return err
		}
		if used && (concernsSequence(command) || !g.wasMissing(ctx, name, start)) {
			return fmt.Errorf("the surrounding transaction uses %q, so each of its attempts would repeat this write; use its tx instead", name)
		}
	}
	return err
}

func (g *guard) anyUses(ctx context.Context, commands [][]string, name string, sequence bool) (bool, error) {
	for _, command := range commands {
		if concernsSequence(command) != sequence {
			continue
		}
		if keys, _, err := g.keysOf(ctx, command); err != nil || slices.Contains(keys, name) {
			return err == nil, err
		}
	}
	return false, nil
}

func (g *guard) wasMissing(ctx context.Context, key string, at int64) bool {
	_, err := g.pool.GetAt(ctx, key, at)
	return errors.Is(err, ErrNotFound)
}

// keysOf returns the keys of a command, and those that it may write.
func (g *guard) keysOf(ctx context.Context, command []string) (keys, written []string, err error) {
	switch command[0] {
	case "KGET":
		return command[1:2], nil, nil
	case "KSET", "KDEL":
		return command[1:2], command[1:2], nil
	}
	r, err := g.pool.call(ctx, true, append([]string{"COMMAND", "GETKEYSANDFLAGS"}, command...)...)
	switch {
	case serverErrorHas(err, "NOPERM "):
		return command[1:2], nil, nil
	case serverErrorHas(err, "ERR ") && !Unchanged(err): // The command has no keys.
		return nil, nil, nil
	case err != nil:
		return nil, nil, withoutEffect(err)
	}
	for _, entry := range r.Parts {
		key, flags := entry.Parts[0].Text, entry.Parts[1].Parts
		keys = append(keys, key)
		if !slices.ContainsFunc(flags, func(flag Reply) bool { return flag.Text == "RO" }) {
			written = append(written, key)
		}
	}
	return keys, written, nil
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
	case "SETNX", "MSETNX", "HSETNX", "SEQCREATE":
		return true
	}
	return false
}
