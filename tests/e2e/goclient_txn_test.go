package e2e

import (
	"context"
	"errors"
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
		err := pool.TxnWith(ctx, patientTxn, func(tx *kahuna.Tx) error {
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

// goRepeatedWrites runs a function that reads a key or takes a number, and whose helper then writes the same name.
func goRepeatedWrites(t *testing.T, s *framework.Server, pool *kahuna.Pool) {
	c := connect(t, s.Listen)
	errorOf := func(_ any, err error) error { return err }
	run := func(use string, helper func(ctx context.Context) error) {
		t.Helper()
		attempts := 0
		err := pool.TxnWith(t.Context(), patientTxn, func(tx *kahuna.Tx) error {
			attempts++
			tx.Do(t.Context(), use, "stock")
			tx.Set(t.Context(), "order", "placed")
			return helper(tx.Context())
		})
		if err == nil || attempts != 2 || !strings.Contains(err.Error(), "that write remains") {
			t.Errorf("after %s, attempt %d returned %v", use, attempts, err)
		}
	}
	run("GET", func(ctx context.Context) error { return errorOf(pool.Do(ctx, "INCR", "stock")) })
	run("GET", func(ctx context.Context) error {
		return pool.TxnWith(ctx, patientTxn, func(tx *kahuna.Tx) error { return errorOf(tx.Do(ctx, "INCR", "stock")) })
	})
	expect(t, c, `$"2"`, "GET", "stock")
	run("SEQNEXT", func(ctx context.Context) error { return errorOf(pool.Sequence("stock").Next(ctx)) })
	expect(t, c, "2", "SEQNEXT", "stock")
	expect(t, c, "0", "EXISTS", "order")
}
