package workload

import (
	"slices"
	"strconv"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/checker"
	"kahuna/tests/checker/history"
)

// LeaseMax is the longest lease that a client requests.
const LeaseMax = 3 * time.Second

// Mixed is the step of the mixed workload. It needs a TxnTarget.
func (c *Client) Mixed() {
	switch n := c.Rng.IntN(100); {
	case n < 35:
		c.Register()
	case n < 45:
		c.Counter()
	case n < 48 && c.hasConns():
		c.waitNearRelease()
	case n < 65:
		c.Lock()
	case n < 77:
		c.Sequence()
	case n < 87:
		c.timestamps()
	case n < 94:
		c.transfer()
	default:
		c.readAccounts()
	}
}

// Register reads, writes, compares and sets, or deletes a register.
func (c *Client) Register() {
	key := c.Pick(c.w.Registers)
	read := func() {
		if res, end := c.do(&op.Get{Key: key}); end == Acked {
			c.revs[string(key)] = res.Rev
		}
	}
	switch n := c.Rng.IntN(20); {
	case n < 9:
		read()
	case n < 13:
		c.do(&op.Set{Key: key, Value: c.Unique("v")})
	case n < 19:
		res, end := c.do(&op.Set{Key: key, Value: c.Unique("v"), Cond: op.IfRev, CondRev: c.revs[string(key)]})
		if end == Acked && res.Done {
			c.revs[string(key)] = res.Rev
		} else if end == Acked {
			read()
		}
	default:
		if _, end := c.do(&op.Delete{Key: key}); end == Acked {
			c.revs[string(key)] = 0
		}
	}
}

// Counter increments a counter.
func (c *Client) Counter() { c.do(&op.Incr{Key: c.Pick(c.w.Counters), Delta: 1 + c.Rng.Int64N(3)}) }

// Lock acquires a lock, or extends, releases, abandons, reacquires or inspects one that the client
// may hold.
func (c *Client) Lock() {
	if len(c.held) == 0 || len(c.held) < 2 && c.Rng.IntN(10) == 0 {
		o := op.LockAcquire{Owner: c.Unique("o"), TTLMilli: c.ttl()}
		switch n := c.Rng.IntN(10); {
		case n < 6:
			o.Name = c.Pick(c.w.Locks)
		case n < 8:
			o.Name, o.Shared = []byte(c.w.sharedLock()), c.Rng.IntN(3) > 0
		default:
			o.Name, o.Permits = []byte(c.w.semaphore()), 2
		}
		c.acquire(o)
		return
	}
	k := c.Rng.IntN(len(c.held))
	h := c.held[k]
	drop := func() { c.held = slices.Delete(c.held, k, k+1) }
	switch n := c.Rng.IntN(20); {
	case n < 10:
		if res, end := c.do(&op.LockExtend{Name: h.Name, Owner: h.Owner, TTLMilli: c.ttl()}); end == Acked && !res.Done {
			drop()
		}
	case n < 13:
		if _, end := c.do(&op.LockRelease{Name: h.Name, Owner: h.Owner}); end != Rejected {
			drop()
		}
	case n < 15:
		drop() // let the lease expire
	case n < 17:
		drop()
		c.acquire(h)
	default:
		c.do(&op.LockInfo{Name: h.Name})
	}
}

func (c *Client) ttl() int64 { return 1000 + c.Rng.Int64N(LeaseMax.Milliseconds()-1000) }

func (c *Client) acquire(o op.LockAcquire) {
	if res, end := c.do(new(o)); end == Unknown || end == Acked && res.Done {
		c.held = append(c.held, o)
	}
}

// HotLock acquires the one lock that all clients contend for, takes a sequence number so that a
// lost write is detected, and releases the lock.
func (c *Client) HotLock() {
	o := &op.LockAcquire{Name: []byte(c.w.Locks[0]), Owner: c.Unique("o"), TTLMilli: c.ttl()}
	if res, end := c.do(o); end == Acked && res.Done {
		c.w.Count("grants", 1)
		c.do(&op.SeqNext{Name: []byte(c.w.Sequences[0]), Count: 1})
		c.do(&op.LockRelease{Name: o.Name, Owner: o.Owner})
	}
}

// idemWindow is the server's default lifetime of an idempotency key.
const idemWindow = 24 * time.Hour

