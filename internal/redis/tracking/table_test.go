package tracking

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
)

type recorder struct{ heard []string }

func (e *recorder) invalidate(keys []string) {
	if keys == nil {
		keys = []string{"all"}
	}
	e.heard = append(e.heard, keys...)
}

func (e *recorder) take() string {
	slices.Sort(e.heard)
	all := strings.Join(e.heard, " ")
	e.heard = nil
	return all
}

func keys(names ...string) (all [][]byte) {
	for _, n := range names {
		all = append(all, []byte(n))
	}
	return all
}

// Each client that tracks a key gets one invalidation, and another if the key changed before the
// reply.
func TestTrackedKeys(t *testing.T) {
	var a, b recorder
	table := New(100, nil)
	ca, cb := NewClient(a.invalidate), NewClient(b.invalidate)
	table.Add(ca)
	table.Add(cb)
	table.Remember(ca, keys("x", "y", "x"))
	table.Remember(cb, keys("y"))
	if c := table.Counts(); c != (Counts{Clients: 2, Keys: 2, Entries: 3}) {
		t.Errorf("%+v", c)
	}
	table.Changed([]string{"y", "z"})
	table.Changed([]string{"y"})
	if got := a.take() + "," + b.take(); got != "y,y" {
		t.Errorf("got %q", got)
	}
	table.Confirm(ca, keys("x"))
	table.Confirm(ca, keys("x", "y"))
	if got := a.take(); got != "y" {
		t.Errorf("behind the reply %q", got)
	}
	table.Lost()
	table.Lost()
	if got := a.take() + "," + b.take(); got != "x," {
		t.Errorf("got %q", got)
	}
	table.Remember(ca, keys("x"))
	table.Remove(ca)
	table.Remove(cb)
	table.Changed([]string{"x"})
	if got, c := a.take(), table.Counts(); got != "" || c != (Counts{}) {
		t.Errorf("after it was removed: %q, %+v", got, c)
	}
}

// A broadcast client is notified of every change of its prefixes, and of Lost regardless of its
// reads.
func TestBroadcast(t *testing.T) {
	var a, b recorder
	table := New(100, nil)
	table.Add(NewBroadcast(a.invalidate, []string{"u:", "v:"}))
	all := NewBroadcast(b.invalidate, nil)
	table.Add(all)
	table.Changed([]string{"u:1", "v:1", "w:1"})
	table.Changed([]string{"u:1"})
	table.Lost()
	if got := a.take() + "," + b.take(); got != "all u:1 u:1 v:1,all u:1 u:1 v:1 w:1" {
		t.Errorf("got %q", got)
	}
	table.Remove(all)
	if c := table.Counts(); c != (Counts{Clients: 1, Prefixes: 2}) {
		t.Errorf("%+v", c)
	}
	table.Changed([]string{"u:2", "w:2", "v"})
	if got := a.take() + "," + b.take(); got != "u:2," {
		t.Errorf("got %q after one client was removed", got)
	}
}

// A null invalidation follows the names of the keys whose replies may be in flight, and is sent only
// for a flush or if the names do not fit.
func TestNamesPrecedeNullInvalidation(t *testing.T) {
	var a recorder
	table := New(10_000, nil)
	c := NewClient(a.invalidate)
	table.Add(c)
	table.Remember(c, keys("x"))
	table.Flushed()
	if !slices.Equal(a.heard, []string{"x", "all"}) {
		t.Errorf("a flush sent %q", a.heard)
	}
	a.take()
	table.Remember(c, keys("read again"))
	for i := range 2000 {
		table.Remember(c, keys(fmt.Sprint(i, strings.Repeat("x", 1000))))
	}
	table.Remember(c, keys("read again"))
	table.Lost()
	if n := len(a.heard); n > 1100 || a.heard[0] != "read again" || a.heard[n-1] != "all" || table.Counts().Entries != 0 {
		t.Errorf("%d invalidations from %.20q to %.20q, %+v", n, a.heard[0], a.heard[n-1], table.Counts())
	}
}

// No client registers anything before the feed covers it, so the feed's start invalidates nothing.
func TestClientsWaitForTheFeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var a recorder
		start := make(chan struct{})
		table := New(10, func() func() {
			<-start
			return func() {}
		})
		var waiting sync.WaitGroup
		for range 2 {
			c := NewClient(a.invalidate)
			table.Add(c)
			waiting.Go(func() { table.Remember(c, keys("x")) })
		}
		waiting.Go(func() { table.Add(NewBroadcast(a.invalidate, nil)) })
		synctest.Wait()
		table.Lost()
		if got, c := a.take(), table.Counts(); got != "" || c != (Counts{Clients: 3}) {
			t.Errorf("before the feed has started: %q, %+v", got, c)
		}
		close(start)
		waiting.Wait()
		table.Changed([]string{"x"})
		if got := a.take(); got != "x x x" {
			t.Errorf("afterwards: %q", got)
		}
	})
}

// The table is bounded, and an evicted key is invalidated.
func TestEviction(t *testing.T) {
	var a recorder
	table := New(10, nil)
	c := NewClient(a.invalidate)
	table.Add(c)
	for i := range 30 {
		key := keys(fmt.Sprint(i))
		table.Remember(c, key)
		table.Confirm(c, key)
	}
	if n := table.Counts().Entries; n != 10 {
		t.Errorf("%d are tracked", n)
	}
	byClient := map[string]bool{}
	for _, key := range a.heard {
		byClient[key] = true
	}
	for i := range 30 {
		if _, tracked := c.keys[fmt.Sprint(i)]; tracked == byClient[fmt.Sprint(i)] {
			t.Errorf("%d: tracked %t, invalidated %t", i, tracked, byClient[fmt.Sprint(i)])
		}
	}
}

// The table subscribes to changes only while a client needs them.
func TestFollows(t *testing.T) {
	var mu sync.Mutex
	follows, stopped := 0, make(chan struct{}, 10)
	table := New(10, func() func() {
		mu.Lock()
		defer mu.Unlock()
		follows++
		return func() { stopped <- struct{}{} }
	})
	c := NewClient(func([]string) {})
	table.Add(c)
	if follows != 0 {
		t.Error("before any key is tracked")
	}
	table.Remember(c, keys("x"))
	table.Remember(c, keys("y"))
	table.Remove(c)
	<-stopped
	b := NewBroadcast(func([]string) {}, nil)
	table.Add(b)
	table.Remove(b)
	<-stopped
	if follows != 2 {
		t.Errorf("asked %d times", follows)
	}
}

// The table is bounded in bytes as well as in entries.
func TestTableIsBoundedInBytes(t *testing.T) {
	table := New(100, nil)
	c := NewClient(func([]string) {})
	table.Add(c)
	for i := range 100 {
		table.Remember(c, keys(fmt.Sprint(i, strings.Repeat("x", 8<<10))))
	}
	if n := table.Counts().Entries; n < 2 || n > 4 {
		t.Errorf("%d names of 8 KiB are tracked", n)
	}
	table.Remove(c)
	if table.bytes != 0 {
		t.Errorf("%d bytes are left", table.bytes)
	}
}
