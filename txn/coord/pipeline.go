package coord

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"kahuna/internal/base/chunk"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/txn/commit"
)

// Pipeline is the state of one connection's pipelined commands, which take effect in the order sent
// for every observer. The zero value is ready to use. It is not safe for concurrent use.
//
// A run is a sequence of adjacent commands in one partition. Each run could wait for the one before
// it, but that costs a commit for every change of partition. plan therefore joins several runs:
//
//   - Reads are served at one fresh timestamp.
//   - Writes share a commit, in which each command keeps its own result, timestamp and versions. Single
//     operations do that in a direct commit (see op.Pipeline), and transactions as steps.
//
// A shared commit that fails has changed nothing, and its commands run again in smaller ones, or run by
// run. A failure halves the number of commands that the connection joins, and each success raises it.
type Pipeline struct {
	// CanShare is set by the caller if it can run the plain commands of the current batch as steps.
	CanShare bool
	// Contended is set when RunPipelined has asked for that. Steps share commits with other nodes.
	Contended bool

	// limit is the most commands that are joined, or 0 if nothing has failed recently.
	limit float64
	// down has the errors of the partitions that did not respond during the current batch. An entry
	// for the meta group means that the oracle did not, which prevents joining.
	down map[uint32]error
	// separateSteps is set after a commit of steps has failed during the current batch.
	separateSteps bool
	// single holds the outcome of a run of one command, which is the usual case.
	single [1]op.Outcome
}

const (
	// The fewest runs for which joining them is cheaper than one run after the other.
	readRunsMin  = 3
	writeRunsMin = 4
	// longRun is the number of commands from which a run commits in its partition instead of joining others.
	longRun = 32
	// The factors by which the limit grows after joined commands, and after others.
	joinedGrowth   = 1.25
	separateGrowth = 1.05
	// pipelineTimeout limits the reads and prepares of joined operations. Their intents block other clients, so
	// they must not wait for a partition that is unavailable.
	pipelineTimeout = time.Second
)

// EndBatch forgets what the Pipeline has learned about the current batch.
func (p *Pipeline) EndBatch() { p.down, p.separateSteps, p.Contended = nil, false, false }

func (p *Pipeline) markDown(id uint32, err error) {
	if p.down == nil {
		p.down = map[uint32]error{}
	}
	p.down[id] = err
}

// adjust adapts the limit after done of the joined commands have run.
func (p *Pipeline) adjust(joined, done int) {
	switch {
	case done < joined:
		p.limit = float64(max(done, joined/2))
	case joined > 0:
		p.limit *= joinedGrowth
	default:
		p.limit *= separateGrowth
	}
	if p.limit > op.PipelineOpsMax {
		p.limit = 0
	}
}

// planned describes a command to plan.
type planned struct {
	keys [][]byte
	// follows marks a read among writes. It is joined only if a write comes after it, and is no reason to join.
	follows bool
}

// plan returns how many of a pipeline's first n commands to join, or 0, and the length of its first run. command
// returns false for a command that cannot be joined.
func (c *Coordinator) plan(p *Pipeline, n, runsMin int, command func(i int) (planned, bool)) (joined, firstRun int) {
	var current uint32
	runs, counted := 0, false // counted is whether the current run is in runs
	for i := range min(n, int(cmp.Or(p.limit, op.PipelineOpsMax))) {
		next, ok := command(i)
		for _, key := range next.keys {
			id := c.router.Partition(op.Key(key))
			ok = ok && p.down[id] == nil
			counted = counted && id == current
			current = id
			if ok && !counted && !next.follows {
				runs, counted = runs+1, true
			}
		}
		if !ok {
			break
		}
		if runs <= 1 {
			firstRun = i + 1
		}
		if !next.follows {
			joined = i + 1
		}
	}
	if c.hint(runs < runsMin || firstRun >= longRun) || p.down[fsm.Meta] != nil {
		return 0, firstRun
	}
	return joined, firstRun
}

// planOps returns the operations at the start of ops that should run together. They are all reads, or begin and end
// with a write.
func (c *Coordinator) planOps(p *Pipeline, ops []op.Op) []op.Op {
	reads, runsMin := ops[0].ReadOnly(), writeRunsMin
	if reads {
		runsMin = readRunsMin
	}
	if len(ops) < runsMin || len(c.router.State().Ranges) == 1 {
		return nil
	}
	key, bytes := make([][]byte, 1), 0
	joined, _ := c.plan(p, len(ops), runsMin, func(i int) (planned, bool) {
		o := ops[i]
		key[0], bytes = o.Target().Key, bytes+op.Size(o)
		alone := op.Is(o, op.Standalone|op.Precondition) || reads && !o.ReadOnly() || bytes > router.BatchBytesMax
		return planned{keys: key, follows: !reads && o.ReadOnly()}, !alone
	})
	return ops[:joined]
}

