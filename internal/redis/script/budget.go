package script

import (
	"context"
	"time"

	"kahuna/internal/base/cpugate"
	"kahuna/internal/redis/script/lua"
)

// budget limits one run. It is the run's lua.Meter.
type budget struct {
	memoryBudget
	ctx    context.Context // the caller's context
	kills  uint64          // the engine's kill count at the start of the run
	steps  int64           // spent before the last check of the limits
	left   int64           // steps until the next check
	credit int64           // steps that only the duration of commands may use

	// The time between two checks of the limits is an interval.
	spent         time.Duration // the time of the earlier intervals that counts against Limits.Time
	intervalStart time.Time     // later by the duration of each command in the interval
	work          int64         // the steps of this interval, without those for commands
	earlierWork   int64         // the same for the previous interval
	inCommand     bool          // a command is running, so time does not count

	turn   cpugate.Turn  // never held during a command
	waited time.Duration // the client's wait at the CPU gate that no later command may deduct
}

const (
	checkSteps = 4096 // steps between checks of the limits

	// shortSteps is how many steps a run takes without a turn at the CPU gate: about half a millisecond.
	shortSteps = 4 * checkSteps

	// stepTimeMax is the most time that one step counts. A usual step takes a few dozen nanoseconds.
	// An interval that takes longer than its steps allow has waited for the CPU or the garbage
	// collector, and the script is not charged for that. The CPU time of a goroutine would be exact,
	// but Go does not report it.
	stepTimeMax = 500 * time.Nanosecond
)

// start begins the budget of a run.
func (m *budget) start(ctx context.Context, e *Engine, state *lua.State) {
	*m = budget{
		engine: e, state: state,
		ctx: ctx, kills: e.kills.Load(), left: checkSteps, intervalStart: e.now(),
	}
}

// Spend charges n steps and returns the reason why the run must stop, if there is one.
func (m *budget) Spend(n int) error {
	m.work += int64(n)
	return m.addSteps(int64(n))
}

func (m *budget) addSteps(n int64) error {
	m.left -= n
	if m.left >= 0 {
		return nil
	}
	spent := checkSteps - m.left
	m.steps += spent
	m.left = checkSteps
	if err := spendAllowance(m.ctx, spent); err != nil {
		return err
	}
	if m.inCommand {
		return m.check()
	}
	m.endInterval()
	if err := m.check(); err != nil {
		return err
	}
	return m.takeTurn()
}

// takeTurn makes a long run wait for a turn at the CPU gate, or for its next one. The wait counts against no limit.
func (m *budget) takeTurn() (err error) {
	gate := m.engine.gate
	if gate == nil || m.steps < shortSteps {
		return nil
	}
	if m.turn.Held() {
		if !m.turn.Expired() {
			return nil
		}
		err = m.turn.Yield(m.ctx)
	} else {
		m.turn, err = gate.Enter(m.ctx, 0)
	}
	m.intervalStart, m.waited = m.engine.now(), cpugate.ClientOf(m.ctx).Waited()
	return err
}

// withoutGateWait returns the duration of a command without its wait at this node's CPU gate.
func (m *budget) withoutGateWait(took time.Duration) time.Duration {
	if took < time.Millisecond {
		return took
	}
	earlier := m.waited
	m.waited = cpugate.ClientOf(m.ctx).Waited()
	return took - (m.waited - earlier)
}

// endInterval charges the time since the last check. A function charges its steps before or after its
// work, so the steps of the previous interval can also account for the time.
func (m *budget) endInterval() {
	now := m.engine.now()
	most := time.Duration(max(m.work, m.earlierWork)) * stepTimeMax
	m.spent += min(now.Sub(m.intervalStart), most)
	m.intervalStart, m.work, m.earlierWork = now, 0, m.work
}

func (m *budget) check() error {
	limits := &m.engine.limits
	switch {
	case m.steps > limits.Steps:
		return limitError("it exceeded script-steps-max (%d steps), which includes the microseconds that its commands run or wait", limits.Steps)
	case m.spent > limits.Time:
		return limitError("it exceeded script-time-ms-max (%d milliseconds)", limits.Time.Milliseconds())
	case m.engine.kills.Load() != m.kills:
		return ErrKilled
	case m.ctx.Err() != nil:
		return m.ctx.Err()
	}
	return nil
}

// ErrKilled is the error of a run that Engine.Kill has stopped. It wraps ErrLimit.
var ErrKilled = limitError("killed by SCRIPT KILL")

// A command costs one step for each stepTime that it takes, and at least callSteps. Only its duration
// covers all that it can do, such as a search, a scan or a request to another node. A loop of
// expensive commands therefore ends, although the time limit does not count them.
//
// The duration also includes a pause of the node or a wait for a new leader. One command therefore
// costs at most a share of the limit, and the limit stops no script for a few slow commands.
const (
	callSteps       = 100
	stepTime        = time.Microsecond
	slowCommandsMin = 16 // a script survives fewer slow commands than this
)

// beginCommand stops the run's time, and returns the argument for endCommand.
func (m *budget) beginCommand() time.Time {
	m.turn.Leave()
	m.inCommand = true
	return m.engine.now()
}

// endCommand charges the steps of a command. Its minimum also pays for the time of the Lua code around
// it, so that a long loop of commands does not exceed the time limit on a slow machine.
func (m *budget) endCommand(began time.Time) error {
	took := m.engine.now().Sub(began)
	m.inCommand = false
	m.intervalStart = m.intervalStart.Add(took + callSteps*stepTime)
	steps := max(int64(m.withoutGateWait(took)/stepTime), 0)
	paid := min(steps, m.credit)
	m.credit -= paid
	return m.addSteps(max(callSteps, min(steps-paid, m.engine.limits.Steps/slowCommandsMin)))
}

// Moving a backlog takes time in proportion to its size, however slow the machine is. A large reply therefore
// pays for the duration of its own and later commands.
const (
	largeReplyBytes = 64 << 10
	creditPerByte   = 2
)

// chargeReply charges th for the reply of a command.
func (m *budget) chargeReply(th *lua.Thread, bytes int) {
	earlier := m.received
	m.allocateReply(th, bytes)
	if bytes >= largeReplyBytes {
		m.credit += (m.received - earlier) * creditPerByte
	}
}

// unmetered is the lua.Meter for work that no script causes.
type unmetered struct{}

func (unmetered) Spend(int) error    { return nil }
func (unmetered) Allocate(int) error { return nil }
