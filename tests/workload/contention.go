package workload

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"kahuna/tests/checker/listappend"
	"kahuna/tests/framework/wire"
)

// rewriteScript appends ARGV[i] to KEYS[i] by reading and replacing the value, or only reads the key if
// ARGV[i] is empty. A stale read therefore loses elements.
const rewriteScript = `local out = {}
for i, key in ipairs(KEYS) do
  out[i] = redis.call('GET', key) or ''
  if ARGV[i] ~= '' then redis.call('SET', key, out[i] .. ARGV[i]) end
end
return out`

// pipelineModes are the distributions of the modes in a pipeline. A server commits a uniform pipeline in
// other ways than a mixed one.
var pipelineModes = [][]TxnMode{{Plain}, {Exec}, {Script}, {Plain, Exec, Script}}

const (
	// hotLists is the number of lists that pipelines use. They are in different hash slots.
	hotLists = 4
	// pipelineTxnsMax is large enough for a pipeline to write several versions of each list.
	pipelineTxnsMax = 16
)

// Contend runs a pipeline of transactions, a single one, a pessimistic one or a step of Step, all on the same few lists.
// The transactions of a pipeline must also take effect in the order sent.
func (a *Appends) Contend(c *Client) {
	switch c.Rng.IntN(8) {
	case 0:
		a.Step(c)
	case 1, 2:
		a.Pipeline(c)
	case 3:
		if a.run(c, Pessimistic, a.hotOps(c, hotLists)) {
			a.w.countAck(c.target().Name(), "single pessimistic")
		}
	default:
		a.pipeline(c, 1, a.hotOps)
	}
}

// Pipeline is Contend with pipelines only.
func (a *Appends) Pipeline(c *Client) { a.pipeline(c, 2+c.Rng.IntN(pipelineTxnsMax-1), a.hotOps) }

// Observe reads the lists of Contend. Readers do not queue behind writers, so they run during every phase
// of a commit.
func (a *Appends) Observe(c *Client) {
	a.pipeline(c, 1, func(c *Client, n int) (ops []listappend.Op) {
		for _, key := range a.hotKeys(c)[:n] {
			ops = append(ops, listappend.Op{Key: key})
		}
		return ops
	})
}

// hotKeys returns the keys of the hot lists in random order.
func (a *Appends) hotKeys(c *Client) (keys []string) {
	for _, k := range c.Rng.Perm(hotLists) {
		keys = append(keys, a.key(listsPerSet-1-k))
	}
	return keys
}

// hotOps returns up to n operations, mostly appends, on the hot lists.
func (a *Appends) hotOps(c *Client, n int) (ops []listappend.Op) {
	for range 1 + c.Rng.IntN(n) {
		o := listappend.Op{Key: a.hotKeys(c)[0], Append: c.Rng.IntN(4) > 0}
		if o.Append {
			o.Value = int(a.value.Add(1))
		}
		ops = append(ops, o)
	}
	return ops
}

// sentTxn is a transaction of a pipeline.
type sentTxn struct {
	mode TxnMode
	ops  []listappend.Op
	last int // the index of its last command
}

// pipeline sends n transactions in one write, and records them. draw returns the operations of one.
func (a *Appends) pipeline(c *Client, n int, draw func(c *Client, opsMax int) []listappend.Op) {
	modes := pipelineModes[c.Rng.IntN(len(pipelineModes))]
	var commands [][]string
	sent := make([]sentTxn, n)
	for i := range sent {
		mode := modes[c.Rng.IntN(len(modes))]
		opsMax := hotLists
		if mode == Plain {
			opsMax = 1
		}
		ops := draw(c, opsMax)
		commands = append(commands, listCommands(c, mode, ops)...)
		sent[i] = sentTxn{mode, ops, len(commands) - 1}
	}
	conn, start := c.conn(), a.clock.Add(1)
	replies, end := conn.send(commands...)
	returned := a.clock.Add(1)

	a.mu.Lock()
	defer a.mu.Unlock()
	follows, worst := 0, end
	for _, s := range sent {
		x := listappend.Txn{Ops: s.ops, Start: start, End: returned, Follows: follows}
		outcome := end
		if s.last < len(replies) {
			outcome = s.accept(conn, replies[s.last])
		}
		switch outcome {
		case Acked:
			follows = len(a.txns) + 1
			a.w.countAck(conn.Name(), s.counter(n))
		case Rejected:
			x.Status = listappend.Aborted
		case Unknown:
			x.Status, x.End = listappend.Unknown, math.MaxInt64
			a.w.Count("unknown", 1)
		}
		worst = min(worst, outcome)
		a.add(x)
	}
	c.ok(worst)
}

// counter names the counter of an acknowledged transaction in a pipeline of n.
func (s *sentTxn) counter(n int) string {
	if n == 1 {
		return "single " + string(s.mode)
	}
	return "pipelined " + string(s.mode)
}

// listCommands returns the commands of a transaction.
func listCommands(c *Client, mode TxnMode, ops []listappend.Op) (commands [][]string) {
	var keys, elements []string
	for _, o := range ops {
		element, plain := "", command("GET", o.Key)
		if o.Append {
			element = fmt.Sprint(o.Value, ",")
			plain = command("APPEND", o.Key, element)
		}
		keys = append(keys, o.Key)
		elements = append(elements, element)
		commands = append(commands, plain)
	}
	switch {
	case mode == Plain:
		return commands
	case mode == Exec:
		return slices.Concat([][]string{{"MULTI"}}, commands, [][]string{{"EXEC"}})
	case c.Rng.IntN(4) == 0: // A script that declares no keys finds its partitions while it runs.
		undeclared := "local KEYS, ARGV = cjson.decode(ARGV[1]), cjson.decode(ARGV[2])\n" + rewriteScript
		return [][]string{command("EVAL", undeclared, 0, jsonArray(keys), jsonArray(elements))}
	}
	return [][]string{slices.Concat(command("EVAL", rewriteScript, len(keys)), keys, elements)}
}

// jsonArray encodes strings that need no escaping.
func jsonArray(all []string) string { return `["` + strings.Join(all, `","`) + `"]` }

// accept returns the outcome that the reply to a transaction implies, and stores what it has read.
func (s *sentTxn) accept(conn *Conn, r *wire.Reply) Outcome {
	if outcome := conn.classify(string(s.mode), r); outcome != Acked {
		return outcome
	}
	parts := r.Parts
	if s.mode == Plain {
		parts = []*wire.Reply{r}
	}
	if len(parts) != len(s.ops) || slices.ContainsFunc(parts, func(p *wire.Reply) bool { return p.Err() != "" }) {
		conn.w.Fail("%s: %s of %d operations returned %s", conn.name, s.mode, len(s.ops), r)
		return Unknown
	}
	for i := range s.ops {
		if !s.ops[i].Append {
			s.ops[i].List = parseList(parts[i].Text)
		}
	}
	return Acked
}