// Sequence takes numbers from a sequence, or repeats an earlier request with its idempotency key.
func (c *Client) Sequence() {
	o := op.SeqNext{Name: c.Pick(c.w.Sequences), Count: 1 + c.Rng.Uint32N(4)}
	switch n := c.Rng.IntN(10); {
	case len(c.pending) > 0 && n < 6:
		if _, end := c.do(new(c.pending[0])); end == Acked {
			c.pending, c.acked = c.pending[1:], append(c.acked, c.pending[0])
		}
	case len(c.acked) > 0 && n < 3:
		c.do(new(c.acked[c.Rng.IntN(len(c.acked))]))
	case n < 6:
		c.do(&o)
	default:
		o.Idem, o.IdemMilli = c.Unique("i"), idemWindow.Milliseconds()
		switch _, end := c.do(new(o)); end {
		case Acked:
			c.acked = append(c.acked, o)
		case Unknown:
			c.pending = append(c.pending, o)
		}
	}
}

// timestamps allocates timestamps from the oracle or takes the fencing token of a new lock. Both
// belong to one order.
func (c *Client) timestamps() {
	t := c.txnTarget()
	r := checker.Range{Call: c.w.Now(), N: 1 + c.Rng.Int64N(5)}
	if r.N == 1 {
		name := c.Unique(c.w.prefix + "token-")
		res, end := t.Do(&op.LockAcquire{Name: name, Owner: name, TTLMilli: 1000})
		if !c.ok(end) || !res.Done {
			return
		}
		r.First = res.Int
	} else {
		first, end := t.Timestamps(int(r.N))
		if !c.ok(end) {
			return
		}
		r.First = int64(first)
	}
	r.Return = c.w.Now()
	c.w.countAck(t.Name(), "timestamps")
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	c.w.timestamps = append(c.w.timestamps, r)
}

// transfer moves an amount between two accounts and increments the transfer count, atomically.
func (c *Client) transfer() {
	accounts, t := c.w.accounts(), c.txnTarget()
	from, to := c.pickTwo(len(accounts))
	amount := 1 + c.Rng.Int64N(50)
	count := &op.Incr{Key: []byte(c.w.transferCount()), Delta: 1}
	e := &history.Event{Client: c.ID, Node: t.Name(), Op: count, Call: c.w.Now()}
	res, end := t.Atomic([]op.Op{
		count,
		&op.Incr{Key: []byte(accounts[from]), Delta: -amount},
		&op.Incr{Key: []byte(accounts[to]), Delta: amount},
	})
	if !c.ok(end) {
		c.w.Record(e, op.Result{}, end)
		return
	}
	c.w.Record(e, res[0], end)
	c.w.Count("transfers", 1)
	c.w.recordBalances(e.Call, true, res[0].Int, map[int]int64{from: res[1].Int, to: res[2].Int})
}

// readAccounts reads the transfer count and all accounts in one transaction.
func (c *Client) readAccounts() {
	call := c.w.Now()
	if res, end := c.txnTarget().Atomic(c.w.accountReads()); c.ok(end) {
		c.w.Count("account reads", 1)
		c.w.recordAccountReads(call, res)
	}
}

func (w *Workload) accountReads() []op.Op {
	ops := []op.Op{&op.Get{Key: []byte(w.transferCount())}}
	for _, key := range w.accounts() {
		ops = append(ops, &op.Get{Key: []byte(key)})
	}
	return ops
}

// recordAccountReads records the results of accountReads.
func (w *Workload) recordAccountReads(call time.Duration, results []op.Result) {
	balances := map[int]int64{}
	for i, res := range results[1:] {
		balances[i] = w.number(res)
	}
	w.recordBalances(call, false, w.number(results[0]), balances)
}

// recordBalances records balances with the transfer count as their version. The count is also an
// empty account that every transaction touches, which orders transfers between disjoint accounts.
func (w *Workload) recordBalances(call time.Duration, transfer bool, count int64, balances map[int]int64) {
	accounts := map[int]checker.Account{-1: {Version: count}}
	for i, n := range balances {
		accounts[i] = checker.Account{Balance: n, Version: count}
	}
	b := checker.Balances{Call: call, Return: w.Now(), Fresh: true, Transfer: transfer, Accounts: accounts}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.transfers = append(w.transfers, b)
}

// number returns the integer that a Get returned. A missing key counts as 0.
func (w *Workload) number(res op.Result) int64 {
	n, err := strconv.ParseInt(string(res.Value), 10, 64)
	if res.Found && err != nil {
		w.Fail("a counter has the value %q", res.Value)
	}
	return n
}
