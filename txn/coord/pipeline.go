package coord

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// This file plans pipelines. The commands of a connection take effect in the order sent, for every observer. Each run
// of adjacent commands in one partition could wait for the one before it, and so could each transaction. The planner
// joins them where that saves commits. docs/internals/pipelines.md follows a command from the socket to the log.

// Batch is the commands that a connection has received and not yet run.
type Batch struct {
	// Ops has the operation of each plain command, and nil for each transaction.
	Ops []op.Op
	// Step describes the command at an index of Ops as a transaction. It may be nil if all commands are plain.
	Step func(i int) Step
	// Events selects the keyspace events that must keep the order of their commands. Each leader publishes the events
	// of its keys, and those of a commit with intents in no common order. A command that causes such an event
	// therefore shares a commit only within one log entry.
	Events op.EventFilter

	// firstPublishes is set if an attempt has shown that the first command causes an event.
	firstPublishes bool
}

// predict returns the likelihood that a command causes an event. That of a transaction is known only once it has run.
func (b *Batch) predict(i int) op.Likelihood {
	switch {
	case b.Events == nil:
		return op.EventNever
	case i == 0 && b.firstPublishes:
		return op.EventUsual
	case b.Ops[i] == nil:
		return op.EventPossible
	}
	return b.Events.Predict(b.Ops[i])
}

// needsStep reports whether a command can be joined across runs only as a step, which is undone if it causes an event.
func (b *Batch) needsStep(i int) bool { return b.Ops[i] == nil || b.predict(i) == op.EventPossible }

// Pipeline is the planner's state for one connection. The zero value is ready to use. It is not safe for concurrent use.
type Pipeline struct {
	// limit is the most commands that are joined, or 0 if nothing has failed recently.
	limit float64
	// separate is set if a failure has shown that no commands of the current batch should be joined.
	separate bool
	// nextPublishes is set if the last steps have ended before a command that causes an event.
	nextPublishes bool
	// unavailable fails the later commands of the current batch, so that each does not wait for the request timeout.
	unavailable unavailable
	// single holds the outcome of a run of one command, which is the usual case.
	single [1]op.Outcome
}

const (
	// The fewest runs for which joining them is cheaper than one run after the other.
	readRunsMin  = 3
	writeRunsMin = 4
	// longRun is the number of commands from which a run commits in its partition instead of joining others. It is
	// also the most adjacent plain commands that become steps for the sake of the transactions around them.
	longRun = 32
	// joinedStepsBytesMax limits the arguments of the steps that are joined.
	joinedStepsBytesMax = 256 << 10
	// The factors by which the limit grows after joined commands, and after others.
	joinedGrowth   = 1.25
	separateGrowth = 1.05
	// pipelineTimeout limits the reads and prepares of joined operations. Their intents block other clients, so
	// they must not wait for a partition that is unavailable.
	pipelineTimeout = time.Second
)

// EndBatch forgets what the Pipeline has learned about the current batch.
func (p *Pipeline) EndBatch() {
	p.separate, p.nextPublishes, p.unavailable = false, false, unavailable{}
}

