package meta_test

import (
	"context"
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/node"
)

func TestScripts(t *testing.T) {
	clustertest.RunNode(t, 1, func(t *testing.T, n *node.Node) { testScripts(t, n) })
}

func name(body string) string {
	sum := sha1.Sum([]byte(body))
	return hex.EncodeToString(sum[:])
}

func testScripts(t *testing.T, n *node.Node) {
	here, there, ctx := meta.NewScripts(n.Meta()), meta.NewScripts(n.Meta()), context.Background()
	found := func(body string) bool {
		got, found, err := there.Load(ctx, name(body))
		if err != nil || found && got != body {
			t.Errorf("%.20q, %v", got, err)
		}
		return found
	}
	if err := here.Save(ctx, name("return 1"), "return 1"); err != nil || !found("return 1") || found("return 2") {
		t.Errorf("loading a saved script: %v, %v", found("return 1"), err)
	}
	before := there.Generation()
	if err := here.Flush(ctx); err != nil || found("return 1") || there.Generation() <= before {
		t.Errorf("after a flush: %v, %v, generation %d", found("return 1"), err, there.Generation())
	}
	if err := here.Save(ctx, name("return 1"), "return 1"); err != nil || !found("return 1") {
		t.Errorf("saving again: %v", err)
	}
	// Another node evicts the script, and deletes its text just after it was saved again.
	doc, _, err := n.Meta().Get(ctx, "script/"+name("return 1"))
	if err == nil {
		err = n.Meta().Delete(ctx, doc.Key, doc.Version)
	}
	if err != nil || found("return 1") {
		t.Errorf("without its text: %v, %v", found("return 1"), err)
	}
	if err := here.Save(ctx, name("return 1"), "return 1"); err != nil || !found("return 1") {
		t.Errorf("a listed script without a text was not saved again: %v", err)
	}
	if _, found, err := here.Load(ctx, "no name"); found || err != nil {
		t.Errorf("invalid SHA-1: %v, %v", found, err)
	}
}

// Save evicts only scripts that are not pinned.
func TestPinnedScripts(t *testing.T) {
	longtest.SkipIfShort(t)
	clustertest.RunNode(t, 1, func(t *testing.T, n *node.Node) {
		s, ctx := meta.NewScripts(n.Meta()), t.Context()
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		large := func(i int) string { return fmt.Sprint(i, strings.Repeat(" ", 500_000)) }
		const fit = 67

		must(s.Pin(ctx, name("flushed"), "flushed"))
		must(s.Flush(ctx))
		must(s.Save(ctx, name("flushed"), "flushed"))
		must(s.Save(ctx, name("saved"), "saved"))
		must(s.Pin(ctx, name("pinned"), "pinned"))
		must(s.Save(ctx, name("saved first"), "saved first"))
		must(s.Pin(ctx, name("saved first"), "saved first"))
		must(s.Pin(ctx, name("pinned first"), "pinned first"))
		must(s.Save(ctx, name("pinned first"), "pinned first"))
		for i := range fit + 1 {
			must(s.Save(ctx, name(large(i)), large(i)))
		}
		for i := range fit {
			must(s.Pin(ctx, name(large(i)), large(i)))
		}
		must(s.Pin(ctx, name(large(0)), large(0)))

		kept := []string{"pinned", "saved first", "pinned first", large(0)}
		for _, body := range append([]string{"flushed", "saved", large(99)}, kept...) {
			_, found, err := s.Load(ctx, name(body))
			if err != nil || found != slices.Contains(kept, body) {
				t.Errorf("%.20q: found is %v, %v", body, found, err)
			}
		}
	})
}

func TestPinEvictsTheLeastRecentlyUsed(t *testing.T) {
	clustertest.RunNode(t, 1, func(t *testing.T, n *node.Node) {
		here, there, ctx := meta.NewScripts(n.Meta()), meta.NewScripts(n.Meta()), t.Context()
		sha := func(i int) string { return name(fmt.Sprint(i)) }
		pin := func(i int) {
			t.Helper()
			if err := here.Pin(ctx, sha(i), fmt.Sprint(i)); err != nil {
				t.Fatal(err)
			}
		}
		const limit, stored = 4096, 8
		for i := range stored {
			pin(i)
		}
		// Rows without texts fill the index.
		err := n.Meta().Change(ctx, "scripts-pinned", func(index []byte) ([]byte, error) {
			index = slices.Clone(index)
			for i := stored; i < limit; i++ {
				row, _ := hex.DecodeString(sha(i) + "00000001")
				index = append(index, row...)
			}
			return index, nil
		})
		if err = errors.Join(err, here.Save(ctx, sha(4), "4")); err != nil {
			t.Fatal(err)
		}
		here.Use(ctx, sha(limit-1)) // It is not at risk, and the next check is due in a second.
		here.Use(ctx, sha(0))
		there.Use(ctx, sha(1))
		pin(2)
		for i := range 3 {
			pin(limit + i)
		}
		// Of the evicted scripts 3 to 5, script 4 is also in the index of EVAL.
		for i, want := range map[int]bool{0: true, 1: true, 2: true, 3: false, 4: true, 5: false, 6: true, limit: true} {
			if _, found, err := there.Load(ctx, sha(i)); err != nil || found != want {
				t.Errorf("script %d: found is %v, %v", i, found, err)
			}
		}
	})
}
