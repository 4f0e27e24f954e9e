package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"kahuna/tests/framework/wire"
)

// The load keeps a constant amount of live data. At the default rate it writes about 170 MiB of
// history in ten minutes, and more than the default disk could keep in an hour.
const (
	valueBytesMax  = 4 << 20
	largeInterval  = 15 * time.Second
	mediumInterval = time.Second
	commandTimeout = 30 * time.Second
)

// load runs the clients and collects their results.
type load struct {
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu    sync.Mutex
	ended commands
}

// startLoad starts one client per workload. Together they send about rate small commands a second.
func startLoad(ctx context.Context, addrs []string, rate int) *load {
	l := &load{}
	ctx, l.cancel = context.WithCancel(ctx)
	// A round of each of the five small workloads makes 19 commands.
	small := 19 * time.Second / time.Duration(rate)
	for i, w := range []struct {
		interval time.Duration
		round    func(c *client, n int)
	}{
		{small, overwrite}, {small, queue}, {small, lock}, {small, expire}, {small, order},
		{mediumInterval, medium}, {largeInterval, large}, {time.Second, keepPermits}, {time.Second, scan}, {time.Second, feed()},
		{checkInterval, check}, {backupInterval, backup()}, {leaderInterval, moveLeader}, {splitInterval, splitAndMerge()},
	} {
		c := &client{load: l, addr: addrs[i%len(addrs)]}
		l.running.Go(func() {
			defer c.disconnect()
			tick := time.NewTicker(w.interval)
			defer tick.Stop()
			for n := 0; ctx.Err() == nil; n++ {
				w.round(c, n)
				select {
				case <-ctx.Done():
				case <-tick.C:
				}
			}
		})
	}
	return l
}

func (l *load) stop() {
	l.cancel()
	l.running.Wait()
}

// take returns the commands that have ended since the last call.
func (l *load) take() (ended commands) {
	l.record(func(c *commands) { ended, *c = *c, commands{} })
	return ended
}

func (l *load) record(update func(*commands)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	update(&l.ended)
}

// client is a connection that reconnects after an error.
type client struct {
	load *load
	addr string
	conn *wire.Conn
}

func (c *client) disconnect() {
	if c.conn != nil {
		c.conn.Close()
		c.conn = nil
	}
}

func (c *client) send(args []string) (_ *wire.Reply, err error) {
	if c.conn == nil {
		if c.conn, err = wire.Dial(c.addr, commandTimeout); err != nil {
			return nil, err
		}
	}
	return c.conn.Do(args...)
}

// do runs a command and records its outcome. It returns nil if the command failed.
func (c *client) do(cl class, args ...string) *wire.Reply {
	start := time.Now()
	r, err := c.send(args)
	switch {
	case err != nil || transient(r.Err()):
		c.disconnect()
		c.load.record(func(e *commands) { e.failed++ })
	case r.Err() != "":
		c.wrong("%s %s returned %q", args[0], args[1], r.Err())
	default:
		c.succeeded(cl, start)
		return r
	}
	return nil
}

// transient reports whether an error reply says that the cluster could not serve a command now.
func transient(reply string) bool {
	prefix, _, _ := strings.Cut(reply, " ")
	return prefix == "TRYAGAIN" || prefix == "UNCERTAIN" || prefix == "CLUSTERDOWN"
}

func (c *client) wrong(format string, args ...any) {
	c.load.record(func(e *commands) { e.wrong = append(e.wrong, fmt.Sprintf(format, args...)) })
}

// setAndGet writes a value of a size and checks that it reads back.
func (c *client) setAndGet(write, read class, key string, size int) {
	value := strings.Repeat(fmt.Sprintf("%016x", rand.Uint64()), size/16+1)[:size]
	if c.do(write, "SET", key, value) == nil {
		return
	}
	if r := c.do(read, "GET", key); r != nil && r.Text != value {
		c.wrong("GET %s returned %d bytes that differ from the %d written", key, len(r.Text), size)
	}
}

