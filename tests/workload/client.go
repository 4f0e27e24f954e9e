package workload

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/checker/history"
	"kahuna/tests/framework/wire"
)

// Client runs one step at a time against one of its targets. It is not safe for concurrent use.
type Client struct {
	ID  int
	Rng *rand.Rand

	w       *Workload
	targets []Target
	current int // index into targets

	// The remaining fields are the state of the mixed workload.
	serial  int               // makes values, owners and idempotency keys unique
	revs    map[string]uint64 // last revision seen, by key
	held    []op.LockAcquire  // locks that the client holds or may hold
	pending []op.SeqNext      // idempotent requests with an unknown outcome
	acked   []op.SeqNext      // idempotent requests that were acknowledged
}

// NewClient returns a client that uses the given targets.
func (w *Workload) NewClient(targets ...Target) *Client {
	id := int(w.clients.Add(1)) - 1
	rng := rand.New(rand.NewPCG(w.seed, uint64(1000+id)))
	return &Client{ID: id, Rng: rng, w: w, targets: targets, current: id % len(targets), revs: map[string]uint64{}}
}

// Run starts n clients that repeat step until Stop. Each gets its own targets.
func (w *Workload) Run(n int, targets func() []Target, step func(*Client)) {
	for range n {
		w.Go(w.NewClient(targets()...), w.Pause, step)
	}
}

// Go makes c repeat step until Stop, sleeping up to pause in between and changing nodes at random.
func (w *Workload) Go(c *Client, pause time.Duration, step func(*Client)) {
	w.running.Go(func() {
		defer c.Close()
		for {
			select {
			case <-w.stop:
				return
			case <-time.After(time.Duration(c.Rng.Int64N(int64(pause)))):
			}
			if c.Rng.IntN(15) == 0 {
				c.switchNode()
			}
			step(c)
		}
	})
}

// Stop stops all clients and waits for them.
func (w *Workload) Stop() {
	close(w.stop)
	w.running.Wait()
}

// Close closes the client's connections.
func (c *Client) Close() {
	for _, t := range c.targets {
		if conn, ok := t.(*Conn); ok {
			conn.Close()
		}
	}
}

// The current target. Steps that call txnTarget or conn need targets of that type.
func (c *Client) target() Target       { return c.targets[c.current] }
func (c *Client) txnTarget() TxnTarget { return c.target().(TxnTarget) }
func (c *Client) conn() *Conn          { return c.target().(*Conn) }

// hasConns reports whether the client has connections to at least two nodes.
func (c *Client) hasConns() bool {
	_, ok := c.target().(*Conn)
	return ok && len(c.targets) > 1
}

func (c *Client) switchNode() {
	c.current = (c.current + 1 + c.Rng.IntN(max(1, len(c.targets)-1))) % len(c.targets)
}

// ok reports whether a call was acknowledged. If it was not, the client moves to another node.
func (c *Client) ok(end Outcome) bool {
	if end != Acked {
		c.switchNode()
	}
	return end == Acked
}

// call sends a command over the current connection and reports whether it was acknowledged.
func (c *Client) call(args ...any) (*wire.Reply, bool) {
	r, end := c.conn().Call(command(args...)...)
	return r, c.ok(end)
}

// do runs an operation on the current node, and records it.
func (c *Client) do(o op.Op) (op.Result, Outcome) {
	t := c.target()
	e := &history.Event{Client: c.ID, Node: t.Name(), Op: o, Call: c.w.Now()}
	res, end := t.Do(o)
	if end == Unknown && o.ReadOnly() {
		end = Rejected // a read without a reply constrains nothing
	} else {
		c.w.Record(e, res, end)
	}
	c.ok(end)
	return res, end
}

// Timestamp allocates one timestamp.
func (c *Client) Timestamp() (op.Timestamp, error) {
	ts, end := c.txnTarget().Timestamps(1)
	if !c.ok(end) {
		return 0, errors.New("TIMESTAMP was not acknowledged")
	}
	return ts, nil
}

// Unique returns a string with the given prefix that no client of the workload uses again.
func (c *Client) Unique(prefix string) []byte {
	c.serial++
	return fmt.Appendf(nil, "%s%d.%d", prefix, c.ID, c.serial)
}

// Pick returns a random one of keys.
func (c *Client) Pick(keys []string) []byte { return []byte(keys[c.Rng.IntN(len(keys))]) }

// pickTwo returns two distinct random numbers below n.
func (c *Client) pickTwo(n int) (int, int) {
	p := c.Rng.Perm(n)
	return p[0], p[1]
}
