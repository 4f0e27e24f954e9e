package script

import (
	"context"
	"time"
)

// budget limits one run. It is the run's lua.Meter.
type budget struct {
	engine   *Engine
	ctx      context.Context // the caller's context
	steps    int64
	left     int64     // steps until the next check of the limits
	bytes    int64     // bytes allocated
	replies  int64     // the part of bytes that does not count against Limits.MemoryBytes
	credit   int64     // steps that only the duration of commands may use
	granted  int64     // reserved from the engine; at least bytes - freeBytes
	deadline time.Time // later by the duration of each command; zero during one
	kills    uint64    // the engine's kill count at the start of the run
}

const (
	freeBytes  = 16 << 10  // what a run may allocate without a reservation
	grantBytes = 256 << 10 // the minimum reservation
	checkSteps = 4096      // steps between checks of the limits
)

// Spend charges n steps and returns the reason why the run must stop, if there is one.
func (m *budget) Spend(n int) error {
	m.left -= int64(n)
	if m.left >= 0 {
		return nil
	}
	m.steps += checkSteps - m.left
	m.left = checkSteps
	return m.check()
}

func (m *budget) check() error {
	limits := &m.engine.limits
	switch {
	case m.steps > limits.Steps:
		return limitError("it exceeded script-steps-max (%d steps), which includes the microseconds that its commands run or wait", limits.Steps)
	case !m.deadline.IsZero() && m.engine.now().After(m.deadline):
		return limitError("it exceeded script-time-ms-max (%d milliseconds)", limits.Time.Milliseconds())
	case m.engine.kills.Load() != m.kills:
		return errKilled
	case m.ctx.Err() != nil:
		return m.ctx.Err()
	}
	return nil
}

var errKilled = limitError("killed by SCRIPT KILL")

// Allocate charges n bytes that are about to be allocated, and returns an error if they exceed a
// limit.
func (m *budget) Allocate(n int) error {
	m.bytes += int64(n)
	switch limit := m.engine.limits.MemoryBytes; {
	case m.bytes > limit+m.replies:
		return limitError("it exceeded script-memory-bytes-max (%d bytes)", limit)
	case m.bytes > m.granted+freeBytes:
		return m.reserve(max(int64(n), grantBytes))
	}
	return nil
}

// exemptReply must precede the charge for a command's reply. A queue's script reads its whole backlog, so
// replies have an allowance of their own. It leaves half of the engine's other memory to other scripts.
func (m *budget) exemptReply(bytes int) {
	limits := &m.engine.limits
	allowance := min(4*limits.MemoryBytes, max(limits.TotalBytes-limits.MemoryBytes, 0)/2)
	exempt := min(int64(bytes), allowance-m.replies)
	m.replies += exempt
	if bytes >= largeReplyBytes {
		m.credit += exempt * creditPerByte
	}
}

// Moving a backlog takes time in proportion to its size, however slow the machine is. A large reply therefore
// pays for the duration of its own and later commands.
const (
	largeReplyBytes = 64 << 10
	creditPerByte   = 2
)

// commandSteps returns the steps that a command costs.
func (m *budget) commandSteps(took time.Duration) int {
	steps := int64(took / stepTime)
	paid := min(steps, m.credit)
	m.credit -= paid
	return max(callSteps, int(steps-paid))
}

// reserve takes memory from the total of all running scripts.
func (m *budget) reserve(more int64) error {
	e := m.engine
	if e.used.Add(more) > e.limits.TotalBytes {
		e.used.Add(-more)
		return limitError("the running scripts together exceeded scripts-memory-bytes-max (%d bytes); try again later", e.limits.TotalBytes)
	}
	m.granted += more
	return nil
}

// release returns the run's reserved memory to the engine.
func (m *budget) release() {
	m.engine.used.Add(-m.granted)
	m.granted = 0
}

// unmetered is the lua.Meter for work that no script causes.
type unmetered struct{}

func (unmetered) Spend(int) error    { return nil }
func (unmetered) Allocate(int) error { return nil }
