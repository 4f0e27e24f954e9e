package workload

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/checker"
)

// Assertions runs transactions with LOCKASSERT while other clients acquire, extend and end their holds. Each
// transaction writes new keys, so that only its assertions can stop it. It needs a Conn.
type Assertions struct {
	// Separate sends the assertions before their transaction, which is the negative control.
	Separate bool

	w     *Workload
	mu    sync.Mutex
	holds []*assertedHold
	txns  []*checker.AssertedTxn
}

// assertedHold is a hold. The transaction that ends it creates the key with its owner's name.
type assertedHold struct {
	checker.AssertedHold
	lock, owner string
}

// NewAssertions returns the workload.
func NewAssertions(w *Workload) *Assertions { return &Assertions{w: w} }

// Minimums returns what a run must have exercised.
func (x *Assertions) Minimums() Counts {
	least := Counts{}
	for _, form := range assertedForms {
		least["asserted "+form], least["not held "+form] = 10, 3
	}
	return least
}

// Hold takes one hold through its life, which may also end with its TTL.
func (x *Assertions) Hold(c *Client) {
	kind, ttl := c.Rng.IntN(3), 200+c.Rng.IntN(800)
	h := &assertedHold{lock: fmt.Sprintf("{%c}asserted", 'a'+kind)}
	h.owner = string(c.Unique(h.lock))
	mode := [][]any{{}, {"SHARED"}, {"PERMITS", 2}}[kind]
	r, ok := c.call(append([]any{"LOCK", h.lock, h.owner, ttl}, mode...)...)
	if !ok || r.Nil() {
		return
	}
	h.Token = op.Timestamp(r.Int)
	x.mu.Lock()
	x.holds = append(x.holds, h)
	x.mu.Unlock()
	for range 3 {
		c.call("LOCKEXTEND", h.lock, h.owner, ttl)
		<-time.After(time.Duration(c.Rng.IntN(300)) * time.Millisecond)
	}
	ending := [][]string{{"UNLOCK", h.lock, h.owner}, {"SET", h.owner, "ended"}}
	if c.Rng.IntN(2) == 0 { // The release is then an intent at first.
		ending = append(ending, command("SET", c.Unique("elsewhere"), "v"))
	}
	_, end := c.conn().exec(ending...)
	c.ok(end)
}

var assertedForms = []string{"exec", "script", "OPTIMISTIC", "PESSIMISTIC"}

// assertedScript runs commands of three words each.
const assertedScript = "for i = 1, #KEYS do redis.pcall(ARGV[2*i-1], KEYS[i], ARGV[2*i]) end"

// Step sends a pipeline of up to three transactions.
func (x *Assertions) Step(c *Client) {
	form := assertedForms[c.Rng.IntN(len(assertedForms))]
	interactive := form != "exec" && form != "script"
	count := 1
	if !interactive {
		count += c.Rng.IntN(3)
	}
	var pipeline [][]string
	last := map[int]*checker.AssertedTxn{} // by the index of the reply that has the outcome
	for range count {
		txn, commands := x.draw(c)
		if txn == nil {
			return
		}
		pipeline = append(pipeline, inForm(form, commands)...)
		last[len(pipeline)-1] = txn
	}
	if interactive {
		if _, ok := c.call("BEGIN", form); !ok {
			return
		}
	}
	replies, end := c.conn().send(pipeline...)
	for i, txn := range last {
		if i >= len(replies) {
			continue
		}
		if strings.HasPrefix(replies[i].Err(), "NOTHELD ") {
			txn.Refused = true
			x.w.Count("not held "+form, 1)
			continue
		}
		end = c.conn().classify(form, replies[i])
		writeFailed := interactive && replies[i-1].Err() != ""
		txn.Committed, txn.Refused = end == Acked && !writeFailed, end == Rejected
		if txn.Committed {
			x.w.countAck(c.target().Name(), "asserted "+form)
		}
	}
	c.ok(end)
}

// draw returns a transaction under one or two recent holds, or nil.
func (x *Assertions) draw(c *Client) (*checker.AssertedTxn, [][]string) {
	x.mu.Lock()
	recent := x.holds[max(len(x.holds)-4, 0):]
	x.mu.Unlock()
	if len(recent) == 0 {
		return nil, nil
	}
	txn := new(checker.AssertedTxn)
	var commands [][]string
	for range 1 + c.Rng.IntN(2) {
		h := recent[c.Rng.IntN(len(recent))]
		txn.Holds = append(txn.Holds, &h.AssertedHold)
		commands = append(commands, command("LOCKASSERT", h.lock, h.Token))
	}
	prefix := []string{commands[0][1], "spread"}[c.Rng.IntN(2)]
	if x.Separate {
		if !allHeld(c, commands) {
			return nil, nil
		}
		commands = nil
	}
	for range 2 {
		key := string(c.Unique(prefix))
		txn.Keys = append(txn.Keys, key)
		commands = slices.Insert(commands, c.Rng.IntN(len(commands)+1), []string{"SET", key, "v"})
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.txns = append(x.txns, txn)
	return txn, commands
}

func allHeld(c *Client, assertions [][]string) bool {
	replies, end := c.conn().send(assertions...)
	for _, r := range replies {
		if r.Err() != "" {
			return false
		}
	}
	return c.ok(end)
}

// inForm returns the lines that run commands as one transaction, except for BEGIN.
func inForm(form string, commands [][]string) [][]string {
	if form == "exec" {
		return slices.Concat([][]string{{"MULTI"}}, commands, [][]string{{"EXEC"}})
	}
	var keys, args []string
	var assertions [][]string
	writes := []string{"MSET"} // A server of 1.10.0 goes on after a failed write in BEGIN, so one command makes them all.
	for _, words := range commands {
		keys, args = append(keys, words[1]), append(args, words[0], words[2])
		if words[0] == "SET" {
			writes = append(writes, words[1:]...)
		} else {
			assertions = append(assertions, words)
		}
	}
	if form == "script" {
		return [][]string{slices.Concat(command("EVAL", assertedScript, len(keys)), keys, args)}
	}
	return append(assertions, writes, []string{"COMMIT"})
}

// Finish reads the timestamps of all writes and of the ends of all holds.
func (x *Assertions) Finish(c *Client) (err error) {
	timestamp := func(key string) op.Timestamp {
		r, ok := c.call("KGET", key, "META")
		if !ok {
			err = errors.New("a read was not acknowledged")
			return 0
		}
		return getResult(r).TS
	}
	for _, h := range x.holds {
		h.EndedBy = timestamp(h.owner)
	}
	for _, txn := range x.txns {
		txn.WrittenAt = []op.Timestamp{timestamp(txn.Keys[0]), timestamp(txn.Keys[1])}
	}
	return err
}

// Check runs the checker, after Finish.
func (x *Assertions) Check() []string { return checker.AssertedTxns(x.txns) }
