package commands

import (
	"context"
	"maps"
	"sync/atomic"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/base/clock"
)

// When the Sentinels announce a switch, go-redis closes its connections to the former master, and sends their running
// pipelines to the new one. So no pipeline may have written anything without its replies at that moment. A master
// that hands over therefore pauses each new pipeline at its first write, and lets the others finish.
//
// A paused write runs only after the switch, and only if its client is still connected. If the switch takes too long, the
// node closes the connection instead. It cannot run the write, because the announcement may arrive at any moment. Nor can it
// reply with an error and continue, because the library could repeat the whole pipeline after its later commands have run.

// errSwitchDropped tells a client that has closed its sending half that its paused write has not run. It has no line end.
// nc prints it, whereas ioredis sees only a lost connection, and sends the write to the new master.
const errSwitchDropped = "-TRYAGAIN the Sentinel master is changing, so this write and the commands after it were not run; send them again"

const (
	// A write must not resume just before its library times out and repeats it. Ruby's libraries do that after a second, and
	// Redisson and go-redis 8 after three. So a write resumes within shortPauseMax, or between longPauseMin and longPauseMax.
	shortPauseMax = 600 * time.Millisecond
	longPauseMin  = 1200 * time.Millisecond
	longPauseMax  = 2 * time.Second
	// slowWriteMax is how long the node waits for a running pipeline. It covers a few writes between distant sites.
	slowWriteMax = 3 * time.Second
	// switchReserve is the part of a handover's time that the waits for running writes leave for the switch.
	switchReserve = 500 * time.Millisecond
	// settleTime is the time for a step that the node cannot observe, such as a client reading its last reply.
	settleTime = 50 * time.Millisecond
	// pipelinePoll is the time between two checks of the running pipelines.
	pipelinePoll = 2 * time.Millisecond
)

// switchPause is separate from CLIENT PAUSE, so that neither ends the other.
type switchPause struct {
	pause
	// switched is set once the switch of the last pause has been announced.
	switched atomic.Bool
}

// writingPipeline numbers the pipelines of a session that write. Only the connection's goroutine changes it.
type writingPipeline struct {
	last uint64
	// running is the number of the pipeline that has begun to write, or 0.
	running atomic.Uint64
}

func (p *writingPipeline) begin() {
	p.last++
	p.running.Store(p.last)
}

func (p *writingPipeline) end() { p.running.Store(0) }

// runningPipelines has the number of the running pipeline of some sessions.
type runningPipelines map[*Session]uint64

// runningPipelines returns the pipelines that a library could repeat at a switch, other than those in except.
func (h *Handler) runningPipelines(except runningPipelines) runningPipelines {
	all := runningPipelines{}
	for _, s := range h.clients.all() {
		if n := s.pipeline.running.Load(); n != 0 && n != except[s] && s.switchRule() != ignoreWrites {
			all[s] = n
		}
	}
	return all
}

// await removes the pipelines as they finish, for at most slowWriteMax or until ctx ends.
func (all runningPipelines) await(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, slowWriteMax)
	defer cancel()
	for {
		maps.DeleteFunc(all, func(s *Session, n uint64) bool { return s.pipeline.running.Load() != n })
		if len(all) == 0 || !clock.Pause(ctx, pipelinePoll) {
			return
		}
	}
}

// PauseForSwitch calls switchMaster while no write runs, and gives the clients switchTime to leave. It returns when the
// paused writes have ended. ctx must have a deadline, and calls must not overlap.
func (h *Handler) PauseForSwitch(ctx context.Context, switchMaster func(context.Context), switchTime time.Duration) {
	p := h.switchPause
	deadline, _ := ctx.Deadline()
	waiting, cancel := context.WithDeadline(ctx, deadline.Add(-switchReserve))
	defer cancel()
	// The first wait pauses nobody, so that one slow write does not use up the time of the others.
	slow := h.runningPipelines(nil)
	slow.await(waiting)

	p.switched.Store(false)
	began := time.Now()
	p.begin(h.Now(), h.Now().Add(pauseMax), false)
	overdue := h.runningPipelines(slow)
	overdue.await(waiting)
	clock.Pause(ctx, settleTime)
	unfinished := h.runningPipelines(nil)
	for s := range unfinished {
		s.Work.Writer.ExpectResend()
	}
	gaveUp := len(slow) > 0 || len(overdue) > 0
	if gaveUp && len(unfinished) > 0 {
		h.log.Warn().Int("connections", len(unfinished)).Msg("switching the Sentinel master although writes are still running; their libraries may repeat them")
	}
	switchMaster(ctx)
	p.switched.Store(clock.Pause(ctx, settleTime))
	hasLongPauses := time.Since(began) >= shortPauseMax
	clock.Pause(ctx, switchTime-settleTime)
	p.end()

	if hasLongPauses {
		clock.Pause(ctx, longPauseMin-shortPauseMax)
	}
	clock.Pause(ctx, settleTime) // The paused writes begin.
	h.runningPipelines(unfinished).await(ctx)
	clock.Pause(ctx, settleTime) // The commands behind them begin.
}