func overwrite(c *client, _ int) {
	c.setAndGet(classWrite, classRead, fmt.Sprint("small/", rand.IntN(1000)), 1+rand.IntN(1024))
	c.do(classWrite, "HSET", fmt.Sprint("hash/", rand.IntN(100)), fmt.Sprint(rand.IntN(10)), fmt.Sprint(rand.Int()))
}

// queue appends a job and deletes the oldest, so the first live key lies behind all deleted ones.
func queue(c *client, n int) {
	c.do(classWrite, "SET", fmt.Sprintf("jobs/%012d", n), "waiting")
	if r := c.do(classScan, "KPREFIX", "jobs/", "LIMIT", "1"); r != nil && n >= 100 && len(r.Parts[1].Parts) > 0 {
		c.do(classWrite, "DEL", r.Parts[1].Parts[0].Parts[0].Text)
	}
}

// lock takes and releases a lock whose name is never used again.
func lock(c *client, n int) {
	name := fmt.Sprint("lock/", n)
	if r := c.do(classWrite, "LOCK", name, "soak", "60000"); r != nil && r.Kind == '_' {
		c.wrong("LOCK %s was refused, but nothing else uses that name", name)
	}
	c.do(classWrite, "UNLOCK", name, "soak")
	c.do(classWrite, "SEQNEXT", "ids")
}

// order uses a new owner of a semaphore, a new lease, and new keys that are mostly in different partitions.
func order(c *client, _ int) {
	id := fmt.Sprintf("%016x", rand.Uint64())
	c.do(classWrite, "LOCK", "workers", id, "60000", "PERMITS", "1000")
	c.do(classWrite, "MSET", "order/"+id, "paid", "invoice/"+id, "sent")
	c.do(classWrite, "DEL", "order/"+id, "invoice/"+id)
	if lease := c.do(classWrite, "LEASE", "GRANT", "60000"); lease != nil {
		c.do(classWrite, "KSET", "worker/"+id, "busy", "LEASE", lease.Text)
		c.do(classWrite, "LEASE", "REVOKE", lease.Text)
	}
	c.do(classWrite, "UNLOCK", "workers", id)
}

// keepPermits holds enough permits for the semaphore to use holder records.
func keepPermits(c *client, n int) {
	c.do(classWrite, "LOCK", "workers", fmt.Sprint("steady/", n%100), "600000", "PERMITS", "1000")
}

func expire(c *client, n int) {
	c.do(classWrite, "SET", fmt.Sprint("session/", n), "open", "PX", "5000")
	c.do(classRead, "GET", fmt.Sprint("session/", max(0, n-rand.IntN(100))))
	c.do(classRead, "EXISTS", fmt.Sprint("small/", rand.IntN(1000)))
}

func medium(c *client, n int) {
	c.setAndGet(classLarge, classLarge, fmt.Sprint("medium/", n%64), 1+rand.IntN(128<<10))
}

// large writes values of up to the limit. Every third one has exactly that size.
func large(c *client, n int) {
	size := valueBytesMax
	if n%3 != 0 {
		size = 1 + rand.IntN(valueBytesMax/2)
	}
	c.setAndGet(classLarge, classLarge, fmt.Sprint("large/", n%8), size)
	c.do(classWrite, "DEL", fmt.Sprint("large/", (n+4)%8))
}

func scan(c *client, _ int) {
	c.do(classScan, "SCAN", "0", "COUNT", "100")
	c.do(classScan, "LOCKSCAN", "0")
}

// feed returns a workload that follows the changes of the queue.
func feed() func(*client, int) {
	var since []string
	return func(c *client, _ int) {
		if r := c.do(classScan, append([]string{"KCHANGES", "jobs/"}, since...)...); r != nil {
			since = []string{"SINCE", r.Parts[0].Text}
		}
	}
}
