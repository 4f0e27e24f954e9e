package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
)

// helper is a part of a transaction's function.
type helper func(p *Pool, tx *Tx) error

func errorOf(_ any, err error) error { return err }

func inside(line string) helper {
	return func(_ *Pool, tx *Tx) error { return errorOf(tx.Do(context.Background(), strings.Fields(line)...)) }
}

func outside(line string) helper {
	return func(p *Pool, tx *Tx) error { return errorOf(p.Do(tx.Context(), strings.Fields(line)...)) }
}

func nest(h helper) helper {
	return func(p *Pool, tx *Tx) error { return p.Txn(tx.Context(), func(tx *Tx) error { return h(p, tx) }) }
}

// nested runs a command in a nested transaction, which commits even if the command fails.
func nested(line string) helper { return nest(ignoreError(inside(line))) }

func steps(helpers ...helper) helper {
	return func(p *Pool, tx *Tx) (err error) {
		for _, h := range helpers {
			err = errors.Join(err, h(p, tx))
		}
		return err
	}
}

func ignoreError(h helper) helper {
	return func(p *Pool, tx *Tx) error {
		h(p, tx)
		return nil
	}
}

// conflicts ends an attempt. The guard must not need the text of the error.
var conflicts = ignoreError(inside("CONFLICT"))

// serveTransactions makes all commands succeed, apart from those with the word fail, empty or invalid.
func (f *fake) serveTransactions() {
	f.intercept(func(call string) string {
		switch {
		case call == "CONFLICT":
			return "-CONFLICT\r\n"
		case strings.Contains(call, " fail"):
			return "$-1\r\n"
		case strings.Contains(call, " empty"):
			return "*0\r\n"
		case strings.Contains(call, " invalid"):
			return "-ERR invalid\r\n"
		case strings.Contains(call, " COUNT "):
			return "*3\r\n:1\r\n:2\r\n:1\r\n"
		}
		return ":1\r\n"
	})
}

// checkGuard runs one attempt for each helper, and checks whether the last one is refused. It returns the server.
func checkGuard(t *testing.T, name string, refused bool, attempts ...helper) (server *fake) {
	t.Helper()
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		server = f
		f.serveTransactions()
		n := 0
		err := p.Txn(t.Context(), func(tx *Tx) error {
			n++
			if err := attempts[n-1](p, tx); err != nil || n == len(attempts) {
				return err
			}
			return conflicts(p, tx)
		})
		if n != len(attempts) || (err != nil) != refused || refused && !strings.Contains(err.Error(), "that write remains") {
			t.Errorf("%s: attempt %d returned %v after %q", name, n, err, f.called(""))
		}
	})
	return server
}

// barK bars the key k, and barS the sequence s.
var (
	barK = steps(inside("GET k"), outside("SET k 1"))
	barS = steps(inside("SEQGET s"), outside("seqnext s"))
)

func TestGuardKnowsWhatUsesAName(t *testing.T) {
	for line, uses := range map[string]bool{
		"GET k": true, "KGET k META": true, "KGET k REV 1": true, "HSET k f v": true, "SET k 1 NX": true, "DEL k": true,
		"GET other": false, "MGET other k": false, "kget k asof 1": false, "SEQNEXT k": false, "PING": false,
		"LOCK k o 1000": false, "lockinfo k": false, "UNLOCK k o": false, "LEASE k": false,
	} {
		write := outside("INCR k")
		checkGuard(t, line+" first", uses, steps(inside(line), write), write)
		checkGuard(t, line+" last", uses, steps(write, inside(line)), write)
	}
}

func TestGuardKnowsWhatWritesAName(t *testing.T) {
	for _, c := range []struct {
		counts, refused bool
		lines           []string
	}{
		{true, true, []string{"set k NX", "SET k 1 XX GET", "KSET k 1 IFREV 1", "KSET k 1 IFEQ 0", "MSET k 1", "APPEND k 1", "INCR k",
			"INCRBY k 1", "INCRBYFLOAT k 1", "DECR k", "DECRBY k 1", "HINCRBY k f 1", "LPUSH k 1", "RPUSH k 1", "XADD k * f 1", "SEQNEXT s",
			"SETEX k 1 v", "HSET k f 1", "HINCRBYFLOAT k f 1", "LPOP k", "RPOP k", "LMOVE k l LEFT LEFT", "SPOP k", "ZINCRBY k 1 m", "ZPOPMIN k"}},
		{false, true, []string{"KSET k 1 IFEQ fail", "INCRBY k invalid", "DEL k", "KDEL k", "SET k invalid", "ZPOPMIN k empty"}},
		{false, false, []string{"SET k 1 nx", "KSET k 1 IFREV 0", "SET k 1 IFEQ 2 GET", "SET k 1 GET IFNE 2", "SEQNEXT s IDEM a",
			"GET k", "SADD k m", "SET other k", "MSET other 1 k 1", "SEQNEXT k", "INCR s"}},
	} {
		for _, line := range c.lines {
			for name, via := range map[string]func(string) helper{"outside ": outside, "nested ": nested} {
				first := steps(inside("GET k"), inside("SEQGET s"), ignoreError(via(line)))
				checkGuard(t, name+line+" first", c.counts, first, steps(outside("INCR k"), outside("SEQNEXT s")))
				f := checkGuard(t, name+line+" second", c.refused, steps(barK, barS), via(line))
				if c.refused && len(f.called(line)) > 0 {
					t.Errorf("%s%s was sent despite its refusal", name, line)
				}
			}
		}
	}
}

