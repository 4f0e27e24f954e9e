package workload

import (
	"sync"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/checker/history"
)

// raceWait is the WAIT option of a LOCK that races with a release.
const raceWait = 20 * time.Millisecond

// waitNearRelease waits for a new lock that is released at about the end of the wait, and then
// releases it as the waiter, which succeeds only if the wait acquired it. The client needs
// connections to two nodes.
func (c *Client) waitNearRelease() {
	first := op.LockAcquire{Name: c.Unique(c.w.prefix + "race-"), Owner: c.Unique("o"), TTLMilli: c.ttl()}
	if res, end := c.do(&first); end != Acked || !res.Done {
		return
	}
	second := op.LockAcquire{Name: first.Name, Owner: c.Unique("o"), TTLMilli: c.ttl(), Shared: c.Rng.IntN(2) == 0}
	waiter, holder := c.conn(), c.targets[(c.current+1)%len(c.targets)]
	delay := raceWait + time.Duration(c.Rng.Int64N(6000)-5000)*time.Microsecond
	var releasing sync.WaitGroup
	releasing.Go(func() {
		time.Sleep(delay)
		e := &history.Event{Client: c.ID, Node: holder.Name(), Op: &op.LockRelease{Name: first.Name, Owner: first.Owner}, Call: c.w.Now()}
		res, end := holder.Do(e.Op)
		c.w.Record(e, res, end)
	})
	for _, o := range []op.Op{&second, &op.LockRelease{Name: second.Name, Owner: second.Owner}} {
		e := &history.Event{Client: c.ID, Node: waiter.Name(), Op: o, Call: c.w.Now()}
		res, end := waiter.doWaiting(o, raceWait)
		c.w.Record(e, res, end)
	}
	releasing.Wait()
}