// RunPipelined runs the first commands of a batch and returns their outcomes, which are valid until the next call
// with p. If asSteps is set, each has only an error, or the reply of Step.Run as its Value. If there is no outcome,
// the first command is a transaction that the caller must run alone.
//
// The caller continues with the other commands. One that fails does not fail the others, but the caller must not
// continue after router.ErrUncertain, because that write may yet take effect.
func (c *Coordinator) RunPipelined(ctx context.Context, p *Pipeline, b Batch) (out []op.Outcome, asSteps bool) {
	began, plain := time.Now(), slices.Index(b.Ops, nil)
	if plain < 0 {
		plain = len(b.Ops)
	}
	b.firstPublishes, p.nextPublishes = p.nextPublishes, false
	if out, asSteps = c.runJoined(ctx, p, b, plain, began); len(out) > 0 {
		return out, asSteps
	}
	p.adjust(0, 0)
	if p.unavailable.keys != nil {
		if err := p.unavailable.check(b.needs(0)); err != nil {
			return []op.Outcome{{Err: err}}, plain == 0
		}
	}
	if plain == 0 {
		return nil, false
	}
	out = c.router.DoFirstRun(ctx, b.Ops[:plain], p.single[:])
	c.countWrites(b.Ops, out, false)
	if errors.Is(out[len(out)-1].Err, router.ErrClusterDown) && len(out) < len(b.Ops) {
		c.probeBatch(ctx, p, &b, len(out), began)
	}
	return out, false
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

// planOps returns the operations at the start of a batch that should be joined. They are all reads, or begin and end
// with a write. None can cause an event.
func (c *Coordinator) planOps(p *Pipeline, b *Batch, plain int) []op.Op {
	ops := b.Ops[:plain]
	reads, runsMin := len(ops) > 0 && ops[0].ReadOnly(), writeRunsMin
	if reads {
		runsMin = readRunsMin
	}
	if len(ops) < runsMin || len(c.router.State().Ranges) == 1 {
		return nil
	}
	key, bytes := make([][]byte, 1), 0
	joined, _ := c.countJoined(p, len(ops), runsMin, nil, func(i int) (keys [][]byte, follows, ok bool) {
		o := ops[i]
		key[0], bytes = o.Target().Key, bytes+op.Size(o)
		alone := op.Is(o, op.Standalone|op.Precondition) || o.Kind() == op.KindMulti || reads && !o.ReadOnly() || bytes > router.BatchBytesMax
		return key, !reads && o.ReadOnly(), !alone && b.predict(i) == op.EventNever && p.unavailable.check(!reads, key) == nil
	})
	return ops[:joined]
}

// planSteps returns the first commands of a batch as steps if they should be joined in that way. That needs a
// command among them that needsStep, or contention on the writes that planOps has chosen: only steps share commits across nodes.
func (c *Coordinator) planSteps(p *Pipeline, b *Batch, plain int, ops []op.Op) (steps []Step) {
	contended := len(ops) > 0 && !ops[0].ReadOnly() && c.sharing.serves() && c.hint(c.contended.Active() && c.contended.Any(writtenKeys(ops)))
	firstStep := 0
	for firstStep < min(plain, longRun+1) && !b.needsStep(firstStep) {
		firstStep++
	}
	if !contended && (firstStep == len(b.Ops) || firstStep > longRun) {
		return nil
	}
	n := len(b.Ops)
	if contended && b.Events != nil { // The node that runs a shared commit does not look for events.
		n = len(ops)
	}
	publishes := func(i int) bool { return b.predict(i) == op.EventUsual }
	bytes, adjacentPlain := 0, 0
	joined, firstRun := c.countJoined(p, n, writeRunsMin, publishes, func(i int) (keys [][]byte, follows, ok bool) {
		step := b.Step(i)
		steps, bytes, adjacentPlain = append(steps, step), bytes+step.Bytes, adjacentPlain+1
		if contended || b.needsStep(i) {
			adjacentPlain = 0
		}
		fits := bytes <= joinedStepsBytesMax && adjacentPlain <= longRun
		return step.Keys, false, step.Run != nil && fits && p.unavailable.check(true, step.Keys) == nil
	})
	if joined == 0 { // Plain commands in one run need no steps.
		joined, firstStep = firstRun, plain
	}
	if joined < 2 || joined <= firstStep && !contended {
		return nil
	}
	return steps[:joined]
}

// countJoined returns how many of a batch's first n commands to join across runs, or 0, and the length of the first
// run. oneRun, if not nil, reports whether a command can be joined only within the first run. command returns the keys
// of a command, whether it is a read among writes, and whether it can be joined. Such a read is joined only if a write
// comes after it, and is no reason to join.
func (c *Coordinator) countJoined(p *Pipeline, n, runsMin int, oneRun func(i int) bool,
	command func(i int) ([][]byte, bool, bool)) (joined, firstRun int) {
	var current uint32
	runs, counted := 0, false // counted is whether the current run is in runs
	confined := false         // whether oneRun holds for any command so far
	for i := range min(n, int(cmp.Or(p.limit, op.PipelineOpsMax))) {
		confined = confined || oneRun != nil && oneRun(i)
		if confined && runs > 1 {
			break
		}
		keys, follows, ok := command(i)
		if !ok {
			break
		}
		for _, key := range keys {
			id := c.router.Partition(op.Key(key))
			counted = counted && id == current
			current = id
			if !counted && !follows {
				runs, counted = runs+1, true
			}
		}
		if runs <= 1 {
			firstRun = i + 1
		} else if confined || firstRun >= longRun {
			return 0, firstRun
		}
		if !follows {
			joined = i + 1
		}
	}
	if c.hint(runs < runsMin) {
		return 0, firstRun
	}
	return joined, firstRun
}

// probeBatch finds what is unavailable for the commands of a batch from an index on.
func (c *Coordinator) probeBatch(ctx context.Context, p *Pipeline, b *Batch, from int, began time.Time) {
	var all [][]byte
	anyWrite := false
	for i := from; i < len(b.Ops); i++ {
		write, keys := b.needs(i)
		anyWrite, all = anyWrite || write, append(all, keys...)
	}
	c.probe(ctx, &p.unavailable, began, anyWrite, keyNames(queuedKeys(all)))
}

// needs returns the keys of a command, and whether it may write.
func (b *Batch) needs(i int) (write bool, keys [][]byte) {
	if o := b.Ops[i]; o != nil {
		return !o.ReadOnly(), [][]byte{o.Target().Key}
	}
	return true, b.Step(i).Keys
}
