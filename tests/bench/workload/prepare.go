package workload

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"kahuna/tests/bench/resp"
)

const (
	// The loader keeps prepareConnections pipelines of preparePipeline SETs in flight. That fills
	// the server's batches and stays below the default of queue-ops-max.
	prepareConnections = 8
	preparePipeline    = 500
	// prepareAttempts bounds how often the loader sends a pipeline that the server rejects as
	// overloaded.
	prepareAttempts = 100
	prepareTimeout  = time.Minute // for one pipeline
)

// Prepare writes every key once.
func (d *respDriver) Prepare(ctx context.Context) error { return prepareShares(ctx, d.prepareShare) }

// prepareShares runs prepareConnections loaders concurrently, and returns the first error.
func prepareShares(ctx context.Context, share func(ctx context.Context, n int) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var loaders sync.WaitGroup
	for n := range prepareConnections {
		loaders.Go(func() {
			if err := share(ctx, n); err != nil {
				cancel(err)
			}
		})
	}
	loaders.Wait()
	return context.Cause(ctx)
}

// prepareShare writes the pipelines of connection n.
func (d *respDriver) prepareShare(ctx context.Context, n int) error {
	c, err := d.dial(n)
	if err != nil {
		return err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	rng := newRand(n)
	var key []byte
	value := make([]byte, d.valueBytes)
	for from := n * preparePipeline; from < d.keys.count; from += prepareConnections * preparePipeline {
		count := min(preparePipeline, d.keys.count-from)
		numbers := d.keys.bySlot(from, count)
		err := writeWithRetries(c, count, func(i int) {
			key = d.keys.key(key, numbers[i])
			fillValue(value, rng, key)
			c.Append(wordSet, key, value)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// bySlot returns count key numbers that start at from, ordered by the slots of their keys. A server
// keeps the order of a pipeline, which costs less if it changes the partition rarely.
func (k keySpace) bySlot(from, count int) []int {
	numbers, slotOf := make([]int, count), make([]uint16, count)
	var key []byte
	for i := range numbers {
		key = k.key(key, from+i)
		numbers[i], slotOf[i] = from+i, slot(string(key))
	}
	slices.SortFunc(numbers, func(a, b int) int { return cmp.Compare(slotOf[a-from], slotOf[b-from]) })
	return numbers
}

// writeWithRetries sends a pipeline of count SETs, and repeats those that fail with a transient
// error.
func writeWithRetries(c *resp.Conn, count int, appendSet func(i int)) error {
	pending := make([]int, count)
	for i := range pending {
		pending[i] = i
	}
	for attempt := 1; len(pending) > 0; attempt++ {
		for _, i := range pending {
			appendSet(i)
		}
		if err := c.SetDeadline(time.Now().Add(prepareTimeout)); err != nil {
			return err
		}
		if err := c.Flush(); err != nil {
			return err
		}
		failed := pending[:0]
		var r resp.Reply
		for _, i := range pending {
			switch err := c.Read(&r); {
			case err != nil:
				return err
			case r.IsOK():
			case attempt < prepareAttempts && (r.IsError("TRYAGAIN") || r.IsError("UNCERTAIN")):
				failed = append(failed, i)
			default:
				return fmt.Errorf("SET answered %s", &r)
			}
		}
		if pending = failed; len(pending) > 0 {
			time.Sleep(time.Duration(attempt) * 10 * time.Millisecond)
		}
	}
	return nil
}
