package coord

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/partition/keyqueue"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// The scripts and MULTI blocks of a pipeline, and the commands between them, share a commit as the
// steps of one transaction. The transaction is a Job like any other: it runs at the leader of its keys,
// or on a snapshot if they are in several partitions.
//
// Each step sees the writes of the earlier ones, and a step that fails is undone. The others keep their
// own versions, revisions and timestamps (steplog.go). The commit is atomic and the timestamps ascend,
// so every observer sees the steps in order.
//
// The group ends before a step that cannot share a commit: one that uses a lock, a range or the commit
// timestamp of an earlier step, or is large or slow. That step has changed nothing, and begins the next
// group or runs alone.

// Step is a command of a pipeline that runs as a transaction.
type Step struct {
	Keys [][]byte // as in Job
	// Run makes one attempt and returns the reply, like the function that an Executor returns.
	Run func(tx Doer) (reply []byte, err error)
	// Encode is as in Job.
	Encode func() []byte
}

// errEndsGroup ends a group before the running step.
var errEndsGroup = errors.New("coord: the command cannot share a commit")

const (
	// groupTime is the time after which a group starts no more steps. Others may wait for its keys.
	groupTime = 50 * time.Millisecond
	// groupReplyBytesMax limits the replies of a group. Those of a shipped group must fit into the
	// deduplication table, from which its sender gets them if the response is lost.
	groupReplyBytesMax   = 1 << 20
	shippedGroupBytesMax = 15 << 10
	// groupCacheBytesMax is the size of the values and pages read at which a group starts no more steps.
	// The client's connection is charged for them only while the step that has read them runs.
	groupCacheBytesMax = 4 << 20
	// longRunSteps is the length from which a run commits in its partition instead of joining others.
	longRunSteps = 32
	// prefetchSteps is the number of steps whose keys a snapshot reads together.
	prefetchSteps = 32
	// stepLimitGrowth is limitGrowth for steps.
	stepLimitGrowth = 1.25
)

// RunSteps runs the first steps of a pipeline with one commit and returns their replies. The caller
// continues with the others. If there is no reply, nothing was changed and the caller must run the first
// step alone. The only error is router.ErrUncertain, which is then the outcome of len(replies) steps.
//
// separateWrites is as for RunPipelined.
func (c *Coordinator) RunSteps(ctx context.Context, p *Pipeline, steps []Step, separateWrites bool) (replies [][]byte, err error) {
	if p.separateSteps || p.down != nil {
		return nil, nil
	}
	steps = c.firstSteps(p, steps, separateWrites)
	if len(steps) < 2 {
		p.stepLimit.grow(limitGrowth)
		return nil, nil
	}
	g := &stepGroup{steps: steps, replyBytesMax: groupReplyBytesMax, leaderOnly: separateWrites}
	replies, err = c.runStepGroup(ctx, g)
	switch {
	case errors.Is(err, router.ErrUncertain):
		return make([][]byte, len(steps)), err
	case err != nil && !errors.Is(err, errEndsGroup):
		p.separateSteps = true // Each step reports the failure, unless its own partitions are available.
	}
	if len(replies) < len(steps) {
		p.stepLimit = groupLimit(max(len(replies), len(steps)/2))
	} else {
		p.stepLimit.grow(stepLimitGrowth)
	}
	return replies, nil
}

// firstSteps returns the steps at the start of a pipeline that should form a group.
func (c *Coordinator) firstSteps(p *Pipeline, steps []Step, onePartition bool) []Step {
	steps = steps[:p.stepLimit.of(len(steps))]
	firstRun, runs := 0, 0
	var current uint32
	for i := range steps {
		for _, key := range steps[i].Keys {
			if id := c.router.Partition(op.Key(key)); id != current {
				current, runs = id, runs+1
			}
		}
		if runs <= 1 {
			firstRun = i + 1
		}
	}
	if onePartition || runs < writeRunsMin || firstRun >= longRunSteps {
		return steps[:firstRun]
	}
	return steps
}

func (c *Coordinator) runStepGroup(ctx context.Context, g *stepGroup) (replies [][]byte, err error) {
	var encoded []byte
	job := &Job{Keys: queuedKeys(keysOf(g.steps)), Encode: g.encode, ofSteps: true, Run: func(d Doer) (err error) {
		encoded, err = g.attempt(ctx, d.(*tx))
		return err
	}}
	out, err := c.Run(ctx, job)
	if err != nil {
		return nil, err
	}
	if out.Reply != nil {
		encoded = out.Reply
	}
	for d := codec.NewDecoder(encoded); d.More() && !d.Bad(); {
		replies = append(replies, d.Bytes())
	}
	return replies, nil
}

