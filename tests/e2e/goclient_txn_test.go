package e2e

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	kahuna "kahuna/client"
	"kahuna/tests/framework"
)

func TestGoClientTransactions(t *testing.T) {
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

func goRepeatedWrites(t *testing.T, s *framework.Server, pool *kahuna.Pool) {
	c := connect(t, s.Listen)
	errorOf := func(_ any, err error) error { return err }
	check := func(name string, refused bool, helper func(context.Context) error) {
		do(t, c, "SET", "stock", "9")
		do(t, c, "DEL", "missing")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := pool.TxnWith(ctx, patientTxn, func(tx *kahuna.Tx) error {
			tx.Do(ctx, "mget", "missing", "stock")
			tx.Do(ctx, "SEQNEXT", "invoices")
			tx.Set(ctx, "order", "other")
			return helper(tx.Context())
		})
		if (err != nil) != refused || refused && !strings.Contains(err.Error(), "use its tx") {
			t.Errorf("%s: %v", name, err)
		}
		expect(t, c, `$"9"`, "GET", "stock")
	}
	do(t, c, "SET", "taken", "0")
	err := pool.TxnWith(t.Context(), patientTxn, func(tx *kahuna.Tx) error { // The write precedes the key's first use.
		if taken, err := pool.Do(tx.Context(), "INCR", "taken"); err != nil || taken.Int > 1 {
			return err
		}
		return errorOf(tx.Set(t.Context(), "taken", "0"))
	})
	if err == nil || !strings.Contains(err.Error(), "use its tx") {
		t.Errorf("the second attempt returned %v", err)
	}
	check("Set", true, func(ctx context.Context) error { return errorOf(pool.Set(ctx, "stock", "8")) })
	check("Next", true, func(ctx context.Context) error { return errorOf(pool.Sequence("invoices").Next(ctx)) })
	for line, refused := range map[string]bool{
		"decr stock": true, "MSET x 1 stock 1": true, "SEQNEXT invoices": true,
		"GET stock": false, "SET other stock": false, "SET stock 1 NX": false, "SEQNEXT stock": false, "DEL missing": false, "PUBLISH stock x": false,
	} {
		check(line, refused, func(ctx context.Context) error { return errorOf(pool.Do(ctx, strings.Fields(line)...)) })
		check("nested "+line, refused, func(ctx context.Context) error {
			return pool.TxnWith(ctx, patientTxn, func(tx *kahuna.Tx) error { return errorOf(tx.Do(ctx, strings.Fields(line)...)) })
		})
	}
}
