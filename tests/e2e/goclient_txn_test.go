package e2e

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	kahuna "kahuna/client"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/framework"
)

func TestGoClientTransactions(t *testing.T) {
	longtest.SkipIfQuick(t)
	t.Parallel()
	s := start(t, framework.ServerConfig{Dir: t.TempDir()})
	pool := kahuna.NewPool(kahuna.Options{Addrs: []string{s.Listen}})
	defer pool.Close()
	t.Run("assertion", func(t *testing.T) { goAssertion(t, s, pool) })
	t.Run("repeated writes", func(t *testing.T) { goRepeatedWrites(t, s, pool) })
}

var patientTxn = kahuna.TxnOptions{Timeout: time.Minute}

func goAssertion(t *testing.T, s *framework.Server, pool *kahuna.Pool) {
	ctx, c := t.Context(), connect(t, s.Listen)
	hold, err := pool.Mutex("l", time.Hour).Lock(ctx)
	if err != nil {
		t.Fatal(err)
	}
	deleteAbsent := func(tx *kahuna.Tx) error {
		_, err := tx.Delete(ctx, "absent", kahuna.IfHeld("l", hold.Token()))
		return err
	}
	if err := pool.TxnWith(ctx, patientTxn, deleteAbsent); err != nil {
		t.Errorf("the fenced deletion returned %v", err)
	}
	for i, want := range []error{nil, kahuna.ErrLost, kahuna.ErrLost} {
		err := pool.TxnWith(ctx, kahuna.TxnOptions{Timeout: time.Minute, ContinueOnError: true}, func(tx *kahuna.Tx) error {
			tx.Do(ctx, "INCR", "n")
			tx.AssertHeld(ctx, "l", hold.Token())
			if i == 1 {
				do(t, c, "LOCKBREAK", "l")
			}
			return nil
		})
		if !errors.Is(err, want) {
			t.Errorf("transaction %d returned %v", i, err)
		}
	}
	expect(t, c, `$"1"`, "GET", "n")
	if err := pool.TxnWith(ctx, patientTxn, deleteAbsent); !errors.Is(err, kahuna.ErrCondition) {
		t.Errorf("the stale deletion returned %v", err)
	}
}