// RunPipelined runs the first of a batch of operations and returns their outcomes. The
// caller continues with the others. An operation that fails does not fail the others, but the caller
// must not continue after router.ErrUncertain, because that write may yet take effect. The outcomes are
// valid until the next call with p.
//
// It returns no outcome if it sets p.Contended, which happens at most once in a batch.
//
// If separateWrites is true, writes to different partitions do not share a commit.
func (c *Coordinator) RunPipelined(ctx context.Context, p *Pipeline, ops []op.Op, separateWrites bool) []op.Outcome {
	for ops[0].ReadOnly() || !separateWrites {
		joined := c.planOps(p, ops)
		if len(joined) == 0 {
			break
		}
		out, err := c.runJoined(ctx, joined, p.CanShare && !p.Contended && c.sharing.serves())
		if err == errContendedKey {
			p.Contended = true
			return nil
		}
		p.adjust(len(joined), len(out))
		switch {
		case len(out) > 0:
			return out
		case errors.Is(err, errNoTimestamp):
			p.markDown(fsm.Meta, err)
		case errors.Is(err, router.ErrClusterDown), errors.Is(err, commit.ErrNotPrepared), errors.Is(err, commit.ErrAborted):
			c.findDown(ctx, p, ops)
		}
	}
	p.adjust(0, 0)
	if p.down != nil {
		if err := p.down[c.router.Partition(ops[0].Target())]; err != nil {
			return []op.Outcome{{Err: err}}
		}
	}
	out := c.router.DoFirstRun(ctx, ops, p.single[:])
	c.countWrites(ops, out, false)
	if err := out[len(out)-1].Err; errors.Is(err, router.ErrClusterDown) && len(out) < len(ops) {
		c.findDown(ctx, p, ops[len(out):])
		p.markDown(c.router.Partition(ops[0].Target()), err)
	}
	return out
}

// errNoTimestamp reports that the oracle did not respond within pipelineTimeout.
var errNoTimestamp = errors.New("coord: no timestamp for joined commands")

// runJoined returns the outcomes of the first operations. The others have changed nothing, and err may tell why.
func (c *Coordinator) runJoined(ctx context.Context, ops []op.Op, canShare bool) ([]op.Outcome, error) {
	if ops[0].ReadOnly() {
		return c.readJoined(ctx, ops)
	}
	results, err := c.pipelines.commit(ctx, ops, canShare)
	if errors.Is(err, router.ErrUncertain) {
		return slices.Repeat([]op.Outcome{{Err: err}}, len(ops)), nil
	}
	out := make([]op.Outcome, len(results))
	for i := range results {
		out[i].Result = results[i]
	}
	c.countWrites(ops, out, true)
	return out, err
}

func (c *Coordinator) readJoined(ctx context.Context, ops []op.Op) ([]op.Outcome, error) {
	ctx, cancel := context.WithTimeout(ctx, pipelineTimeout)
	defer cancel()
	now, err := c.router.Now(ctx, 1)
	if err != nil {
		return nil, errNoTimestamp
	}
	out := c.router.ReadAt(ctx, now, ops, true)
	for i := range out {
		if out[i].Err != nil || op.Superseded(ops[i], &out[i].Result) {
			return out[:i], out[i].Err
		}
	}
	return out, nil
}

// RunSteps runs the first steps of a pipeline with one commit and returns their replies. The caller
// continues with the others. If there is no reply, nothing was changed and the caller must run the first
// step alone. The only error is router.ErrUncertain, which is then the outcome of len(replies) steps.
//
// separateWrites is as for RunPipelined.
func (c *Coordinator) RunSteps(ctx context.Context, p *Pipeline, steps []Step, separateWrites bool) (replies [][]byte, err error) {
	if p.separateSteps || p.down != nil {
		return nil, nil
	}
	n, firstRun := c.plan(p, len(steps), writeRunsMin, func(i int) (planned, bool) { return planned{keys: steps[i].Keys}, true })
	if n == 0 || separateWrites {
		n = firstRun
	}
	if n < 2 {
		p.adjust(0, 0)
		return nil, nil
	}
	replies, err = c.commitSteps(ctx, steps[:n], separateWrites)
	switch {
	case errors.Is(err, router.ErrUncertain):
		return make([][]byte, n), err
	case err != nil && !errors.Is(err, errRunsAlone):
		p.separateSteps = true // Each step reports the failure, unless its own partitions are available.
	}
	p.adjust(n, len(replies))
	return replies, nil
}

// findDown finds all partitions of ops that are unavailable, so that a batch does not wait for the request timeout in
// each of its runs. A partition with writes also needs the oracle.
func (c *Coordinator) findDown(ctx context.Context, p *Pipeline, ops []op.Op) {
	skipped := func(o op.Op) bool { return op.Is(o, op.FanOut) || p.down[c.router.Partition(o.Target())] != nil }
	ops = slices.DeleteFunc(slices.Clone(ops), skipped)
	var reads []op.Op // Unlike those of probe, they meet no intent, so only their own partitions can fail them.
	for _, names := range chunk.ByID(targets(ops), c.router.Partition) {
		reads = append(reads, &op.TxnRead{Primary: names[0]})
	}
	for i, out := range c.router.Do(ctx, reads) {
		if errors.Is(out.Err, router.ErrClusterDown) {
			p.markDown(c.router.Partition(reads[i].Target()), out.Err)
		}
	}
	askOracle := sync.OnceValues(func() (op.Timestamp, error) { return c.router.Now(ctx, 1) })
	for _, o := range ops {
		if o.ReadOnly() || skipped(o) {
			continue
		}
		if _, err := askOracle(); err != nil {
			p.markDown(c.router.Partition(o.Target()), err)
		}
	}
}
