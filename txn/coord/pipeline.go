package coord

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// Pipeline is the state of one connection's pipelined commands, which take effect in the order sent
// for every observer. The zero value is ready to use. It is not safe for concurrent use.
//
// A run is a sequence of adjacent commands in one partition. Each run could wait for the one before
// it, but that costs a commit for every change of partition. Several runs therefore form a group:
//
//   - A group of reads is served at one fresh timestamp.
//   - A group with writes is a direct commit in which each command keeps its own result, timestamp
//     and versions. See op.Pipeline and groupQueue.
//
// A group that fails has changed nothing, and its commands run again in smaller groups, or run by
// run. Runs of many clients share commits, whereas their groups on the same keys exclude each other.
// So a failure halves the size of the connection's groups, and each success enlarges it a little.
type Pipeline struct {
	// limit applies to the groups of RunPipelined.
	limit groupLimit
	// down has the errors of the partitions that did not respond during the current batch. An entry
	// for the meta group means that the oracle did not, which prevents groups.
	down map[uint32]error
	// stepLimit is limit for the groups of RunSteps.
	stepLimit groupLimit
	// separateSteps is set after such a group has failed during the current batch.
	separateSteps bool
	// single holds the outcome of a run of one command, which is the usual case.
	single [1]op.Outcome
}

const (
	// The fewest runs for which a group is cheaper than one run after the other.
	readRunsMin  = 3
	writeRunsMin = 4
	// limitGrowth keeps the limit where about one group in fifteen fails.
	limitGrowth = 1.05
	// groupTimeout limits a group's reads and prepares. Its intents block other clients, so it must
	// not wait for a partition that is unavailable.
	groupTimeout = time.Second
)

// groupLimit is the largest number of commands in a group, or 0 if no group has failed recently.
type groupLimit float64

// of returns how many of n commands may form a group.
func (l groupLimit) of(n int) int { return min(n, int(cmp.Or(l, op.PipelineOpsMax))) }

func (l *groupLimit) grow(factor groupLimit) {
	*l *= factor
	if *l > op.PipelineOpsMax {
		*l = 0
	}
}

// EndBatch forgets which partitions were unavailable.
func (p *Pipeline) EndBatch() { p.down, p.separateSteps = nil, false }

func (p *Pipeline) markDown(id uint32, err error) {
	if p.down == nil {
		p.down = map[uint32]error{}
	}
	p.down[id] = err
}

// RunPipelined runs the first of a batch of operations and returns their outcomes, at least one. The
// caller continues with the others. An operation that fails does not fail the others, but the caller
// must not continue after router.ErrUncertain, because that write may yet take effect. The outcomes are
// valid until the next call with p.
//
// If separateWrites is true, writes to different partitions do not share a commit.
func (c *Coordinator) RunPipelined(ctx context.Context, p *Pipeline, ops []op.Op, separateWrites bool) []op.Outcome {
	defer p.limit.grow(limitGrowth)
	mayGroup := ops[0].ReadOnly() || !separateWrites
	for mayGroup && len(ops) >= readRunsMin && p.down[fsm.Meta] == nil {
		group := c.firstGroup(p, ops)
		if group == nil {
			break
		}
		out, err := c.runGroup(ctx, group)
		if len(out) < len(group) {
			p.limit = groupLimit(len(group) / 2)
		}
		if len(out) > 0 {
			return out
		}
		switch {
		case errors.Is(err, errNoTimestamp):
			p.markDown(fsm.Meta, err)
		case errors.Is(err, router.ErrClusterDown), errors.Is(err, errNotPrepared):
			c.probe(ctx, p, ops)
		}
	}
	if p.down != nil {
		if err := p.down[c.router.Partition(ops[0].Target())]; err != nil {
			return []op.Outcome{{Err: err}}
		}
	}
	out := c.router.DoFirstRun(ctx, ops, p.single[:])
	if err := out[len(out)-1].Err; errors.Is(err, router.ErrClusterDown) && len(out) < len(ops) {
		c.probe(ctx, p, ops[len(out):])
		p.markDown(c.router.Partition(ops[0].Target()), err)
	}
	return out
}

// firstGroup returns the operations at the start of ops that should run together, or nil. A group
// has only reads, or begins and ends with a write.
func (c *Coordinator) firstGroup(p *Pipeline, ops []op.Op) (group []op.Op) {
	reads := ops[0].ReadOnly()
	runs, bytes := 0, 0
	var current uint32
	counted := false // whether the current run is in runs
	for i, o := range ops[:p.limit.of(len(ops))] {
		id := c.router.Partition(o.Target())
		bytes += op.Size(o)
		if op.Is(o, op.Standalone|op.Precondition) || reads && !o.ReadOnly() || bytes > router.BatchBytesMax || p.down[id] != nil {
			break
		}
		if id != current {
			current, counted = id, false
		}
		if !reads && o.ReadOnly() {
			continue
		}
		if !counted {
			runs, counted = runs+1, true
		}
		group = ops[:i+1]
	}
	if runs < readRunsMin || !reads && runs < writeRunsMin {
		return nil
	}
	return group
}

