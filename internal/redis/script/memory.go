package script

import "kahuna/internal/redis/script/lua"

// memoryBudget limits the memory of one run.
//
// bytes is an upper bound of the memory in use: it grows with each allocation, and falls when the run
// measures what is still reachable. The run is stopped only right after a measurement, so garbage
// never stops it.
//
// A measurement costs time in proportion to the values in use. The run must allocate in proportion to
// that cost before it measures again, so measuring adds only a constant factor. In return, a run
// that holds many small values can exceed its limit by about a tenth before it is stopped.
type memoryBudget struct {
	engine *Engine
	state  *lua.State

	bytes   int64 // in use at the last measurement, or allocated since then
	fresh   int64 // allocated since the last measurement
	visits  int64 // the cost of the last measurement
	granted int64 // reserved from the engine; at least bytes - freeBytes

	replies  int64 // the part of bytes that does not count against Limits.MemoryBytes
	received int64 // the size of all replies so far, up to the allowance for replies
	incoming int64 // the size of the reply that is being charged
}

const (
	freeBytes  = 16 << 10  // what a run may allocate without a reservation
	grantBytes = 256 << 10 // the minimum reservation

	// A run measures from time to time, so that its garbage does not keep memory from other scripts. It
	// allocates at least routineBytes, and routineBytesPerVisit for each visit, in between.
	routineBytes         = 1 << 20
	routineBytesPerVisit = 128
	// urgentBytesPerVisit applies instead if the run is above its limit, or the engine is half full.
	urgentBytesPerVisit = 2
)

// Allocate charges n bytes that are about to be allocated, and returns an error if the memory in use
// would exceed a limit.
func (m *memoryBudget) Allocate(n int) error {
	m.bytes += int64(n)
	m.fresh += int64(n)
	if m.bytes <= m.granted+freeBytes && !m.aboveLimit() {
		return nil
	}
	measured := m.measurementDue()
	if measured {
		m.measure(n)
	}
	reserved := m.reserveBytes()
	if !reserved && !measured {
		m.measure(n)
		measured, reserved = true, m.reserveBytes()
	}
	switch {
	case measured && m.aboveLimit():
		return limitError("it exceeded script-memory-bytes-max (%d bytes)", m.engine.limits.MemoryBytes)
	case !reserved:
		return m.engine.errFull()
	}
	return nil
}

func (m *memoryBudget) aboveLimit() bool { return m.bytes > m.engine.limits.MemoryBytes+m.replies }

func (m *memoryBudget) measurementDue() bool {
	if m.aboveLimit() || m.engine.used.Load() > m.engine.limits.TotalBytes/2 {
		return m.fresh >= m.visits*urgentBytesPerVisit
	}
	return m.fresh >= max(routineBytes, m.visits*routineBytesPerVisit)
}

// measure subtracts the run's garbage and returns its reservation to the engine. pending bytes have been
// charged but are not allocated yet.
func (m *memoryBudget) measure(pending int) {
	usage := m.state.Measure()
	m.bytes = min(m.bytes, int64(usage.Bytes+pending))
	m.replies = min(m.replies, int64(usage.Bytes)+m.incoming)
	m.fresh, m.visits = 0, int64(usage.Visits)
	if surplus := m.granted - m.bytes; surplus > 0 {
		m.engine.used.Add(-surplus)
		m.granted -= surplus
	}
}

// allocateReply charges th for the reply of a command. A queue's script reads its whole backlog, so
// replies have an allowance of their own. It leaves half of the engine's other memory to other scripts.
func (m *memoryBudget) allocateReply(th *lua.Thread, bytes int) {
	limits := &m.engine.limits
	allowance := min(4*limits.MemoryBytes, max(limits.TotalBytes-limits.MemoryBytes, 0)/2)
	m.incoming = int64(bytes)
	m.replies = min(m.replies+m.incoming, allowance)
	m.received = min(m.received+m.incoming, allowance)
	th.Charge(bytes)
	m.incoming = 0
}

// refund takes back bytes that the running Native has just charged, and no longer holds.
func (m *memoryBudget) refund(th *lua.Thread, bytes int) {
	th.Release(bytes)
	m.bytes -= int64(bytes)
}

// reserveBytes makes the reservation cover bytes, and reports whether the engine had room.
func (m *memoryBudget) reserveBytes() bool {
	missing := m.bytes - m.granted - freeBytes
	return missing <= 0 || m.reserve(max(missing, grantBytes)) || m.reserve(missing)
}

// reserve takes memory from the total of all running scripts, and reports whether there was enough.
func (m *memoryBudget) reserve(more int64) bool {
	e := m.engine
	for {
		used := e.used.Load()
		if used+more > e.limits.TotalBytes {
			return false
		}
		if e.used.CompareAndSwap(used, used+more) {
			m.granted += more
			return true
		}
	}
}

// release returns the run's reserved memory to the engine.
func (m *memoryBudget) release() {
	m.engine.used.Add(-m.granted)
	m.granted = 0
}

func (e *Engine) errFull() error {
	return limitError("the running scripts together exceeded scripts-memory-bytes-max (%d bytes); try again later", e.limits.TotalBytes)
}
