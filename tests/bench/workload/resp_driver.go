package workload

import (
	"context"
	"fmt"
	"time"

	"kahuna/tests/bench/load"
	"kahuna/tests/bench/resp"
)

const (
	setUpTimeout = 10 * time.Second
	lockTTLMs    = "30000"
)

// respDriver drives a server that speaks the Redis protocol. What Redis and Kahuna share is sent
// the same way to both.
type respDriver struct {
	// addr returns the address for worker n.
	addr       func(n int) string
	dialect    dialect
	keys       keySpace
	valueBytes int
	leases     map[int]string // by worker
}

// dialect makes the workers for what the two servers offer in different commands.
type dialect interface {
	lock(c *resp.Conn, worker int) (load.Worker, error)
	sequence(c *resp.Conn) load.Worker
	supports(k Kind) bool
}

// newRESPDriver returns a driver whose workers are spread over the nodes.
func newRESPDriver(c Cluster, dialect dialect) *respDriver {
	d := &respDriver{dialect: dialect, keys: dataKeys(c.Keys), valueBytes: c.valueBytes(), leases: map[int]string{}}
	d.addr = func(n int) string { return c.Addrs[n%len(c.Addrs)] }
	return d
}

func (d *respDriver) Supports(w Workload) bool { return d.dialect.supports(w.Kind) }

func (d *respDriver) Close() error { return nil }

// flushOK sends what is appended and expects n times OK.
func flushOK(c *resp.Conn, n int) error {
	if err := c.Flush(); err != nil {
		return err
	}
	var r resp.Reply
	for range n {
		if err := c.Read(&r); err != nil {
			return err
		}
		if !r.IsOK() {
			return fmt.Errorf("SET answered %s", &r)
		}
	}
	return nil
}

// dial connects worker n, with a deadline that bounds the set-up.
func (d *respDriver) dial(n int) (*resp.Conn, error) {
	c, err := resp.Dial(d.addr(n))
	if err != nil {
		return nil, err
	}
	return c, c.SetDeadline(time.Now().Add(setUpTimeout))
}

func (d *respDriver) Worker(_ context.Context, w Workload, n int) (load.Worker, error) {
	c, err := d.dial(n)
	if err != nil {
		return nil, err
	}
	worker, err := d.newWorker(c, w, n)
	if err == nil {
		err = c.SetDeadline(time.Time{}) // from here the run closes the connection when its time is over
	}
	if err != nil {
		_ = c.Close() // the first error is more useful
		return nil, err
	}
	return worker, nil
}

func (d *respDriver) newWorker(c *resp.Conn, w Workload, n int) (load.Worker, error) {
	rng := newRand(n)
	switch w.Kind {
	case Set:
		return &setWorker{client: client{Conn: c}, rng: rng, keys: d.keys, value: make([]byte, d.valueBytes), pipeline: w.Pipeline}, nil
	case GetExpiring:
		return newExpiringGetWorker(c, rng, n)
	case Limiter:
		return newLimiterWorker(c, rng, w.Pipeline)
	case HotMulti:
		return newHotMultiWorker(c, rng), nil
	case AssertedMulti:
		return newAssertedMultiWorker(c, rng)
	case HotScript:
		return newHotScriptWorker(c)
	case Invoice:
		return newInvoiceWorker(c)
	case Queue:
		return newQueueWorker(c, rng, n)
	case Stream:
		return newStreamWorker(c, rng, n)
	case SortedSet:
		return newSortedSetWorker(c, rng, n)
	case Scan:
		return newScanWorker(c, rng, d.keys, d.valueBytes), nil
	case Pessimistic:
		return w.contention().worker(c, rng, n), nil
	case Get:
		return &getWorker{client: client{Conn: c}, rng: rng, keys: d.keys, valueBytes: d.valueBytes}, nil
	case Lock:
		return d.dialect.lock(c, n)
	case LeasedLock, FencedLock:
		steps, err := d.holdSteps(w.Kind, n)
		return &stepWorker{client: client{Conn: c}, steps: steps}, err
	case Sequence:
		return d.dialect.sequence(c), nil
	case TxnOneSlot, TxnTwoSlots:
		return &txnWorker{client: client{Conn: c}, pairs: pairs(w.Kind, n), value: newValue(rng, nil)}, nil
	}
	return nil, fmt.Errorf("no such workload: %s", w.ID)
}
