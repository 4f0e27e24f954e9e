package workload

import (
	"fmt"
	"slices"
	"sync"

	"kahuna/internal/op"
	"kahuna/tests/checker"
)

// Pipelines sends pipelined writes of keys in any partitions, some as scripts and MULTI blocks, while a
// connection to another node reads them in reverse. It needs Conns. Nodes of cluster versions below 3
// do not keep the order, so it does nothing there. Other pipelines increment counters that all clients share.
type Pipelines struct {
	w *Workload

	mu     sync.Mutex
	found  []string
	counts map[string][]checker.Range // the results of the increments, by key
}

// NewPipelines returns the pipeline workload.
func NewPipelines(w *Workload) *Pipelines {
	return &Pipelines{w: w, counts: map[string][]checker.Range{}}
}

// pipelineReadsMax limits how often the reader reads during one pipeline.
const pipelineReadsMax = 20

// Step sends one pipeline and checks it. Short ones run one partition after the other, and long ones
// commit together.
func (x *Pipelines) Step(c *Client) {
	if !c.hasConns() {
		return
	}
	var p checker.Pipeline
	var writes, reads, versions [][]string
	var ends []int // the index of the last command of each write
	forms := 1 + 2*c.Rng.IntN(2)
	prefix := c.Unique("order." + x.w.prefix) // outside the prefix of the workload's change feed
	for i := range 2 + c.Rng.IntN(10) {
		key := fmt.Sprintf("%s.%d", prefix, i)
		p.Writes = append(p.Writes, checker.PipelinedWrite{Key: key})
		writes = append(writes, pipelinedWrite(key, c.Rng.IntN(forms))...)
		ends = append(ends, len(writes)-1)
		reads = append(reads, command("EXISTS", key))
		versions = append(versions, command("KGET", key, "META"))
	}
	slices.Reverse(reads)
	reader := c.targets[(c.current+1)%len(c.targets)].(*Conn)
	written := make(chan struct{})
	var reading sync.WaitGroup
	reading.Go(func() { p.Reads = readUntil(reader, reads, written) })
	replies, end := c.conn().send(writes...)
	close(written)
	reading.Wait()
	for i, at := range ends {
		if at >= len(replies) {
			break
		}
		outcome := c.conn().classify("SET", replies[at])
		p.Writes[i].Acked, p.Writes[i].Rejected = outcome == Acked, outcome == Rejected
		if outcome != Acked {
			end = outcome
		}
	}
	c.ok(end)
	replies, _ = c.conn().send(versions...)
	for i, r := range replies {
		if c.conn().classify("KGET", r) == Acked && !r.Nil() {
			p.Writes[i].TS = op.Timestamp(r.Parts[5].Int)
			x.w.Count("pipelined writes", 1)
		}
	}
	if end == Acked {
		x.increment(c)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.found = append(x.found, checker.Order(p)...)
}

// sharedCounters is small, so that a pipeline writes several versions of a key.
const sharedCounters = 4

// increment sends one pipeline of increments, either as INCR or as a script that reads and then
// writes. A lost update returns a number twice.
func (x *Pipelines) increment(c *Client) {
	const script = "local n = (redis.call('GET', KEYS[1]) or 0) + 1; redis.call('SET', KEYS[1], n); return n"
	verb := []string{"INCR"}
	if c.Rng.IntN(2) == 0 {
		verb = command("EVAL", script, 1)
	}
	var commands [][]string
	for range 1 + c.Rng.IntN(3*sharedCounters) {
		key := fmt.Sprintf("count.%s%d", x.w.prefix, c.Rng.IntN(sharedCounters))
		commands = append(commands, append(slices.Clip(verb), key))
	}
	call := x.w.Now()
	replies, _ := c.conn().send(commands...)
	returned := x.w.Now()

	x.mu.Lock()
	defer x.mu.Unlock()
	for i, r := range replies {
		key := commands[i][len(verb)]
		if c.conn().classify(verb[0], r) == Acked {
			x.counts[key] = append(x.counts[key], checker.Range{Call: call, Return: returned, First: r.Int, N: 1})
			x.w.Count("pipelined increments", 1)
		}
	}
}

// pipelinedWrite returns the commands that create a key in one of three forms.
func pipelinedWrite(key string, form int) [][]string {
	const ttlMilli = 3 * 3_600_000 // A jump of the clocks during a pipeline must not expire its first keys.
	set := command("SET", key, "v", "PX", ttlMilli)
	switch form {
	case 1:
		return [][]string{command("EVAL", "return redis.call('SET', KEYS[1], 'v', 'PX', ARGV[1])", 1, key, ttlMilli)}
	case 2:
		return [][]string{{"MULTI"}, set, {"EXEC"}}
	}
	return [][]string{set}
}

// readUntil repeats a pipeline of EXISTS until stop is closed, and returns the results in reverse.
func readUntil(t *Conn, reads [][]string, stop <-chan struct{}) (all [][]checker.Presence) {
	for range pipelineReadsMax {
		replies, end := t.send(reads...)
		read := make([]checker.Presence, len(reads))
		for i, r := range replies {
			if t.classify("EXISTS", r) == Acked {
				read[len(read)-1-i] = checker.Absent + checker.Presence(r.Int)
			}
		}
		all = append(all, read)
		select {
		case <-stop:
			return all
		default:
		}
		if end != Acked {
			break
		}
	}
	return all
}

// Check returns the violations. A run in which no write was checked is one.
func (x *Pipelines) Check() []string {
	if x.w.Seen("pipelined writes") == 0 {
		return []string{"order: vacuous run: no pipelined write was checked"}
	}
	for key, results := range x.counts {
		x.found = append(x.found, checker.Monotonic(key, results)...)
	}
	return x.found
}
