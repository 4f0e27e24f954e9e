package proctree

import (
	"syscall"
	"time"
)

// deliveryLag is how long the holder may take to notice a signal that the job has received at the same time.
// If it takes longer, a new daemon counts as a step, which keeps holders apart.
const deliveryLag = 60 * time.Millisecond

// CancelRequest describes a terminating signal for the job.
type CancelRequest struct {
	Signal syscall.Signal
	// Delivered is set if the process group from which the command was started has already received Signal.
	Delivered bool
	// Noticed is the moment at which the holder learned of a delivered signal.
	Noticed Moment
}

// cancellation describes the job at the last terminating signal that the command's group got before the wait for leftovers.
type cancellation struct {
	// The signal arrived between earliest and latest. They are equal if the guardian has sent it.
	earliest, latest Moment
	// signals has that signal and the earlier ones.
	signals signalSet
	// groups has the process groups that existed.
	groups map[int]bool
	// leaders has the session leaders that had a parent in the job, or may have had one, by PID.
	leaders map[int]processID
	// unsignaled has the sessions in which only the leader gets the signal: su and runuser signal only their child,
	// and that has no handler which could relay it.
	unsignaled map[int]bool
}

// begin records the signal of req, which the job has received or is about to.
func (c *cancellation) begin(req CancelRequest) {
	c.signals.add(req.Signal)
	if req.Delivered {
		c.latest = req.Noticed
		c.earliest = req.Noticed.minus(deliveryLag)
	} else {
		c.latest = CurrentMoment()
		c.earliest = c.latest
	}
}

// observe records the groups and sessions of the members that are older than the signal.
func (c *cancellation) observe(members []descendant) {
	if c.groups == nil {
		c.groups, c.leaders, c.unsignaled = map[int]bool{}, map[int]processID{}, map[int]bool{}
	}
	names := map[int]string{}
	for _, r := range members {
		names[r.pid] = r.name
		if r.startedAfter(c.earliest) {
			continue
		}
		c.groups[r.group] = true
		if r.pid == r.session && !r.isOrphan() {
			c.leaders[r.pid] = r.id()
			underSu := names[r.parent] == "su" || names[r.parent] == "runuser"
			// After its EXIT trap, bash resets the handler of SIGTERM but not that of SIGHUP.
			mayRelay := r.caught.has(syscall.SIGTERM) || r.caught.has(syscall.SIGHUP)
			c.unsignaled[r.pid] = underSu && !mayRelay
		}
	}
}

// addLeader records the leader of a session, which may have ended. It must follow observe.
func (c *cancellation) addLeader(session int) {
	if _, known := c.leaders[session]; !known {
		leader, _ := lookUp(session)
		c.leaders[session] = processID{session, leader.began}
	}
}

// lostLeader reports whether the leader of a session has ended since the signal.
func (c *cancellation) lostLeader(session int) bool {
	leader, had := c.leaders[session]
	if !had {
		return false
	}
	now, _ := lookUp(session)
	return now.id() != leader
}
