package coord_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

func byteKeys(keys ...string) (all [][]byte) {
	for _, key := range keys {
		all = append(all, []byte(key))
	}
	return all
}

// declared runs operations one by one, as a script that declares keys would.
func declared(c *coord.Coordinator, keys []string, ops ...op.Op) error {
	_, err := c.Run(context.Background(), &coord.Job{Keys: byteKeys(keys...), Run: func(tx coord.Doer) error {
		for _, o := range ops {
			if err := tx.Do(context.Background(), []op.Op{o})[0].Err; err != nil {
				return err
			}
		}
		return nil
	}})
	return err
}

// A job reads a before another transaction and an undeclared c after it. Whatever it does next, its client must not
// get a result of that state.
func TestUnvalidatedReadsAreCompared(t *testing.T) {
	errScript := errors.New("a and c differ")
	for name, next := range map[string]func(w *world, tx coord.Doer) error{
		"ends":  func(*world, coord.Doer) error { return nil },
		"fails": func(*world, coord.Doer) error { return errScript },
		"writes what it has read": func(w *world, tx coord.Doer) error {
			return tx.Do(w.t.Context(), []op.Op{set(w.keys[0], "x"), set(w.keys[2], "x")})[0].Err
		},
		"writes another key": func(w *world, tx coord.Doer) error { return tx.Do(w.t.Context(), []op.Op{set(w.keys[1], "x")})[0].Err },
		"scans":              func(w *world, tx coord.Doer) error { return mustConflict(w, tx, scanOf("none")) },
		"reads a page": func(w *world, tx coord.Doer) error {
			return mustConflict(w, tx, &op.ListRange{Key: []byte("list"), Stop: -1})
		},
	} {
		t.Run(name, func(t *testing.T) {
			scriptedOn(t, []int{4}, func(w *world) {
				a, b, c := w.keys[0], w.keys[1], w.keys[2]
				w.must(set(a, "0"), set(c, "0"))
				for range 8 {
					w.must(&op.ListPush{Key: []byte("list"), Elements: [][]byte{make([]byte, 4000)}})
				}
				_, err := w.c.Run(w.t.Context(), &coord.Job{Keys: byteKeys(a, b), Run: func(tx coord.Doer) error {
					first := text(tx.Do(w.t.Context(), []op.Op{get(a)})[0])
					w.commit(set(a, "1"), set(c, "1"))
					w.want([]string{first, text(tx.Do(w.t.Context(), []op.Op{get(c)})[0])}, "0", "1")
					return next(w, tx)
				}})
				if !errors.Is(err, coord.ErrConflict) {
					w.t.Errorf("the job ends with %v, want a conflict", err)
				}
				w.want(w.values(a, b, c), "1", "-", "1")
			})
		})
	}
}

func mustConflict(w *world, tx coord.Doer, o op.Op) error {
	err := tx.Do(w.t.Context(), []op.Op{o})[0].Err
	if !errors.Is(err, coord.ErrConflict) {
		w.t.Errorf("%T returns %v, want a conflict", o, err)
	}
	return err
}

// A key expires after its unvalidated read, and the job then reads a later state.
func TestUnvalidatedReadOfAKeyThatExpires(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		w.must(expiring(w.keys[0], 10*time.Millisecond, []byte("v")))
		_, err := w.c.Run(w.t.Context(), &coord.Job{Keys: byteKeys(w.keys[:2]...), Run: func(tx coord.Doer) error {
			w.want([]string{text(tx.Do(w.t.Context(), []op.Op{get(w.keys[0])})[0])}, "v")
			time.Sleep(11 * time.Millisecond)
			return nil
		}})
		if !errors.Is(err, coord.ErrConflict) {
			w.t.Errorf("the job ends with %v, want a conflict", err)
		}
	})
}

// A declared key is no read until the job uses it. After takeSnapshot, it has the value of the snapshot.
func TestUnusedDeclaredKeyMayChange(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		a, b, c := w.keys[0], w.keys[1], w.keys[2]
		_, err := w.c.Run(w.t.Context(), &coord.Job{Keys: byteKeys(a, b, c), Run: func(tx coord.Doer) error {
			w.must(set(b, "new"))
			tx.Do(w.t.Context(), []op.Op{scanOf("none")})
			w.want([]string{text(tx.Do(w.t.Context(), []op.Op{get(b)})[0])}, "new")
			w.must(set(c, "new"))
			return tx.Do(w.t.Context(), []op.Op{set(a, "1")})[0].Err
		}})
		if err != nil {
			w.t.Error(err)
		}
	})
}

func TestLargeDeclaredValuesAreReadOnDemand(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		var keys []string
		for i := range 12 {
			keys = append(keys, fmt.Sprintf("{%s}%d", w.keys[i%4], i))
			w.must(set(keys[i], strings.Repeat("v", 400<<10)))
		}
		_, err := w.c.Run(w.t.Context(), &coord.Job{Keys: byteKeys(keys...), Run: func(tx coord.Doer) error {
			for _, key := range keys {
				if out := tx.Do(w.t.Context(), []op.Op{get(key)})[0]; out.Err != nil || len(out.Value) != 400<<10 {
					return fmt.Errorf("%s has %d bytes: %v", key, len(out.Value), out.Err)
				}
			}
			return nil
		}})
		if err != nil {
			w.t.Error(err)
		}
	})
}

// A key that a parallel commit has only read can be read, but not written, until the transaction is decided.
// Its version stays as it is.
func TestReadIntentProtectsARead(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		read, written := w.keys[0], w.keys[1]
		w.must(set(read, "0"))
		before := w.must(get(read))[0]
		c := coord.New(deliveringRouter{w.hooks, w, func(p *parts) {
			p.deliver(1)
			if out := w.tried(set(read, "2")); out.Status != op.Conflict {
				w.t.Errorf("a write to the key returns %+v", out)
			}
			w.want([]string{text(w.tried(get(read)))}, "0")
			p.deliver(0)
		}}, options())
		defer c.Close()
		if err := declared(c, w.keys[:2], get(read), set(written, "1")); err != nil {
			w.t.Fatal(err)
		}
		clustertest.AwaitIdle(w.t, w.n)
		if after := w.must(get(read))[0]; after.TS != before.TS || text(after) != "0" {
			w.t.Errorf("the key that was read has changed from %+v to %+v", before, after)
		}
	})
}

// Jobs that only read a common key neither queue for it nor make it contended.
func TestReadersOfOneKeyDoNotContend(t *testing.T) {
	withSharers(t, func(w *sharers) {
		w.c.Do(0, set("a", "1"))
		w.each(24, 5, func(i int) error {
			own := fmt.Sprint("{b}", i)
			return declared(w.coords[i%3], []string{"a", own}, get("a"), &op.Incr{Key: []byte(own), Delta: 1})
		})
		for _, c := range w.coords {
			if top := c.ContendedKeys(1); len(top) > 0 || c.Stats().Conflicts > 20 {
				w.t.Errorf("%d conflicts, and the contended keys are %v", c.Stats().Conflicts, top)
			}
		}
	})
}

// A lock that many transactions check gets no read intent, which would block its renewal.
func TestNoReadIntentOnALock(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		counted := w.hooks.count()
		err := declared(w.c, w.keys[:2], &op.LockInfo{Name: []byte(w.keys[0])}, set(w.keys[1], "1"))
		if err != nil || counted("decide") != 1 {
			w.t.Errorf("%d commits of a pending record, and the error %v", counted("decide"), err)
		}
	})
}