// errNoTimestamp reports that the oracle did not respond within groupTimeout.
var errNoTimestamp = errors.New("coord: no timestamp for a group")

// runGroup returns the outcomes of the group's first operations. The others have changed nothing,
// and err may tell why.
func (c *Coordinator) runGroup(ctx context.Context, group []op.Op) ([]op.Outcome, error) {
	if group[0].ReadOnly() {
		return c.readGroup(ctx, group)
	}
	results, err := c.groups.commit(group)
	if errors.Is(err, errNotShared) {
		results, err = c.commitPipelined(ctx, group)
	}
	if errors.Is(err, router.ErrUncertain) {
		return slices.Repeat([]op.Outcome{{Err: err}}, len(group)), nil
	}
	out := make([]op.Outcome, len(results))
	for i := range results {
		out[i].Result = results[i]
	}
	return out, err
}

func (c *Coordinator) readGroup(ctx context.Context, group []op.Op) ([]op.Outcome, error) {
	ctx, cancel := context.WithTimeout(ctx, groupTimeout)
	defer cancel()
	now, err := c.router.Now(ctx, 1)
	if err != nil {
		return nil, errNoTimestamp
	}
	out := c.router.ReadAt(ctx, now, group, true)
	for i := range out {
		if out[i].Err != nil || op.Superseded(group[i], &out[i].Result) {
			return out[:i], out[i].Err
		}
	}
	return out, nil
}

// commitPipelined makes one attempt at a direct commit of a pipeline's commands. The first must be a
// write.
func (c *Coordinator) commitPipelined(ctx context.Context, ops []op.Op) ([]op.Result, error) {
	brief, cancel := context.WithTimeout(ctx, groupTimeout)
	defer cancel()
	id, now, err := c.directID(brief, false)
	if err != nil {
		return nil, errNoTimestamp
	}
	d := c.newDirect(ctx, id, now.Add(c.o.Deadline.Milliseconds()))
	d.split(ops, nil)
	for i := range d.parts {
		d.parts[i].markPipelined(len(ops))
	}
	results := make([]op.Result, len(ops))
	p := d.newParallelCommit(len(ops))
	at, err := d.prepareAll(brief, p, results)
	if at == 0 {
		if !errors.Is(err, router.ErrUncertain) {
			p.abort(ctx, groupTimeout) // The commands run again at once, and must not meet the intents.
		}
		return nil, err
	}
	for i := range d.parts {
		d.parts[i].commitTimestamps(results, at)
	}
	return results, nil
}

// markPipelined appends the op.Pipeline for a group of count commands.
func (p *part) markPipelined(count int) {
	behind := make([]uint32, len(p.index))
	for k, i := range p.index {
		behind[k] = uint32(count - 1 - i)
	}
	p.multi.Ops = append(p.multi.Ops, &op.Pipeline{Name: p.multi.Ops[0].Target(), Behind: behind})
}

// commitTimestamps replaces the provisional timestamps in the results of the part's reads. at is the
// commit timestamp.
func (p *part) commitTimestamps(results []op.Result, at op.Timestamp) {
	for k, i := range p.index {
		o, res := p.multi.Ops[k], &results[i]
		if o.ReadOnly() && o.Target().Space == op.SpaceKey && res.TS >= p.provisional {
			writer := p.index[res.TS-p.provisional]
			res.TS = at - op.Timestamp(len(results)-1-writer)
		}
	}
}

// probe finds the partitions of ops that are unavailable. It asks all at once, so that a batch does
// not wait for the request timeout in each of its runs.
func (c *Coordinator) probe(ctx context.Context, p *Pipeline, ops []op.Op) {
	var ids []uint32
	var reads []op.Op
	seen, writes := map[uint32]bool{}, map[uint32]bool{}
	for _, o := range ops {
		id := c.router.Partition(o.Target())
		writes[id] = writes[id] || !o.ReadOnly()
		if !seen[id] && p.down[id] == nil && !op.Is(o, op.FanOut) {
			seen[id] = true
			ids, reads = append(ids, id), append(reads, &op.TxnRead{Primary: o.Target()})
		}
	}
	var noOracle error
	asked := false
	for k, out := range c.router.Do(ctx, reads) {
		id := ids[k]
		if errors.Is(out.Err, router.ErrClusterDown) {
			p.markDown(id, out.Err)
			continue
		}
		if writes[id] && !asked {
			_, noOracle = c.router.Now(ctx, 1)
			asked = true
		}
		if writes[id] && noOracle != nil {
			p.markDown(id, noOracle)
		}
	}
}