// goRepeatedWrites runs a helper in each attempt. Another client makes all but the last conflict on the helper's key
// or sequence, and the last attempt rolls back.
func goRepeatedWrites(t *testing.T, s *framework.Server, pool *kahuna.Pool) {
	type helper func(ctx context.Context) error
	c := connect(t, s.Listen)
	stock := "it's\r\n\xff" + strings.Repeat("é", 70) // CONFLICT shows only a part of it.
	parse := func(line string) []string { return strings.Split(strings.ReplaceAll(line, "@", stock), " ") }
	errorOf := func(_ any, err error) error { return err }
	direct := func(line string) helper {
		return func(ctx context.Context) error { return errorOf(pool.Do(ctx, parse(line)...)) }
	}
	nested := func(line string) helper {
		return func(ctx context.Context) error {
			return pool.TxnWith(ctx, patientTxn, func(tx *kahuna.Tx) error { return errorOf(tx.Do(ctx, parse(line)...)) })
		}
	}
	var attempt *kahuna.Tx
	// after runs a helper after a command of the attempt.
	after := func(line string, h helper) helper {
		return func(ctx context.Context) error { return errors.Join(errorOf(attempt.Do(ctx, parse(line)...)), h(ctx)) }
	}
	// check makes the attempt and the other client run the command shared.
	check := func(name string, refused, pessimistic bool, shared string, helpers ...helper) {
		t.Helper()
		do(t, c, "MSET", stock, "9", stock+"2", "9", "other", "9")
		attempts, allowed := 0, errors.New("allowed")
		err := pool.TxnWith(t.Context(), kahuna.TxnOptions{Timeout: time.Minute, Pessimistic: pessimistic}, func(tx *kahuna.Tx) error {
			attempts++
			attempt = tx
			if err := helpers[attempts-1](tx.Context()); err != nil {
				return err
			}
			if attempts == len(helpers) {
				return allowed
			}
			tx.Do(t.Context(), parse(shared)...)
			tx.Set(t.Context(), "order", "other")
			do(t, c, parse(shared)...)
			return nil
		})
		want := map[bool]string{true: "that write remains", false: "allowed"}[refused]
		if attempts != len(helpers) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: attempt %d returned %v", name, attempts, err)
		}
	}
	for name, via := range map[string]func(string) helper{"direct": direct, "nested": nested} {
		check(name, true, false, "INCR @", via("decrby @ 5"), via("decrby @ 5"))
		expect(t, c, `$"5"`, "GET", stock)
		check(name+" MSET", true, false, "INCR @", via("MSET other 1 @ 1"), via("MSET other 1 @ 1"))
		check(name+" creation", false, false, "INCR new"+name, after("GET new"+name, via("INCR new"+name)), via("INCR new"+name))
		for _, line := range []string{"APPEND @ 1", "SETEX @ 600 1", "EVAL redis.call('DECR',KEYS[1]) 1 @"} {
			check(name+" "+line, true, false, "INCR @", after("EXISTS other @", via(line)), via(line))
			check(name+" early "+line, false, false, "INCR @", via(line), via(line))
		}
		do(t, c, "RPUSH", name, "a", "b", "c")
		check(name+" pop", true, false, "RPUSH "+name+" d", after("LLEN "+name, via("LPOP "+name)), via("LPOP "+name))
		expect(t, c, "3", "LLEN", name)
		hash := name + "-hash"
		do(t, c, "HSET", hash, "n", "0")
		for _, field := range []string{"n", "new"} {
			create := "HSETNX " + hash + " " + field
			check(create, false, false, "HINCRBY "+hash+" n 1", after("HLEN "+hash, via(create+" 0")), via(create+"2 0"))
		}
		replace := func(ctx context.Context) error { return errors.Join(via("DEL @")(ctx), via("SET @ 1")(ctx)) }
		check(name+" replace", true, false, "INCR @", replace, replace)
		expect(t, c, `$"2"`, "GET", stock)
		check(name+" sequence", true, false, "SEQNEXT @", via("SEQNEXT @"), via("SEQNEXT @"))
		check(name+" IDEM", false, false, "SEQNEXT @", via("SEQNEXT @"), via("SEQNEXT @ IDEM a"))
		check(name+" missing", false, false, "DEL @", via("SET @ 1"), via("SET @ 1"))
		for _, line := range []string{
			"GET @", "SET other @", "SET @2 1", "SET @ 1 NX", "KSET @ 1 IFEQ none", "KSET @ 1 IFREV 0", "KSET @ 1 IFTS 1", "SEQNEXT @",
		} {
			check(name+" twice "+line, false, false, "INCR @", via(line), via(line))
			check(name+" first "+line, false, false, "INCR @", via(line), via("DECR @"))
			check(name+" second "+line, false, false, "INCR @", via("DECR @"), via(line))
		}
	}
	compareAndSet := func(ctx context.Context) error {
		old, _ := pool.Get(ctx, stock)
		return errorOf(pool.Set(ctx, stock, strconv.FormatInt(old.Revision, 10), kahuna.IfRevision(old.Revision)))
	}
	next := func(ctx context.Context) error { return errorOf(pool.Sequence(stock).Next(ctx)) }
	reserve := func(ctx context.Context) error { return errorOf(pool.Sequence(stock).Reserve(ctx, 2)) }
	script := nested("EVAL redis.call('DECR',KEYS[1]) 1 @")
	check("Set", true, false, "INCR @", after("EXISTS other @", compareAndSet), compareAndSet)
	for _, line := range []string{"SET other @", "LOCKINFO @", "SEQNEXT @", "ECHO @"} {
		check("Set after "+line, false, false, "GET @", after(line, compareAndSet), compareAndSet)
	}
	check("refresh", false, false, "INCR @", direct("SET @ 1"), direct("GET other"), direct("SET @ 1"))
	check("after a pause", true, false, "INCR @", after("GET @", direct("SET @ 1")), direct("GET other"), direct("SET @ 1"))
	check("early Set", false, false, "GET @", compareAndSet, compareAndSet)
	check("Sequence", true, false, "SEQNEXT @", next, reserve)
	check("script", true, false, "INCR @", after("EXISTS other @", script), script)
	check("before a pessimistic lock", false, true, "INCR @", direct("DECR @"), direct("DECR @"))

	err := pool.TxnWith(t.Context(), patientTxn, func(tx *kahuna.Tx) error {
		tx.Get(t.Context(), stock)
		return compareAndSet(tx.Context())
	})
	if err != nil {
		t.Errorf("the first write of a used key returned %v", err)
	}
}
