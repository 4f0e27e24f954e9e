package workload

import (
	"math/rand/v2"
	"strconv"

	"kahuna/tests/bench/load"
	"kahuna/tests/bench/resp"
)

// The transactions of this file have no hash tags, so they span the partitions of a cluster that has several.

const (
	scriptTwoKeys = `redis.call('INCR', KEYS[1]) return redis.call('INCR', KEYS[2])`
	// scriptInvoice is the script of docs/guide/streams.md.
	scriptInvoice = `local invoice = redis.call('HGET', KEYS[1], 'invoice')
if invoice then return tonumber(invoice) end
invoice = redis.call('SEQNEXT', KEYS[2])
redis.call('HSET', KEYS[1], 'state', 'paid', 'invoice', invoice)
redis.call('XADD', KEYS[3], '*', 'invoice', invoice, 'amount', ARGV[1])
return invoice`
)

// pipelineWorker sends its steps in one write, and then reads their replies.
type pipelineWorker struct {
	stepWorker
	vary func(steps []step) // changes the commands before each write
	// transaction makes all steps one operation. Otherwise each is one.
	transaction bool
}

func (w *pipelineWorker) Do(t *load.Tally) error {
	w.vary(w.steps)
	for i := range w.steps {
		w.Append(w.steps[i].command...)
	}
	if err := w.Flush(); err != nil {
		return err
	}
	right := true
	for i := range w.steps {
		if err := w.read(t, &w.steps[i], &right); err != nil {
			return err
		}
		if w.transaction && i < len(w.steps)-1 {
			continue
		}
		if right {
			t.Right()
		}
		right = true
	}
	return nil
}

func newPipelineWorker(c *resp.Conn, steps []step, vary func([]step)) *pipelineWorker {
	return &pipelineWorker{stepWorker: stepWorker{client: client{Conn: c}, steps: steps}, vary: vary}
}

// newHotMultiWorker returns a worker that sets a random key and increments a shared counter in one MULTI.
func newHotMultiWorker(c *resp.Conn, rng *rand.Rand) *pipelineWorker {
	isOK, isQueued := (*resp.Reply).IsOK, func(r *resp.Reply) bool { return r.Is("QUEUED") }
	w := newPipelineWorker(c, []step{
		{command: command("MULTI"), right: isOK},
		{command: command("SET", "", string(newValue(rng, nil))), right: isQueued},
		{command: command("INCR", "total"), right: isQueued},
		{command: command("EXEC"), right: isArray(2), nested: []replyCheck{isOK, increasing()}},
	}, func(steps []step) {
		key := &steps[1].command[1]
		*key = keySpace{"item:", Keys}.random(*key, rng)
	})
	w.transaction = true
	return w
}

// newAssertedMultiWorker adds LOCKASSERT to the transaction of newHotMultiWorker. All workers are the same owner.
func newAssertedMultiWorker(c *resp.Conn, rng *rand.Rand) (load.Worker, error) {
	var token resp.Reply
	if err := c.Call(&token, "LOCK", "fence", "bench", "3600000"); err != nil {
		return nil, err
	}
	w := newHotMultiWorker(c, rng)
	assert, exec := w.steps[2], w.steps[3]
	assert.command = command("LOCKASSERT", "fence", strconv.FormatInt(token.Int, 10))
	exec.right, exec.nested = isArray(3), append(exec.nested, (*resp.Reply).IsOK)
	w.steps = append(w.steps[:3], assert, exec)
	return w, nil
}

// newHotScriptWorker returns a worker that increments two shared counters in a script.
func newHotScriptWorker(c *resp.Conn) (load.Worker, error) {
	sha, err := loadScript(c, scriptTwoKeys)
	low, high := inSlots("hot", 0, lowSlots), inSlots("hot", highSlots, slots)
	steps := []step{{command: command("EVALSHA", sha, "2", string(low), string(high)), right: increasing()}}
	return &stepWorker{client: client{Conn: c}, steps: steps}, err
}

// newInvoiceWorker returns a worker that gives a new order the next number of a shared sequence, and appends it to a
// shared stream.
func newInvoiceWorker(c *resp.Conn) (load.Worker, error) {
	sha, err := loadScript(c, scriptInvoice)
	steps := []step{{command: command("EVALSHA", sha, "3", "", "invoices", "payments", "250"), right: increasing()}}
	return newPipelineWorker(c, steps, func(steps []step) {
		key := &steps[0].command[3]
		*key = strconv.AppendUint(append((*key)[:0], "order:"...), rand.Uint64(), 36) // Each round needs new orders.
	}), err
}
