package workload

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"kahuna/internal/op"
	"kahuna/tests/checker"
)

// Bank transfers amounts with every kind of transaction and reads all accounts with every kind of
// snapshot. Unlike the mixed workload's transfers, these share no counter, so they can be
// concurrent. It needs a Conn.
type Bank struct {
	w        *Workload
	accounts []string

	mu             sync.Mutex
	acked, unknown []int64 // number of transfers, by account
	reads          []checker.Balances
	holds          []Hold
}

// NewBank returns the bank workload.
func NewBank(w *Workload) *Bank {
	const n = 5
	return &Bank{w: w, accounts: numbered(w.prefix+"b", n), acked: make([]int64, n), unknown: make([]int64, n)}
}

// Prefix returns the prefix that only the accounts have.
func (b *Bank) Prefix() string { return b.w.prefix + "b" }

// Keys returns the accounts.
func (b *Bank) Keys() []string { return b.accounts }

// Transfer moves an amount from one account to another.
func (b *Bank) Transfer(c *Client) {
	from, to := c.pickTwo(len(b.accounts))
	amount, mode := 1+c.Rng.Int64N(100), []TxnMode{Exec, Script, Optimistic, Pessimistic}[c.Rng.IntN(4)]
	_, _, end := c.conn().Txn(mode, []op.Op{
		&op.Incr{Key: []byte(b.accounts[from]), Delta: -amount},
		&op.Incr{Key: []byte(b.accounts[to]), Delta: amount},
	}, c.Rng)
	if c.ok(end) {
		b.w.countAck(c.conn().Name(), "bank transfers")
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if counts := map[Outcome][]int64{Acked: b.acked, Unknown: b.unknown}[end]; counts != nil {
		counts[from]++
		counts[to]++
	}
}

// Read reads all accounts at one moment.
func (b *Bank) Read(c *Client) {
	kinds := []string{"exec", "readonly", "asof", "prefix", "again", "held"}
	kind := kinds[c.Rng.IntN(len(kinds))]
	s := checker.Balances{Call: b.w.Now(), Fresh: kind != "again" && kind != "held"}
	var read func(*Client, *checker.Balances) bool
	switch kind {
	case "exec":
		read = b.readExec
	case "readonly":
		read = b.readTxn
	case "asof":
		s.At, _ = c.Timestamp()
		read = b.getAt
	case "prefix":
		s.At, _ = c.Timestamp()
		read = b.scanAt
	case "again":
		s.At, read = b.earlierTimestamp(c), b.readAt
	case "held":
		s.At, read = b.heldTimestamp(c), b.readAt
	}
	if (s.At > 0 || kind == "exec" || kind == "readonly") && b.record(c, s, read) {
		b.w.countAck(c.conn().Name(), "bank read "+kind)
	}
}

// record fills s by calling read, and records it if read succeeds.
func (b *Bank) record(c *Client, s checker.Balances, read func(*Client, *checker.Balances) bool) bool {
	s.Accounts = map[int]checker.Account{}
	for i := range b.accounts {
		s.Accounts[i] = checker.Account{}
	}
	if !read(c, &s) {
		return false
	}
	s.Return = b.w.Now()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.reads = append(b.reads, s)
	return true
}

func (b *Bank) account(res op.Result) checker.Account {
	return checker.Account{Balance: b.w.number(res), Version: int64(res.Rev)}
}

func (b *Bank) readExec(c *Client, s *checker.Balances) bool {
	var ops []op.Op
	for _, key := range b.accounts {
		ops = append(ops, &op.Get{Key: []byte(key)})
	}
	results, end := c.conn().Atomic(ops)
	for i, res := range results {
		s.Accounts[i] = b.account(res)
	}
	return c.ok(end)
}

func (b *Bank) readTxn(c *Client, s *checker.Balances) bool {
	var commands [][]string
	for _, key := range b.accounts {
		commands = append(commands, command("KGET", key, "META"))
	}
	replies, start, end := c.conn().interactive(ReadOnly, commands, c.Rng)
	s.At = start
	for i, r := range replies {
		s.Accounts[i] = b.account(getResult(r))
	}
	return c.ok(end)
}

func (b *Bank) readAt(c *Client, s *checker.Balances) bool {
	if c.Rng.IntN(2) == 0 {
		return b.scanAt(c, s)
	}
	return b.getAt(c, s)
}

// getAt reads the accounts one by one at s.At, through changing nodes.
func (b *Bank) getAt(c *Client, s *checker.Balances) bool {
	for i, key := range b.accounts {
		r, ok := c.call("KGET", key, "ASOF", s.At, "META")
		if !ok {
			return false
		}
		s.Accounts[i] = b.account(getResult(r))
		if c.Rng.IntN(3) == 0 {
			c.switchNode()
		}
	}
	return true
}

func (b *Bank) scanAt(c *Client, s *checker.Balances) bool {
	r, ok := c.call("KPREFIX", b.Prefix(), "ASOF", s.At)
	if !ok {
		return false
	}
	for _, item := range r.Parts[1].Parts {
		res := op.Result{Found: true, Value: []byte(item.Parts[1].Text), Rev: uint64(item.Parts[2].Int)}
		s.Accounts[slices.Index(b.accounts, item.Parts[0].Text)] = b.account(res)
	}
	return true
}

// earlierTimestamp returns the timestamp of a random earlier read, or 0.
func (b *Bank) earlierTimestamp(c *Client) op.Timestamp {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.reads) == 0 {
		return 0
	}
	return b.reads[c.Rng.IntN(len(b.reads))].At
}

// heldTimestamp returns the timestamp of a held snapshot, or 0. It holds a new one if there are
// few.
func (b *Bank) heldTimestamp(c *Client) op.Timestamp {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.holds) < 3 {
		b.mu.Unlock()
		h, err := c.Hold()
		b.mu.Lock()
		if err != nil {
			return 0
		}
		b.holds = append(b.holds, h)
	}
	return b.holds[c.Rng.IntN(len(b.holds))].At
}

// Finish reads and releases the held snapshots, and then reads the final balances.
func (b *Bank) Finish(c *Client) error {
	for ; len(b.holds) > 0; b.holds = b.holds[1:] {
		if !b.record(c, checker.Balances{Call: b.w.Now(), At: b.holds[0].At}, b.readAt) {
			return fmt.Errorf("cannot read the snapshot at %d", b.holds[0].At)
		}
		if err := c.Release(b.holds[0]); err != nil {
			return err
		}
	}
	if !b.record(c, checker.Balances{Call: b.w.Now(), Fresh: true}, b.readExec) {
		return errors.New("cannot read the accounts")
	}
	return nil
}

// Check returns the violations. Call it after Finish.
func (b *Bank) Check() []string {
	b.w.Count("bank reads", len(b.reads))
	return append(checker.Bank(b.reads), checker.TransferCounts(b.reads[len(b.reads)-1].Accounts, b.acked, b.unknown)...)
}

// Reads returns the recorded reads.
func (b *Bank) Reads() []checker.Balances { return b.reads }
