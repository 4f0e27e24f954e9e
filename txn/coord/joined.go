package coord

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/commit"
)

// This file runs the commands that the planner has joined. An attempt that changes nothing leads to a new plan:
//
//	planning ─┬─ committingSteps, reading, committingAlone or committingQueued ── judging ─┬─ ran or mayHaveRun
//	          ├─ probing ── planning                                                       ├─ probing ── planning
//	          └─ notJoined                                                                 └─ planning

// joinState is what a join does next.
type joinState byte

const (
	planning         joinState = iota // Choose the commands to join, and the way to run them.
	committingSteps                   // Commit them as the steps of one transaction.
	reading                           // Read them at one timestamp.
	committingAlone                   // Commit their operations.
	committingQueued                  // Commit their operations together with those of other connections.
	judging                           // Decide what follows from the outcome of the attempt.
	probing                           // Find what is unavailable, so that the next plan leaves it out.

	// The final states.
	ran        // Some of the first commands have run together.
	mayHaveRun // The joined commands may or may not take effect.
	notJoined  // Nothing was changed, and the first commands should run separately.
)

// errNoTimestamp reports that the oracle did not respond in time; see pipelineTimeout.
var errNoTimestamp = errors.New("coord: no timestamp for joined commands")

// join is the state of runJoined.
type join struct {
	c     *Coordinator
	p     *Pipeline
	b     Batch
	plain int // the number of commands at the start of b that have operations

	plans      int  // the number of plans so far
	triedSteps bool // whether later plans must do without steps

	// The current plan. If it has steps, ops are not run.
	ops   []op.Op
	steps []Step

	// The outcome of the last attempt.
	out []op.Outcome
	err error
}

// runJoined makes attempts until some of the first commands have run together, or none should be joined. The first
// plain commands of the batch have operations.
func (c *Coordinator) runJoined(ctx context.Context, p *Pipeline, b Batch, plain int, began time.Time) (out []op.Outcome, asSteps bool) {
	j := join{c: c, p: p, b: b, plain: plain}
	for state := planning; ; {
		next := judging
		switch state {
		case planning:
			next = j.plan()
		case committingSteps:
			j.commitSteps(ctx)
		case reading:
			j.out, j.err = c.readJoined(ctx, j.ops)
		case committingAlone:
			j.out, j.err = c.commitPipelined(ctx, j.ops)
		case committingQueued:
			j.out, j.err = c.commitQueued(ctx, j.ops)
		case judging:
			next = j.judge()
		case probing:
			c.probeBatch(ctx, p, &j.b, 0, began)
			next = planning
		case ran:
			return j.out, len(j.steps) > 0
		case mayHaveRun:
			return slices.Repeat([]op.Outcome{{Err: j.err}}, j.size()), len(j.steps) > 0
		case notJoined:
			return nil, false
		}
		state = next
	}
}

// size returns the number of commands in the current plan.
func (j *join) size() int { return cmp.Or(len(j.steps), len(j.ops)) }

func (j *join) plan() joinState {
	c, p := j.c, j.p
	if p.separate || len(j.b.Ops) <= 1 {
		return notJoined
	}
	j.plans++
	j.ops, j.steps = c.planOps(p, &j.b, j.plain), nil
	if j.b.Step != nil && !j.triedSteps {
		j.steps = c.planSteps(p, &j.b, j.plain, j.ops)
	}
	switch {
	case len(j.steps) > 0:
		return committingSteps
	case len(j.ops) == 0:
		return notJoined
	case j.ops[0].ReadOnly():
		return reading
	case j.err == errSharedAttempt, len(j.ops) > queuedOpsMax:
		return committingAlone
	case op.AllUrgent(j.ops): // Renewals wait for no other connection.
		return committingAlone
	case p.unavailable.keys == nil && c.hint(c.outage.suspected()):
		return probing
	}
	return committingQueued
}

func (j *join) commitSteps(ctx context.Context) {
	var metEvent bool
	j.out, metEvent, j.err = j.c.commitSteps(ctx, j.steps, j.b.Events, len(j.steps) <= len(j.ops))
	j.triedSteps = true
	j.p.separate = j.err != nil && !errors.Is(j.err, errRunsAlone) // Each step meets the cause by itself, or avoids it.
	j.p.nextPublishes = metEvent && len(j.out) > 0
	if metEvent && len(j.out) == 0 && !j.b.firstPublishes { // The steps of the first run can still share a log entry.
		j.b.firstPublishes, j.triedSteps = true, false
	}
}

func (j *join) judge() joinState {
	switch {
	case errors.Is(j.err, router.ErrUncertain):
		return mayHaveRun
	case j.err == errSharedAttempt: // The failure may be that of another connection, so it does not lower the limit.
		return planning
	case j.plans == 1 && errors.Is(j.err, ErrConflict): // The keys are now contended, which changes the plan.
		return planning
	}
	j.p.adjust(j.size(), len(j.out))
	switch {
	case len(j.out) > 0:
		return ran
	case j.err == errNoTimestamp:
		j.p.separate = true
		if j.ops[0].ReadOnly() { // Separate reads need no timestamp.
			return notJoined
		}
		return probing
	case errors.Is(j.err, router.ErrClusterDown), errors.Is(j.err, commit.ErrNotPrepared), errors.Is(j.err, commit.ErrAborted):
		return probing
	}
	return planning
}

// readJoined returns the outcomes of the first reads. err may tell why the others have none.
func (c *Coordinator) readJoined(ctx context.Context, ops []op.Op) ([]op.Outcome, error) {
	ctx, cancel := context.WithTimeout(ctx, c.paced(pipelineTimeout))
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