func keysOf(steps []Step) (keys [][]byte) {
	for i := range steps {
		keys = append(keys, steps[i].Keys...)
	}
	return keys
}

// stepGroup is the steps of one Job.
type stepGroup struct {
	steps         []Step
	replyBytesMax int
	leaderOnly    bool // the steps must not run on a snapshot
	ran           int  // steps in the last attempt
}

// attempt runs steps until one ends the group, and returns their length-prefixed replies. After a
// conflict it runs half as many, because fewer keys are less likely to change or expire.
func (g *stepGroup) attempt(ctx context.Context, t *tx) (replies []byte, err error) {
	if g.leaderOnly && t.leader == nil {
		return nil, errEndsGroup
	}
	if g.ran > 0 {
		g.steps = g.steps[:max(g.ran/2, 1)]
	}
	t.steps, g.ran = &stepLog{}, 0
	began := time.Now()
	for g.ran < len(g.steps) && time.Since(began) < groupTime+t.steps.prefetchTime && t.set.cache.bytes+t.set.pages.bytes < groupCacheBytesMax {
		reply, ok := g.runNext(ctx, t, g.replyBytesMax-len(replies))
		if !ok {
			break
		}
		replies = codec.AppendBytes(replies, reply)
		g.ran++
	}
	switch {
	case g.ran > 0:
		t.err = nil
	case t.err == nil:
		t.err = errEndsGroup
	}
	return replies, t.err
}

// runNext runs the next step, whose reply must fit into room unless it is the first. If ok is false, the
// step has left nothing in the transaction.
func (g *stepGroup) runNext(ctx context.Context, t *tx, room int) (reply []byte, ok bool) {
	if t.leader == nil && g.ran%prefetchSteps == 0 {
		t.err = t.prefetch(ctx, g.steps[g.ran:min(g.ran+prefetchSteps, len(g.steps))])
	}
	if t.err != nil {
		return nil, false
	}
	t.set.beginStep()
	reply, failure := g.steps[g.ran].Run(t)
	if t.err == nil && failure == nil {
		t.err = t.flushBuffer(ctx)
	}
	if t.err != nil || reply == nil || g.ran > 0 && len(reply)+binary.MaxVarintLen32 > room || !t.steps.admits(&t.set) {
		t.set.undoStep(t.err != keyqueue.ErrKeyBusy) // The next latch includes the keys that it has read.
		return nil, false
	}
	if failure != nil {
		t.set.undoStep(false)
	}
	t.steps.seal(&t.set)
	return reply, true
}

// prefetch reads the keys of steps from the snapshot, with one request to each partition.
func (t *tx) prefetch(ctx context.Context, steps []Step) error {
	ctx, cancel := context.WithTimeout(ctx, groupTimeout)
	defer cancel()
	began := time.Now()
	err := t.touchAll(ctx, keyNames(keysOf(steps)))
	t.steps.prefetchTime += time.Since(began)
	return err
}

// encode returns the length-prefixed descriptions of the steps, or nil if one has none.
func (g *stepGroup) encode() (b []byte) {
	for i := range g.steps {
		command := g.steps[i].Encode()
		if command == nil {
			return nil
		}
		b = codec.AppendBytes(b, command)
	}
	return b
}

// steps is an Executor for the result of stepGroup.encode.
func (execute Executor) steps(ctx context.Context, encoded []byte) func(Doer) ([]byte, error) {
	g := &stepGroup{replyBytesMax: shippedGroupBytesMax}
	d := codec.NewDecoder(encoded)
	for d.More() && !d.Bad() {
		command := d.Bytes()
		g.steps = append(g.steps, Step{Run: func(tx Doer) ([]byte, error) {
			run := execute(ctx, command)
			if run == nil {
				return nil, errEndsGroup
			}
			return run(tx)
		}})
	}
	if d.Bad() || len(g.steps) > op.PipelineOpsMax {
		return nil
	}
	return func(d Doer) ([]byte, error) { return g.attempt(ctx, d.(*tx)) }
}