// switchRule is what a master does with the writes of a connection at a planned switch.
// docs/internals/cluster.md has the reasons for each library.
type switchRule int

const (
	ignoreWrites switchRule = iota // The library does not act on the announcement.
	awaitWrites                    // The library reads its replies for a short time after the announcement.
	pauseWrites                    // The library can be go-redis. The master also waits for its running writes.
)

// switchRule returns the rule for the session, which depends on no other client. Any goroutine may call it.
func (s *Session) switchRule() switchRule {
	library := s.declaredLibrary()
	isLocal := s.admission.s == nil
	if isLocal || s.Conn.Cluster || isOwnClient(library) {
		return ignoreWrites
	}
	switch baseLibrary(library) {
	case "go-redis":
		return pauseWrites
	case "ioredis", "node-redis":
		return awaitWrites
	case "":
		if s.info.sentLowerCase.Load() { // go-redis has no name before version 9, and an option can suppress it.
			return pauseWrites
		}
	}
	return ignoreWrites
}

// needsSwitchPause reports whether a switch pauses the session's writes.
func (s *Session) needsSwitchPause() bool { return s.switchRule() == pauseWrites && !s.sentInline() }

// beginsWriting reports whether a command can change data in a way that a repetition of its pipeline would double.
func (s *Session) beginsWriting(x *execution, row *command.Row) bool {
	switch {
	case s.txn.interactive != nil: // Other writes may wait for its locks.
		return false
	case isBegin(row): // A library can repeat a transaction only if it is one pipeline.
		return x.followed || s.truncated()
	case s.txn.multi != nil && row.Name != "exec":
		return false
	case row.Name == "exec" && isGoRedis(s.declaredLibrary()): // It would fail a paused EXEC, and repeats none.
		return false
	}
	return s.mayWrite(row, x.args) && !isRenewal(row)
}

// isRenewal reports whether a command can extend a hold or a lease. Its repetition is harmless.
func isRenewal(row *command.Row) bool {
	return row.Name == "lock" || row.Name == "lockextend" || row.FullName() == "lease|renew"
}

// sentInline reports whether the client has sent an inline command, which none of these libraries does.
func (s *Session) sentInline() bool { return s.Conn.Inline != nil && s.Conn.Inline() }

func (s *Session) truncated() bool { return s.Conn.Truncated != nil && s.Conn.Truncated() }

// waitForSwitch pauses the first write of a pipeline during a switch, and reports whether it did.
func (s *Session) waitForSwitch(x *execution, row *command.Row) bool {
	p := s.h.switchPause
	if p == nil || s.pipeline.running.Load() != 0 || !s.beginsWriting(x, row) {
		return false
	}
	// PauseForSwitch sets the pause and then looks for pipelines. This is the reverse order, so one side sees the other.
	s.pipeline.begin()
	if !p.on.Load() || !s.needsSwitchPause() {
		return false
	}
	s.pipeline.end()
	s.waitDuring(x, &p.pause, shortPauseMax, errSwitchDropped, func(x *execution) {
		if s.mayRunPausedWrite() {
			s.endPausedWrite(x)
		} else {
			s.waitForSlowSwitch(x)
		}
	})
	return true
}

// waitForSlowSwitch continues the pause of a write from shortPauseMax.
func (s *Session) waitForSlowSwitch(x *execution) {
	var fixed pause // Only the limit ends it.
	fixed.begin(s.h.Now(), s.h.Now().Add(pauseMax), false)
	s.waitDuring(x, &fixed, longPauseMin-shortPauseMax, errSwitchDropped, func(x *execution) {
		s.waitDuring(x, &s.h.switchPause.pause, longPauseMax-longPauseMin, errSwitchDropped, s.endPausedWrite)
	})
}

func (s *Session) mayRunPausedWrite() bool {
	return s.h.switchPause.switched.Load() || s.bindsLeases() // Bound leases would end with the connection.
}

// endPausedWrite runs a paused write, or closes its connection.
func (s *Session) endPausedWrite(x *execution) {
	if !s.mayRunPausedWrite() || (gateOwner{s}).Gone() {
		s.closeWithoutReply(x, errSwitchDropped)
		return
	}
	s.Work.Writer.ExpectResend() // The pause has used a part of the library's timeout.
	s.pipeline.begin()
	s.dispatch(x)
}

// endPipeline runs when Serve or Resume returns. A blocked command can wait for ever, so it ends its pipeline too.
func (s *Session) endPipeline() {
	if s.pipeline.running.Load() != 0 && (s.block.suspended != nil || !s.truncated()) {
		s.pipeline.end()
	}
}