func TestGuardCoversTheMethodsOfAPool(t *testing.T) {
	set := func(options ...WriteOption) helper {
		return func(p *Pool, tx *Tx) error { return errorOf(p.Set(tx.Context(), "k", "v", options...)) }
	}
	for name, c := range map[string]struct {
		call            helper
		counts, refused bool
	}{
		"Set":         {set(), true, true},
		"failed Set":  {set(IfValue("fail")), false, true},
		"create-only": {set(IfRevision(0)), false, false},
		"Delete":      {func(p *Pool, tx *Tx) error { return errorOf(p.Delete(tx.Context(), "k")) }, false, true},
		"Next":        {func(p *Pool, tx *Tx) error { return errorOf(p.Sequence("s").Next(tx.Context())) }, true, true},
		"Reserve":     {func(p *Pool, tx *Tx) error { return errorOf(p.Sequence("s").Reserve(tx.Context(), 2)) }, true, true},
		"NextFor":     {func(p *Pool, tx *Tx) error { return errorOf(p.Sequence("s").NextFor(tx.Context(), "a")) }, false, false},
	} {
		first := steps(inside("GET k"), inside("SEQGET s"), ignoreError(c.call))
		checkGuard(t, name+" first", c.counts, first, steps(outside("INCR k"), outside("SEQNEXT s")))
		checkGuard(t, name+" second", c.refused, steps(barK, barS), c.call)
	}
}

func TestGuardBarsANameForAllLaterAttempts(t *testing.T) {
	use, write := inside("GET k"), outside("INCR k")
	checkGuard(t, "one attempt", false, steps(use, write, write, use, write))
	checkGuard(t, "third attempt", true, barK, steps(), write)
	checkGuard(t, "use, then write", false, use, write, write)
	checkGuard(t, "write, then use", false, write, use, write)
	checkGuard(t, "write through tx", false, barK, inside("INCR k"))
}

func TestGuardSeesOnlyTheCallsOfTheFunction(t *testing.T) {
	checkGuard(t, "other context", false, barK, func(p *Pool, _ *Tx) error { return errorOf(p.Do(context.Background(), "INCR", "k")) })
	checkGuard(t, "other pool", false, barK, func(p *Pool, tx *Tx) error {
		other := NewPool(p.o)
		defer other.Close()
		return outside("INCR k")(other, tx)
	})
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.serveTransactions()
		var kept context.Context
		p.Txn(t.Context(), func(tx *Tx) error {
			if kept != nil {
				return nil
			}
			kept = context.WithoutCancel(tx.Context())
			return steps(barK, conflicts)(p, tx)
		})
		if _, err := p.Do(kept, "INCR", "k"); err != nil {
			t.Errorf("a write after the transaction returned %v", err)
		}
	})
}

func TestGuardOfNestedTransactions(t *testing.T) {
	use, write := inside("GET k"), outside("INCR k")
	rollsBack := func(*Pool, *Tx) error { return errEnough }
	checkGuard(t, "rolled back", false, steps(use, ignoreError(nest(steps(inside("INCR k"), rollsBack)))), write)
	checkGuard(t, "used only there", false, steps(nested("GET k"), write), write)
	for name, deep := range map[string]helper{"outside": nest(write), "nested": nest(nested("INCR k"))} {
		checkGuard(t, "counted two levels up, "+name, true, steps(use, deep), write)
		checkGuard(t, "refused two levels up, "+name, true, barK, deep)
	}
	f := checkGuard(t, "ignored refusal", true, barK, nest(steps(inside("INCR other"), ignoreError(inside("INCR k")))))
	if commits := f.called("COMMIT"); len(commits) > 0 {
		t.Errorf("a refused transaction has committed: %q", f.called(""))
	}
}

func TestGuardNamesWhatItRefuses(t *testing.T) {
	name := guardedName{"sequence", "s"}
	g := &guard{barred: map[guardedName]bool{name: true}}
	err := g.run(func() error { return g.check(name, accessWrite) })
	if !strings.HasPrefix(fmt.Sprint(err), `an earlier attempt used sequence "s" in its transaction`) {
		t.Error(err)
	}
}
