package client

import (
	"context"
	"testing"
	"time"
)

func TestTxnOptions(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.script(map[string][]string{"BEGIN": {":4\r\n", ":5\r\n"}, "COMMIT": {"-CONFLICT any cause\r\n", ":9\r\n"}})
		var start int64
		fn := func(tx *Tx) error {
			start = tx.Start()
			return nil
		}
		if err := p.TxnWith(t.Context(), TxnOptions{Timeout: -1}, fn); err == nil {
			t.Error("a negative timeout was accepted")
		}
		err := p.TxnWith(t.Context(), TxnOptions{Pessimistic: true, Timeout: time.Minute}, fn)
		if err != nil || start != 5 || len(f.called("BEGIN PESSIMISTIC TIMEOUT 60000")) != 2 {
			t.Errorf("%v at %d; %q", err, start, f.called(""))
		}
	})
}

// No transaction commits after an error that its function has ignored, although this server would.
func TestIgnoredErrorInTxn(t *testing.T) {
	ctx, fence := context.Background(), IfHeld("lock", 7)
	for name, c := range map[string]struct {
		run   func(tx *Tx)
		fails bool
	}{
		"error reply":          {func(tx *Tx) { tx.Do(ctx, "INCR", "k") }, true},
		"stateful":             {func(tx *Tx) { tx.Do(ctx, "SELECT", "1") }, true},
		"fenced set":           {func(tx *Tx) { tx.Set(ctx, "k", "v", fence) }, true},
		"fenced delete":        {func(tx *Tx) { tx.Delete(ctx, "k", fence) }, true},
		"absent delete":        {func(tx *Tx) { tx.Delete(ctx, "absent") }, false},
		"fenced absent delete": {func(tx *Tx) { tx.Delete(ctx, "absent", fence) }, true},
		"absent get":           {func(tx *Tx) { tx.Get(ctx, "absent") }, false},
	} {
		pooled(t, func(t *testing.T, f *fake, p *Pool) {
			f.script(map[string][]string{
				"BEGIN": {":4\r\n"}, "COMMIT": {":9\r\n"}, "ROLLBACK": {"+OK\r\n"}, "INCR": {"-WRONGTYPE\r\n"}, "KGET": {"$-1\r\n"},
				"KSET": {"$-1\r\n"}, "KDEL": {":0\r\n"}, "LOCKASSERT": {"-NOPERM no\r\n"},
			})
			fn := func(tx *Tx) error {
				c.run(tx)
				return nil
			}
			err := p.Txn(ctx, fn)
			if (err != nil) != c.fails || (len(f.called("COMMIT")) == 0) != c.fails || len(f.called("BEGIN")) != 1 {
				t.Errorf("%s: Txn returned %v; %q", name, err, f.called(""))
			}
		})
	}
}

func TestIgnoredAssertionRollsBack(t *testing.T) {
	pooled(t, func(t *testing.T, f *fake, p *Pool) {
		f.script(map[string][]string{"BEGIN": {":4\r\n"}, "ROLLBACK": {"+OK\r\n"}, "LOCKASSERT": {"-NOPERM no\r\n"}})
		err := p.Txn(t.Context(), func(tx *Tx) error {
			tx.AssertHeld(t.Context(), "lock", 7)
			return nil
		})
		if err == nil || len(f.called("COMMIT")) > 0 {
			t.Errorf("%v; %q", err, f.called(""))
		}
	})
}
