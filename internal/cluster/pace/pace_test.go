package pace

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

const ms = time.Millisecond

func TestWriteFollowsDisksAndLinks(t *testing.T) {
	for name, test := range map[string]struct {
		reading              Reading
		own, write, majority time.Duration
	}{
		"fast":                    {Reading{Sync: ms}, ms, 5 * ms, 5 * ms},
		"a node without replicas": {Reading{Sync: 900 * ms}, 0, 4500 * ms, 4500 * ms},
		"before the next poll":    {Reading{Sync: ms}, 900 * ms, 4500 * ms, 5 * ms},
		"a single node":           {Reading{Sync: ms, InEveryQuorum: true}, 900 * ms, 4500 * ms, 4500 * ms},
		"distant sites":           {Reading{QuorumRoundTrip: 200 * ms}, 0, 1600 * ms, 1600 * ms},
		"a distant leader":        {Reading{GroupRoundTrip: 200 * ms}, 0, 1600 * ms, 800 * ms},
		"a distant follower":      {Reading{PeerRoundTrip: 200 * ms}, 0, 400 * ms, 0},
		"late answers":            {Reading{QuorumRoundTrip: 900 * ms}, 0, 2000 * ms, 2000 * ms},
		"a hung disk":             {Reading{}, time.Hour, WriteMax, 0},
		"hung disks":              {Reading{Sync: time.Hour}, time.Hour, WriteMax, WriteMax},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := &Meter{OwnSync: func() time.Duration { return test.own }}
			m.Set(test.reading)
			if m.Write() != test.write || m.MajorityWrite() != test.majority {
				t.Errorf("%s: a write takes %v, and %v for the majority; want %v and %v", name, m.Write(), m.MajorityWrite(), test.write, test.majority)
			}
		})
	}
}

func TestOwnDiskCountsOnlyUntilTheOthersHaveReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &Meter{OwnSync: func() time.Duration { return 900 * ms }}
		for i, want := range []time.Duration{4500 * ms, 4500 * ms, 4500 * ms, 5 * ms, 5 * ms} {
			m.Set(Reading{Sync: ms})
			if got := m.Write(); got != want {
				t.Errorf("after reading %d, a write takes %v, want %v", i, got, want)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestDeadlineMoves(t *testing.T) {
	threeSeconds := func() time.Duration { return 3 * time.Second }
	for name, test := range map[string]struct {
		change func(*Meter, *Context) // is called after half of the timeout
		want   time.Duration
	}{
		"no change":    {func(*Meter, *Context) {}, 1000 * ms},
		"slower disks": {func(m *Meter, _ *Context) { m.Set(Reading{Sync: 900 * ms}) }, 5500 * ms},
		"a single slow sync": {func(m *Meter, c *Context) {
			m.Set(Reading{Sync: 900 * ms})
			c.Deadline()
			m.Set(Reading{})
		}, 5500 * ms},
		"long extension":  {func(_ *Meter, c *Context) { c.Extend(time.Second) }, 1500 * ms},
		"short extension": {func(_ *Meter, c *Context) { c.Extend(ms) }, 1000 * ms},
		"long allowance":  {func(_ *Meter, c *Context) { c.Allow(threeSeconds) }, 3500 * ms},
		"short allowance": {func(m *Meter, c *Context) { c.Allow(m.Commit) }, 1000 * ms},
	} {
		synctest.Test(t, func(t *testing.T) {
			m, began := new(Meter), time.Now()
			parent, cancel := WithTimeout(t.Context(), time.Second, m.Write)
			defer cancel()
			ctx, cancel := context.WithCancel(parent)
			defer cancel()
			time.Sleep(500 * ms)
			test.change(m, ContextOf(ctx))
			deadline, _ := ctx.Deadline()
			<-ctx.Done()
			if took := time.Since(began); took != test.want || !deadline.Equal(time.Now()) || ctx.Err() != context.DeadlineExceeded {
				t.Errorf("%s: the context announced %v, and ended after %v with %v; want %v", name, deadline.Sub(began), took, ctx.Err(), test.want)
			}
		})
	}
}
