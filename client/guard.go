package client

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
)

// guard stops a transaction's function from repeating a write outside its transaction. Such a write commits at once. If
// the attempt uses the same name, it can then conflict, and every further attempt would write again.
//
// The rule is: if an attempt has used a name through its Tx and has also written it outside, later attempts may not write
// it outside again. In doubt, the guard allows a command.
type guard struct {
	// outer is the guard of the surrounding transaction, or nil.
	outer *guard

	mu sync.Mutex
	// used and written have the names of the current attempt. They are nil unless its function is running.
	used, written map[guardedName]bool
	// barred has the names that an earlier attempt has both used and written.
	barred map[guardedName]bool
}

// guardedName is a key or a sequence.
type guardedName struct{ kind, text string }

// access is what a command does with its first argument, as far as the guard knows.
type access int

const (
	accessNone   access = iota // It is no key or sequence, or the command reads only its history.
	accessUse                  // The command may not write, or its repetition changes nothing.
	accessDelete               // It bars nothing, but is refused like a write. Otherwise "delete, then set" would lose the key.
	accessWrite                // The command writes unless its condition fails.
)

// wrote reports whether a command with this result has certainly written.
func (a access) wrote(r Reply, err error) bool {
	empty := r.Nil() || r.Kind == '*' && len(r.Parts) == 0
	return a == accessWrite && err == nil && !empty
}

// accessOf returns the name in a command's first argument, and what the command does with it.
func accessOf(args []string) (guardedName, access) {
	command := strings.ToUpper(args[0])
	if len(args) < 2 || strings.HasPrefix(command, "LOCK") {
		return guardedName{}, accessNone
	}
	name := guardedName{"key", args[1]}
	if strings.HasPrefix(command, "SEQ") {
		name.kind = "sequence"
	}
	switch command {
	case "UNLOCK", "LEASE":
		return name, accessNone
	case "KGET":
		if hasWord(args[2:], "ASOF") {
			return name, accessNone
		}
	case "SET", "KSET":
		if setCertainlyWrites(args[min(3, len(args)):]) {
			return name, accessWrite
		}
	case "SEQNEXT":
		if !hasWord(args[2:], "IDEM") {
			return name, accessWrite
		}
	case "MSET", "SETEX", "PSETEX", "GETSET", "APPEND", "INCR", "INCRBY", "INCRBYFLOAT", "DECR", "DECRBY",
		"HSET", "HMSET", "HINCRBY", "HINCRBYFLOAT", "LPUSH", "RPUSH", "LPOP", "RPOP", "LSET", "LMOVE", "RPOPLPUSH",
		"SPOP", "ZINCRBY", "ZPOPMIN", "ZPOPMAX", "XADD":
		return name, accessWrite
	case "KDEL", "DEL":
		return name, accessDelete
	}
	return name, accessUse
}

// setCertainlyWrites reports whether a SET or KSET with these options can change an existing key, and shows that by a
// reply that is not nil. With GET, the reply is the old value even if a comparison has failed.
func setCertainlyWrites(options []string) bool {
	i := slices.IndexFunc(options, func(o string) bool { return strings.EqualFold(o, "IFREV") })
	revisionZero := i >= 0 && i+1 < len(options) && options[i+1] == "0"
	createsOnly := revisionZero || hasWord(options, "NX")
	compares := hasWord(options, "IFEQ") || hasWord(options, "IFNE")
	return !createsOnly && !(compares && hasWord(options, "GET"))
}

type guardKey struct{ pool *Pool }

// guardOf returns the guard of the pool's innermost transaction whose Tx.Context is ctx or an ancestor, or nil.
func guardOf(ctx context.Context, p *Pool) *guard {
	g, _ := ctx.Value(guardKey{p}).(*guard)
	return g
}

// run calls the function of an attempt.
func (g *guard) run(fn func() error) error {
	g.mu.Lock()
	g.used, g.written = map[guardedName]bool{}, map[guardedName]bool{}
	g.mu.Unlock()
	defer g.endAttempt()
	return fn()
}

func (g *guard) endAttempt() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for name := range g.written {
		if g.used[name] {
			g.barred[name] = true
		}
	}
	g.used, g.written = nil, nil
}

// recordUse notes a command of the transaction itself.
func (g *guard) recordUse(name guardedName, a access) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if a != accessNone && g.used != nil {
		g.used[name] = true
	}
}

// recordWrite notes a write outside the transaction and those around it. g may be nil.
func (g *guard) recordWrite(name guardedName) {
	for ; g != nil; g = g.outer {
		g.mu.Lock()
		if g.written != nil {
			g.written[name] = true
		}
		g.mu.Unlock()
	}
}

// check returns an error if the transaction or one around it refuses an access from outside. g may be nil.
func (g *guard) check(name guardedName, a access) error {
	if a != accessWrite && a != accessDelete {
		return nil
	}
	for ; g != nil; g = g.outer {
		g.mu.Lock()
		barred := g.written != nil && g.barred[name]
		g.mu.Unlock()
		if barred {
			return fmt.Errorf("an earlier attempt used %s %q in its transaction and also wrote it outside; that write remains, "+
				"and this one was refused; write through tx, or after the transaction has ended", name.kind, name.text)
		}
	}
	return nil
}

// send calls do for a command that belongs to no transaction, or returns its refusal. g may be nil.
func (g *guard) send(args []string, do func() (Reply, error)) (Reply, error) {
	if g == nil {
		return do()
	}
	name, a := accessOf(args)
	if err := g.check(name, a); err != nil {
		return Reply{}, err
	}
	r, err := do()
	if a.wrote(r, err) {
		g.recordWrite(name)
	}
	return r, err
}
