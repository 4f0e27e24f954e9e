package backup_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"kahuna/internal/cluster/backup"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
)

// A chain restores the state at any timestamp that it covers. The versions of one key fill several
// pages.
func TestRestoreToTime(t *testing.T) {
	dir := t.TempDir()
	onNodes(t, func(t *testing.T, old *node.Node, fresh func(int) *node.Node) {
		rng := rand.New(rand.NewPCG(1, 2))
		states := map[op.Timestamp][]string{}
		paths := []string{dir + "/0"}
		last := save(t, old, paths[0], 0)
		for round := range 6 {
			for i := range 30 {
				key := fmt.Append(nil, "k", rng.IntN(10))
				do(t, old, []op.Op{
					set(string(key), fmt.Sprint(round, i)), &op.Delete{Key: key},
					&op.Expire{Key: key, Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 3_600_000}},
					&op.LockAcquire{Name: key, Owner: []byte("me"), TTLMilli: 60_000}, &op.LockRelease{Name: key, Owner: []byte("me")},
				}[rng.IntN(5)])
			}
			do(t, old, set("large", strings.Repeat(fmt.Sprint(round), 600_000)))
			states[clustertest.Now(t, old)] = content(t, old)
			if round%3 == 2 {
				paths = append(paths, fmt.Sprint(dir, "/", len(paths)))
				last = save(t, old, paths[len(paths)-1], last.ID)
			}
		}
		for at, want := range states {
			n := fresh(2)
			if _, err := restore(t, n, backup.LoadOptions{At: at}, paths...); err != nil {
				t.Fatal(err)
			}
			same(t, want, content(t, n))
		}
		if all := slices.Collect(maps.Values(states)); slices.Equal(all[0], all[1]) {
			t.Error("the states do not differ")
		}
		if _, err := restore(t, nil, backup.LoadOptions{At: last.ID + 1}, paths...); err == nil {
			t.Error("a time after the last backup was accepted")
		}
	})
}

// Sequences and NOREV keys have no history. A restore to a time must neither repeat numbers that
// the backups know of nor lose a sequence to a later deletion.
func TestRestoreToTimeWithoutHistory(t *testing.T) {
	dir := t.TempDir()
	onNodes(t, func(t *testing.T, old *node.Node, fresh func(int) *node.Node) {
		next := func(name string) op.Op { return &op.SeqNext{Name: []byte(name), Count: 1} }
		norev := func(key, value string) op.Op { return &op.Set{Key: []byte(key), Value: []byte(value), NoRev: true} }
		do(t, old, next("used"), next("deleted later"), next("deleted"), norev("exact", "1"))
		first := save(t, old, dir+"/1", 0)
		do(t, old, next("used"), &op.SeqDelete{Name: []byte("deleted")}, norev("inexact", "1"))
		at := clustertest.Now(t, old)
		do(t, old, next("used"), &op.SeqDelete{Name: []byte("deleted later")}, norev("inexact", "2"), norev("exact", "2"))
		second := save(t, old, dir+"/2", first.ID)
		do(t, old, next("used"), next("new"))
		save(t, old, dir+"/3", second.ID)

		n := fresh(1)
		done, err := restore(t, n, backup.LoadOptions{At: at, SequenceSkip: 100}, dir+"/1", dir+"/2", dir+"/3")
		if err != nil || done.Inexact != 1 {
			t.Fatalf("restored %+v, %v", done, err)
		}
		out := do(t, n, next("used"), next("deleted later"), next("deleted"), next("new"), clustertest.Get("exact"), clustertest.Get("inexact"))
		got := fmt.Sprintf("%d %d %d %d %s %s", out[0].Int, out[1].Int, out[2].Int, out[3].Int, out[4].Value, out[5].Value)
		if want := "105 102 1 102 1 2"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}
