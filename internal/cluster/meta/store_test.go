package meta_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"testing"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/node"
	"kahuna/internal/state/fsm"
)

func TestEntries(t *testing.T) {
	clustertest.RunNode(t, 1, func(t *testing.T, n *node.Node) { testEntries(t, n) })
}

func testEntries(t *testing.T, n *node.Node) {
	d, ctx := n.Meta(), context.Background()
	changed := d.Changed()
	version, err := d.Put(ctx, "user/a", []byte("1"), 0)
	if err != nil {
		t.Fatal(err)
	}
	<-changed
	if _, err := d.Put(ctx, "user/a", []byte("2"), 0); !errors.Is(err, meta.ErrVersion) {
		t.Errorf("created twice: %v", err)
	}
	if err := d.Change(ctx, "user/a", func(v []byte) ([]byte, error) { return append(v, '+'), nil }); err != nil {
		t.Fatal(err)
	}
	doc, found, err := d.LocalGet("user/a")
	if err != nil || !found || string(doc.Value) != "1+" || doc.Version <= version {
		t.Errorf("the local entry is %+v, %v, %v", doc, found, err)
	}
	if all, err := d.List(ctx, "user/"); err != nil || len(all) != 1 || all[0].Key != "user/a" {
		t.Errorf("listed %+v, %v", all, err)
	}
	if err := d.Delete(ctx, "user/a", doc.Version); err != nil {
		t.Error(err)
	}
	if all, err := d.Local("user/"); err != nil || len(all) != 0 {
		t.Errorf("after it was deleted: %+v, %v", all, err)
	}
}

// watched calls look before each read except the first.
type watched struct {
	r    io.Reader
	look func()
	read bool
}

func (w *watched) Read(p []byte) (int, error) {
	if w.read {
		w.look()
	}
	w.read = true
	return w.r.Read(p)
}

// Local reads never see a partly applied snapshot, such as half of the users.
func TestNoLocalReadDuringSnapshot(t *testing.T) {
	clustertest.Run(t, 1, 1, func(t *testing.T, c *clustertest.Cluster) {
		docs, machine := c.Nodes[0].Meta(), c.Nodes[0].Replica(fsm.Meta).Machine()
		for i := range 4 {
			if _, err := docs.Put(t.Context(), fmt.Sprint("doc/", i), make([]byte, 300_000), 0); err != nil {
				t.Fatal(err)
			}
		}
		var stream bytes.Buffer
		if _, err := machine.Snapshot(&stream); err != nil {
			t.Fatal(err)
		}
		refused := 0
		look := func() {
			list, err := docs.Local("doc/")
			if err == nil && len(list) != 4 {
				t.Errorf("read %d entries during the snapshot", len(list))
			}
			if _, found, oneErr := docs.LocalGet("doc/3"); (err == nil) != (oneErr == nil) || oneErr == nil && !found {
				t.Errorf("read an entry during the snapshot: %v, %v", found, oneErr)
			}
			if err != nil {
				refused++
			}
		}
		if err := machine.Restore(&watched{r: &stream, look: look}); err != nil {
			t.Fatal(err)
		}
		if list, err := docs.Local("doc/"); err != nil || len(list) != 4 || refused == 0 {
			t.Errorf("after the snapshot: %d, %v; refused %d times", len(list), err, refused)
		}
	})
}

// The meta leader is deposed before it learns the outcome of its write. It then finds out the
// outcome.
func TestChangeDuringLeaderChange(t *testing.T) {
	for name, other := range map[string]bool{"no concurrent change": false, "concurrent change": true} {
		t.Run(name, func(t *testing.T) {
			clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
				old, ctx := c.AwaitLeader(fsm.Meta), t.Context()
				version, err := c.Nodes[old].Meta().Put(ctx, "d", []byte("1"), 0)
				if err != nil {
					t.Fatal(err)
				}
				c.Net.Isolate(clustertest.Address(old))
				ended := make(chan error)
				go func() {
					_, err := c.Nodes[old].Meta().Put(ctx, "d", []byte("2"), version)
					ended <- err
				}()
				next := (old + 1) % 3
				c.Wait(func() error {
					if c.Nodes[next].Replica(fsm.Meta).Leads() || c.Nodes[(old+2)%3].Replica(fsm.Meta).Leads() {
						return nil
					}
					return errors.New("no other node leads")
				})
				if other {
					if _, err := c.Nodes[next].Meta().Put(ctx, "d", []byte("3"), version); err != nil {
						t.Fatal(err)
					}
				}
				c.Net.Heal()
				err = <-ended
				if other && !errors.Is(err, meta.ErrVersion) || !other && err != nil {
					t.Errorf("the change ended with %v", err)
				}
				want := map[bool]string{false: "2", true: "3"}[other]
				if doc, _, err := c.Nodes[next].Meta().Get(ctx, "d"); err != nil || string(doc.Value) != want {
					t.Errorf("the value is %q, %v", doc.Value, err)
				}
			})
		})
	}
}

// The meta leader creates an entry and does not learn that it committed. Another client deletes the
// entry, and the leader's retry must not create it again.
func TestEntryIsCreatedOnce(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		old, ctx := c.AwaitLeader(fsm.Meta), t.Context()
		next := (old + 1) % 3
		for _, other := range []int{next, (old + 2) % 3} {
			c.Net.Cut(clustertest.Address(other), clustertest.Address(old))
		}
		log := c.Nodes[next].Replica(fsm.Meta).Group()
		before := log.Status().Last
		ended := make(chan error)
		go func() {
			_, err := c.Nodes[old].Meta().Put(ctx, "d", []byte("1"), 0)
			ended <- err
		}()
		c.Wait(func() error {
			if log.Status().Last == before {
				return errors.New("the other nodes do not have the entry")
			}
			return nil
		})
		c.Net.Isolate(clustertest.Address(old))
		docs := c.Nodes[next].Meta()
		c.Wait(func() error {
			doc, found, err := docs.Get(ctx, "d")
			if err != nil || !found {
				return fmt.Errorf("the entry does not exist yet: %w", err)
			}
			return docs.Delete(ctx, "d", doc.Version)
		})
		c.Net.Heal()
		made := <-ended
		if _, found, err := docs.Get(ctx, "d"); err != nil || found {
			t.Errorf("the entry exists again or cannot be read (%v); its creation returned %v", err, made)
		}
	})
}
