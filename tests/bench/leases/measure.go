package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/tests/bench/resp"
	"kahuna/tests/bench/system"
)

// grantPipeline is the number of commands in flight per client outside the measurement.
const grantPipeline = 256

// client is one connection and its leases.
type client struct {
	conn *resp.Conn
	ids  [][]byte
}

func measure(ctx context.Context, o options, inst *system.Instance) error {
	clients := make([]client, o.clients)
	for i := range clients {
		conn, err := resp.Dial(inst.Addrs[i%len(inst.Addrs)])
		if err != nil {
			return err
		}
		defer conn.Close()
		clients[i].conn = conn
	}
	if err := each(clients, func(_ int, c *client) error { return c.grant(o) }); err != nil {
		return err
	}
	before, err := inst.Usage()
	if err != nil {
		return err
	}
	began := time.Now()
	if o.connection {
		clock.Pause(ctx, o.duration)
	} else if err := each(clients, func(i int, c *client) error { return c.keepAlive(ctx, o, i) }); err != nil {
		return err
	}
	after, err := inst.Usage()
	if err != nil {
		return err
	}
	fmt.Printf("%d leases renewed every %v on %d nodes: %.2f cores and %d MiB resident in all\n",
		o.leases, o.every, o.nodes, float64(after.CPU-before.CPU)/float64(time.Since(began)), after.RSSBytes>>20)
	return each(clients, func(_ int, c *client) error { // No lease may have ended.
		for ids := range slices.Chunk(c.ids, grantPipeline) {
			if err := c.renew(ids); err != nil {
				return err
			}
		}
		return ctx.Err()
	})
}

// each runs f for all clients concurrently.
func each(clients []client, f func(i int, c *client) error) error {
	errs := make([]error, len(clients))
	var running sync.WaitGroup
	for i := range clients {
		running.Go(func() { errs[i] = f(i, &clients[i]) })
	}
	running.Wait()
	return errors.Join(errs...)
}

// receive sends the appended commands and passes their n replies, which must be positive integers,
// to got.
func (c *client) receive(n int, got func(int64)) error {
	if err := c.conn.Flush(); err != nil {
		return err
	}
	var r resp.Reply
	for range n {
		if err := c.conn.Read(&r); err != nil {
			return err
		}
		if r.Kind != resp.Integer || r.Int < 1 {
			return fmt.Errorf("a LEASE command returned %s", r.String())
		}
		got(r.Int)
	}
	return nil
}

func (c *client) grant(o options) error {
	args := [][]byte{[]byte("LEASE"), []byte("GRANT"), strconv.AppendInt(nil, 3*o.every.Milliseconds(), 10)}
	if o.connection {
		args = append(args, []byte("CONNECTION"))
	}
	for want := (o.leases + o.clients - 1) / o.clients; len(c.ids) < want; {
		n := min(grantPipeline, want-len(c.ids))
		for range n {
			c.conn.Append(args...)
		}
		if err := c.receive(n, func(id int64) { c.ids = append(c.ids, strconv.AppendInt(nil, id, 10)) }); err != nil {
			return err
		}
	}
	return nil
}

func (c *client) renew(ids [][]byte) error {
	for _, id := range ids {
		c.conn.Append([]byte("LEASE"), []byte("RENEW"), id)
	}
	return c.receive(len(ids), func(int64) {})
}

// keepAlive renews the leases of client number i at an even pace until the measurement ends.
func (c *client) keepAlive(ctx context.Context, o options, i int) error {
	perLease, end := o.every/time.Duration(len(c.ids)), time.Now().Add(o.duration)
	next := time.Now().Add(perLease * time.Duration(o.pipeline*i) / time.Duration(o.clients))
	for {
		for ids := range slices.Chunk(c.ids, o.pipeline) {
			if next.After(end) || !clock.Pause(ctx, time.Until(next)) {
				return nil
			}
			if err := c.renew(ids); err != nil {
				return err
			}
			next = next.Add(perLease * time.Duration(len(ids)))
		}
	}
}
