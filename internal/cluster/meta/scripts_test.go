package meta_test

import (
	"context"
	"crypto/sha1"
	"encoding/hex"
	"testing"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/node"
)

func TestScripts(t *testing.T) {
	clustertest.RunNode(t, 1, func(t *testing.T, n *node.Node) { testScripts(t, n) })
}

func testScripts(t *testing.T, n *node.Node) {
	here, there, ctx := meta.NewScripts(n.Meta()), meta.NewScripts(n.Meta()), context.Background()
	name := func(body string) string {
		sum := sha1.Sum([]byte(body))
		return hex.EncodeToString(sum[:])
	}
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
