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
	"kahuna/internal/cluster/router"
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

// Only scripts that are not pinned are evicted, and Pin fails instead of evicting.
func TestPinnedScripts(t *testing.T) {
	longtest.SkipInInnerLoop(t)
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
		if err := s.Pin(ctx, name(large(99)), large(99)); !errors.Is(err, router.ErrTooLarge) {
			t.Errorf("Pin beyond the limit: %v", err)
		}
		must(s.Pin(ctx, name(large(0)), large(0)))

		kept := []string{"pinned", "saved first", "pinned first", large(0)}
		for _, body := range append([]string{"flushed", "saved", large(99)}, kept...) {
			_, found, err := s.Load(ctx, name(body))
			if err != nil || found != slices.Contains(kept, body) {
				t.Errorf("%.20q: found is %v, %v", body, found, err)
			}
		}
		must(s.Flush(ctx))
		must(s.Pin(ctx, name(large(99)), large(99)))
	})
}
