package coord

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"

	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/partition/keyqueue"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// Several transactions share a commit as the steps of one Job. That job runs like any other: at the leader of
// its keys, or on a snapshot if they are in several partitions.
//
// Each step sees the writes of the earlier ones, and a step that fails is undone. The others keep their
// own versions, revisions and timestamps (steplog.go). The commit is atomic and the timestamps ascend,
// so every observer sees the steps in order.
//
// A command that is unfit for a step (see tx.admit and stepLog) changes nothing, and ends the steps of its pipeline.

// Step is a command of a pipeline that runs as a transaction.
type Step struct {
	Keys  [][]byte // as in Job
	Bytes int      // of the arguments
	// Run makes one attempt and returns the reply, like the function that an Executor returns. It is nil if the
	// command must run alone.
	Run func(tx Doer) (reply []byte, err error)
	// Encode is as in Job.
	Encode func() []byte
}

// errRunsAlone ends a step that cannot share the commit.
var errRunsAlone = errors.New("coord: the command cannot share a commit")

// stepRepliesBytesMax limits the replies of a pipeline's steps. If the steps were shipped to the leader of their keys, the
// replies must fit into the deduplication table, from which the sender gets them if the response is lost.
const (
	stepRepliesBytesMax    = 1 << 20
	shippedRepliesBytesMax = 15 << 10
)

// commitSteps runs the first steps of a pipeline as one Job, and returns their replies as the values of outcomes.
// events is as in Batch, and silent means that no step can cause one. metEvent reports whether an event has ended the steps.
func (c *Coordinator) commitSteps(ctx context.Context, steps []Step, events op.EventFilter, silent bool) (replies []op.Outcome, metEvent bool, err error) {
	ctx = router.WithMeter(ctx, &router.Meter{Account: router.AccountOf(ctx)}) // No operation of a commit may be deferred.
	run := pipelineAttempts(ctx, steps, stepRepliesBytesMax)
	var encoded []byte
	job := &Job{ofSteps: true, Encode: func() []byte { return encodeSteps(steps) }, Run: func(d Doer) (err error) {
		t := d.(*tx)
		if t.leader == nil {
			t.excludedEvents = events
		}
		encoded, err = run(d)
		metEvent = t.steps.metEvent
		return err
	}}
	for i := range steps {
		job.Keys = append(job.Keys, steps[i].Keys...)
	}
	job.Keys = queuedKeys(job.Keys)
	x := c.newExecution(job)
	x.declineUnless(pathShared, events == nil || silent)
	out, err := x.run(ctx)
	if err != nil {
		return nil, metEvent, err
	}
	if out.Reply != nil {
		encoded = out.Reply
	}
	for _, reply := range decodeList(encoded) {
		replies = append(replies, op.Outcome{Value: reply})
	}
	c.stats.add(len(replies), x.crossed, x.shared)
	return replies, metEvent, nil
}

// pipelineAttempts returns the function that makes each attempt of a pipeline's steps. The replies, which are
// length-prefixed, must fit into room, unless there is only one.
func pipelineAttempts(ctx context.Context, steps []Step, room int) func(Doer) (replies []byte, err error) {
	var log *stepLog
	return func(d Doer) ([]byte, error) {
		t := d.(*tx)
		log = t.beginSteps(log)
		replies, err := t.runSteps(ctx, steps, room, true)
		if len(replies) == 0 || err == errContendedKey {
			t.err = err
		}
		return replies, t.err
	}
}

// runSteps runs steps until one cannot share the commit, and returns their length-prefixed replies. err is why
// that step could not; it has not failed the transaction. With anyFirst, the first reply may exceed room.
func (t *tx) runSteps(ctx context.Context, steps []Step, room int, anyFirst bool) (replies []byte, err error) {
	for i := range steps {
		if t.steps.full(&t.set) {
			return replies, errRunsAlone
		}
		t.set.beginStep()
		t.steps.requests = 0
		reply, failure := steps[i].Run(t)
		if failure == nil {
			t.err = cmp.Or(t.flush(ctx), t.checkStepLocks())
		}
		fits := len(replies)+len(reply)+binary.MaxVarintLen32 <= room || anyFirst && i == 0
		t.steps.metEvent = failure == nil && t.stepHasExcludedEvent()
		if t.err == nil && (reply == nil || !fits || t.steps.metEvent || !t.steps.admits(&t.set)) {
			t.err = errRunsAlone
		}
		if t.err != nil {
			t.set.undoStep(t.err != keyqueue.ErrKeyBusy) // The next latch includes the keys that it has read.
			t.steps.ran++
			err, t.err = t.err, nil
			return replies, err
		}
		if failure != nil {
			t.set.undoStep(false)
		}
		t.steps.seal(&t.set)
		replies = codec.AppendBytes(replies, reply)
	}
	return replies, nil
}

// encodeSteps returns the length-prefixed descriptions of steps, or nil if one has none.
func encodeSteps(steps []Step) (b []byte) {
	for i := range steps {
		command := steps[i].Encode()
		if command == nil {
			return nil
		}
		b = codec.AppendBytes(b, command)
	}
	return b
}

// decodeList returns the length-prefixed elements of b, or nil if it is malformed.
func decodeList(b []byte) (list [][]byte) {
	d := codec.NewDecoder(b)
	for d.More() && !d.Bad() {
		list = append(list, d.Bytes())
	}
	if d.Bad() || len(list) > op.PipelineOpsMax {
		return nil
	}
	return list
}

// steps returns the steps that encodeSteps has described.
func (execute Executor) steps(ctx context.Context, encoded []byte) (steps []Step) {
	for _, command := range decodeList(encoded) {
		steps = append(steps, Step{Run: func(tx Doer) ([]byte, error) {
			run := execute(ctx, command)
			if run == nil {
				return nil, errRunsAlone
			}
			return run(tx)
		}})
	}
	return steps
}
