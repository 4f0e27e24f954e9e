package pace

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

const ms = time.Millisecond

func TestWriteFollowsDisksAndLinks(t *testing.T) {
	for name, test := range map[string]struct{ own, others, roundTrip, want time.Duration }{
		"fast":                    {own: ms, others: ms, want: 5 * ms},
		"a node without replicas": {others: 900 * ms, want: 4500 * ms},
		"before the next poll":    {own: 900 * ms, others: ms, want: 4500 * ms},
		"distant sites":           {roundTrip: 200 * ms, want: 1600 * ms},
		"late answers":            {roundTrip: 900 * ms, want: 2000 * ms},
		"a hung disk":             {own: time.Hour, want: WriteMax},
	} {
		m := &Meter{OwnSync: func() time.Duration { return test.own }}
		m.Set(test.others, test.roundTrip)
		if got := m.Write(); got != test.want {
			t.Errorf("%s: a write takes %v, want %v", name, got, test.want)
		}
	}
}

func TestOwnDiskCountsOnlyUntilTheOthersHaveReported(t *testing.T) {
	m := &Meter{OwnSync: func() time.Duration { return 900 * ms }}
	for i, want := range []time.Duration{4500 * ms, 4500 * ms, 4500 * ms, 5 * ms, 5 * ms} {
		m.Set(ms, 0)
		if got := m.Write(); got != want {
			t.Errorf("after reading %d, a write takes %v, want %v", i, got, want)
		}
	}
}

func TestDeadlineMoves(t *testing.T) {
	threeSeconds := func() time.Duration { return 3 * time.Second }
	for name, test := range map[string]struct {
		change func(*Meter, *Context) // is called after half of the timeout
		want   time.Duration
	}{
		"no change":    {func(*Meter, *Context) {}, 1000 * ms},
		"slower disks": {func(m *Meter, _ *Context) { m.Set(900*ms, 0) }, 5500 * ms},
		"a single slow sync": {func(m *Meter, c *Context) {
			m.Set(900*ms, 0)
			c.Deadline()
			m.Set(0, 0)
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
